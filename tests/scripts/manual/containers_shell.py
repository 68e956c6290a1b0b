"""The shell in which a check of containers.py runs commands."""

import argparse
import os
import re
import secrets
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from pages import REPOSITORY, blocks

IMAGE = re.findall(r"image: (\S+)", (REPOSITORY / "packaging/compose.yaml").read_text())[0]
OLD_IMAGE, OLD_COMMIT = "conclave:0.9.0", "5822dde3"
BUSYBOX = "busybox:1.37-musl"
COMMAND_LIMIT_S = 600
PAGES = ("docker.md", "kubernetes.md")


class Shell:
    """`docker` and `kubectl` fail here until a check has bound them to the caller's engine or cluster."""

    def __init__(self, options: argparse.Namespace, folder: Path, cleanup: ExitStack) -> None:
        self.options, self.folder, self.cleanup = options, folder, cleanup
        self.name = f"conclave-check-{secrets.token_hex(4)}"
        self.prelude = "docker() { false; }; kubectl() { false; }\n"
        # A script that prints the logs after a failure.
        self.diagnosis = ""
        self.figures: list[str] = []
        self.replacements = {IMAGE: options.image, OLD_IMAGE: options.old_image, BUSYBOX: options.busybox_image}

    def adapt(self, text: str) -> str:
        return re.sub("|".join(map(re.escape, self.replacements)), lambda it: self.replacements[it[0]], text)

    def commands(self, heading: str, *pages: str) -> list[str]:
        pages = pages or PAGES
        found = [self.adapt(block) for page in pages for title, block in blocks(page, "sh") if title == heading]
        assert found, f"no commands under `{heading}` in {', '.join(pages)}"
        return found

    @contextmanager
    def spawn(self, script: str, stdin: int, stdout: int | None) -> Iterator["subprocess.Popen[str]"]:
        # Variables such as COMPOSE_FILE and DOCKER_CONTEXT would redirect the commands.
        variables = {name: it for name, it in os.environ.items() if not name.startswith(("COMPOSE_", "DOCKER_"))}
        command = ["bash", "-euo", "pipefail", "-c", self.prelude + script]
        with subprocess.Popen(
            command, cwd=self.folder, env=variables, stdin=stdin, stdout=stdout, text=True, start_new_session=True
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def attempt(self, script: str) -> bool:
        print(time.strftime("%T $"), script.strip())
        with self.spawn(script, subprocess.DEVNULL, None) as process:
            return process.wait(COMMAND_LIMIT_S) == 0

    def run(self, *scripts: str) -> None:
        for script in scripts:
            has_passed = self.attempt(script)
            assert has_passed, f"these commands failed:\n{script}"

    def output(self, script: str) -> str:
        with self.spawn(script, subprocess.DEVNULL, subprocess.PIPE) as process:
            text = process.communicate(timeout=COMMAND_LIMIT_S)[0]
        assert process.returncode == 0, f"`{script}` failed: {text}"
        return text.strip()

    def follow(self, heading: str) -> None:
        self.run(*self.commands(heading))

    def report(self, figure: str) -> None:
        print("-->", figure)
        self.figures.append(figure)

    def copy_manifests(self) -> None:
        for file in (REPOSITORY / "packaging").glob("*.yaml"):
            (self.folder / file.name).write_text(self.adapt(file.read_text()))

    def copy_old_manifest(self, name: str) -> None:
        text = subprocess.check_output(["git", "show", f"{OLD_COMMIT}:packaging/{name}"], cwd=REPOSITORY, text=True)
        (self.folder / name).write_text(self.adapt(text))

    def edit(self, name: str, pattern: str, replacement: str) -> None:
        text, count = re.subn(pattern, replacement, (self.folder / name).read_text())
        assert count, f"{name} has no `{pattern}`"
        (self.folder / name).write_text(text)

    def uncomment_etcd_port(self, name: str) -> None:
        self.edit(name, r"# (.*2379)", r"\1")


def wait_until(what: str, holds: Callable[[], object], limit_s: float = 60) -> None:
    """A connection error counts as not yet."""
    deadline = time.monotonic() + limit_s
    while True:
        try:
            if last := holds():
                return
        except OSError as error:
            last = error
        assert time.monotonic() < deadline, f"waited {limit_s} s for {what}; last saw {last!r}"
        time.sleep(0.25)
