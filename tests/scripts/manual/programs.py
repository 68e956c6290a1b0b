"""Runs every block of Python and JavaScript in the manual, and fails if a block or program has no check.

A block gets only what its page says it has: the client `cluster`, and the reader's own functions.
CONCLAVE_TEST_WEB_PYTHON names a Python with Flask and gunicorn. In an empty directory:
CONCLAVE=/path/to/conclave unshare -rnpf --mount-proc python3 SCRIPT
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import dedent

from pages import REPOSITORY, TIMEOUT_S, shell, start_network, wait_for

BLOCK = re.compile(r"^ *```(?:py|python3?|m?js|javascript|ts|typescript)\b.*\n((?:.*\n)*?) *```", re.MULTILINE)
PROGRAM_FOLDERS = ("docs/examples", "client/python/examples")
# These tests run the complete programs.
PROGRAM_TESTS = ("tests/faults/guarantees/recipes/mod.rs", "tests/faults/python/check_web_examples.py")
CLUSTER = "cluster = __import__('conclave_client').Conclave()\n"
NODE = ["node", "--no-warnings", "--experimental-eventsource", "--experimental-websocket"]

Check = Callable[[str], None]
CHECKS: dict[tuple[str, str], Check] = {}


def checks(page: str, text: str) -> Callable[[Check], Check]:
    """Registers the check of the one block of `page` that contains `text`."""
    return lambda check: CHECKS.setdefault((page, text), check)


def python(code: str) -> list[str]:
    Path("example.py").write_text(code, encoding="utf-8")
    return [sys.executable, "-Bu", "example.py"]


def javascript(code: str) -> list[str]:
    Path("example.mjs").write_text(code, encoding="utf-8")
    return [*NODE, "example.mjs"]


def output(command: list[str]) -> str:
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S)


@contextmanager
def running(command: list[str]) -> Iterator[Callable[[str], None]]:
    """Runs a program that never ends. Yields a function that waits until it has printed a text."""
    with open("printed", "wb") as file, subprocess.Popen(command, stdout=file) as process:

        def has_printed(text: str) -> bool:
            assert process.poll() is None, f"{command} has exited with {process.returncode}"
            return text in Path("printed").read_text(encoding="utf-8")

        try:
            yield lambda text: wait_for(f"`{text}` from {command}", lambda: has_printed(text))
        finally:
            process.terminate()


def assert_follows(command: list[str], key: str) -> None:
    shell(f"conclave put {key} before")
    with running(command) as wait_prints:
        wait_prints("before")
        shell(f"conclave put {key} after")
        wait_prints("after")


@checks("docs/programs.md", "from flask import")
def flask(code: str) -> None:
    Path("app.py").write_text(code, encoding="utf-8")
    command = re.search(r"`(gunicorn .*?)`", (REPOSITORY / "docs/programs.md").read_text(encoding="utf-8"))
    assert command, "the page starts gunicorn"
    shell("conclave put flags/checkout on")
    with running([os.environ["CONCLAVE_TEST_WEB_PYTHON"], "-m", *command[1].split()]):
        wait_for("the first flag", lambda: shell("curl -s localhost:8000 || true") == "new checkout")
        shell("conclave put flags/checkout off")
        wait_for("the second flag", lambda: shell("curl -s localhost:8000") == "old checkout")


@checks("docs/programs.md", "cluster.transaction(")
def calls(code: str) -> None:
    assert "'30'" in output(python(code))
    assert shell("conclave get app/size; conclave get tickets; conclave get app/pool --or gone") == "large1gone"


@checks("docs/programs.md", "import { follow }")
def javascript_follows(code: str) -> None:
    assert_follows(javascript(code), "app/pool")


@checks("docs/programs.md", "import { lead }")
def javascript_leads(code: str) -> None:
    with running(javascript(code)) as wait_prints:
        wait_prints("applied")
        assert json.loads(shell("conclave get jobs/state"))["token"] > 0


@checks("docs/programs.md", 'cluster.follow("app/")')
def python_follows(code: str) -> None:
    assert_follows(python(CLUSTER + code), "app/pool")


@checks("docs/programs.md", "cluster.register(")
def registers(code: str) -> None:
    serve = "def serve(): print(cluster.get('services/web/a').text)\n"
    assert output(python(CLUSTER + serve + code)) == "10.0.0.5:8080\n"
    assert shell("conclave get services/web/a --or gone") == "gone"


@checks("docs/programs.md", 'cluster.list("services/web/")')
def finds_services(code: str) -> None:
    assert_follows(python(CLUSTER + code), "services/web/b")


@checks("docs/programs.md", "except LockHeld")
def leads_or_gives_up(code: str) -> None:
    command = python(CLUSTER + code)
    assert output(["conclave", "lock", "jobs/migration", "--", *command]) == "another process migrates\n"
    assert shell("conclave get schema --or absent") == "absent"
    assert output(command) == ""
    assert shell("conclave get schema") == "7"


@checks("docs/reference/python.md", "leave_on_signal=True")
def leaves_before_its_shutdown(code: str) -> None:
    functions = """
        import os, sys, time
        def is_healthy(): return True
        def begin_shutdown(*_):
            print(cluster.get('services/web/a'))
            sys.exit()
        def serve():
            while not cluster.get('services/web/a'): time.sleep(0.05)
            os.kill(os.getpid(), 15)
            while True: time.sleep(0.05)
    """
    assert output(python(CLUSTER + dedent(functions) + code)) == "None\n"


@checks("client/python/README.md", "cluster.mirror(")
def mirrors(code: str) -> None:
    assert output(python(re.sub(r"\bn\d:", "localhost:", code))) == "20\n"


@checks("docs/watching.md", "new EventSource(")
def collects_a_revision(code: str) -> None:
    page = """
        class EventSource extends globalThis.EventSource {
          constructor(path) {
            super(`http://localhost:11000${path}`);
            this.addEventListener('hello', () => console.log('connected'));
          }
        }
        const apply = (changes) => console.log(`[${changes.map((it) => it.key)}]`);
        setInterval(() => {}, 1000);
    """
    puts = json.dumps({"then": [{"op": "put", "key": f"flags/{it}", "value": "on"} for it in "ab"]})
    with running(javascript(page + code)) as wait_prints:
        wait_prints("connected")
        shell(f"conclave txn - <<< '{puts}'")
        wait_prints("connected\n[flags/a,flags/b]")


@checks("docs/reference/etcd.md", "new WebSocket(")
def watches_over_a_socket(code: str) -> None:
    with running(javascript(code)) as wait_prints:
        wait_prints("created: true")
        shell("conclave put /greeting hello")
        wait_prints("events:")


def checked_blocks() -> list[tuple[Check, str]]:
    """Returns each block of the manual with its check."""
    pages = [*REPOSITORY.glob("*.md"), *REPOSITORY.glob("docs/**/*.md"), *REPOSITORY.glob("client/**/README.md")]
    unused, found = dict(CHECKS), []
    for path in sorted(pages):
        page = str(path.relative_to(REPOSITORY))
        for code in BLOCK.findall(path.read_text(encoding="utf-8")):
            keys = [key for key in unused if key[0] == page and key[1] in code]
            assert len(keys) == 1, f"{__file__} needs one check for this block of {page}:\n{code}"
            found.append((unused.pop(keys[0]), dedent(code)))
    assert not unused, f"these checks have no block: {list(unused)}"
    return found


def assert_programs_are_tested() -> None:
    tests = "".join((REPOSITORY / it).read_text(encoding="utf-8") for it in PROGRAM_TESTS)
    for folder in PROGRAM_FOLDERS:
        for program in filter(Path.is_file, (REPOSITORY / folder).iterdir()):
            is_run = f'"{program.name}"' in tests or f" {program.stem}:app" in tests
            assert is_run, f"none of {PROGRAM_TESTS} runs {program}"


def main() -> None:
    assert_programs_are_tested()
    blocks = checked_blocks()
    start_network()
    here = os.getcwd()
    Path("conclave").symlink_to(os.environ["CONCLAVE"])
    for recipe in REPOSITORY.glob("docs/examples/*.mjs"):
        shutil.copy(recipe, here)
    os.environ.update(
        HOME=here,
        PATH=f"{here}:{os.environ['PATH']}",
        PYTHONPATH=str(REPOSITORY / "client/python"),
        PYTHONDONTWRITEBYTECODE="1",
        no_proxy="*",
    )
    shell("conclave -etcd-addr localhost:2379 ./node >node.log 2>&1 & conclave ready --wait 1m")
    for check, code in blocks:
        print(check.__name__, flush=True)
        check(code)


if __name__ == "__main__":
    main()
