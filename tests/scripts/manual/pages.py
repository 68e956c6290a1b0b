"""Reads the commands of a page of the manual, and compares their output with what the page shows."""

import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
TIMEOUT_S = 60


def blocks(page: str, language: str) -> list[tuple[str, str]]:
    """Returns the page's code blocks in a language, each with the heading of its section."""
    text = (REPOSITORY / "docs" / page).read_text(encoding="utf-8")
    return [
        (section.partition("\n")[0], block)
        for section in re.split(r"\n##+ ", text)
        for block in re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    ]


def is_shown(output: str, shown: str) -> bool:
    """`…` stands for any text. Revisions, contexts, sessions and tokens in JSON may differ.

    So may other numbers of two digits or more, except for ports and JSON values.
    """
    shown = re.sub(r'((?:revision|context|session|token)":)[^,}]*', r"\1…", shown.strip())
    pattern = re.sub(r'(?<!localhost:)(?<!":)\b\d\d+\b', r"\\d+", re.escape(shown))
    return re.fullmatch(pattern.replace("…", ".*"), output.strip(), re.DOTALL) is not None


def wait_for(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not holds():
        assert time.monotonic() < deadline, f"waited {TIMEOUT_S} s for {what}"
        time.sleep(0.05)


def shell(script: str) -> str:
    return subprocess.check_output(["bash", "-euc", script], text=True, timeout=TIMEOUT_S)


def start_network() -> None:
    """Brings loopback up in a new network namespace, and refuses any other."""
    if shell("ip -o address"):
        sys.exit("run this script with unshare, as its first lines show")
    shell("ip link set lo up")
