"""Helpers of the scripts in this folder."""

import logging
import os
import subprocess
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from logging.handlers import BufferingHandler
from typing import TypeVar

Error = TypeVar("Error", bound=BaseException)
SOON = 30


def raised(kind: type[Error], call: Callable[[], object]) -> Error:
    try:
        result = call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}, got {result!r}")


def wait_until(condition: Callable[[], object], seconds: float = SOON) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"not within {seconds} s"
        time.sleep(0.01)


def command(*arguments: str) -> str:
    """Runs `conclave`, and returns its output."""
    return subprocess.run([os.environ["CONCLAVE"], *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


@contextmanager
def warnings() -> Iterator[list[logging.LogRecord]]:
    handler = BufferingHandler(1000)
    logging.getLogger("conclave_client").addHandler(handler)
    yield handler.buffer
    logging.getLogger("conclave_client").removeHandler(handler)


def in_child(work: Callable[[], object], fork: Callable[[], int] = os.fork) -> int:
    """Runs `work` in a forked child, and returns the child's process id."""
    if child := fork():
        return child
    try:
        work()
    except BaseException:  # noqa: BLE001 - the child must never return
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def assert_succeeds(child: int) -> None:
    assert os.waitpid(child, 0)[1] == 0, "the child has failed"


def run_checks(names: dict[str, object]) -> None:
    checks = [check for name, check in names.items() if name.startswith("check_") and callable(check)]
    assert checks
    for check in checks:
        check()
