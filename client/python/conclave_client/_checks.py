"""Decides from the results of a program's check whether its service should be registered."""

import inspect
import logging
import time
from collections.abc import Callable
from threading import Thread

from ._jobs import Job

STARTING_PAUSE = 0.25  # Before each check until the first success.
CHECK_PAUSE = 1.0  # Before each later check.
_MAX_FAILURES = 3
_MAX_HUNG_CALLS = 8
_STOP_INTERVAL = 0.02  # A wait for a call notices this soon that the job is stopped.
_log = logging.getLogger("conclave_client")


class ServiceCheck:
    """Calls `check`, each time in a new thread, because Python cannot interrupt a call that hangs."""

    def __init__(self, check: Callable[[], object], timeout: float, key: str) -> None:
        if not callable(check):
            raise TypeError(f"`check` is {check!r}; it must be a function")
        if inspect.iscoroutinefunction(check):
            raise TypeError("`check` is an `async def`; pass an ordinary function, like `lambda: asyncio.run(check())`")
        if not timeout > 0:
            raise ValueError(f"`check_timeout` is {timeout}; it must be a number of seconds above 0")
        self._check, self._timeout, self._key = check, timeout, key
        self._calls: list[Thread] = []

    def wait_until_started(self, job: Job) -> None:
        """Returns after the first success. The first failure is reported, because it may be a wrong check."""
        if failure := self._failure_after(STARTING_PAUSE, job):
            _log.warning("the check %s; %s is stored once it succeeds", failure, self._key)
            while self._failure_after(STARTING_PAUSE, job):
                pass

    def wait_until_unhealthy(self, job: Job) -> None:
        failures = 0
        while failures < _MAX_FAILURES:
            failure = self._failure_after(CHECK_PAUSE, job)
            failures = failures + 1 if failure else 0
        _log.warning("the check %s; after %d failures in a row, %s is removed", failure, failures, self._key)

    def wait_until_healthy(self, job: Job) -> None:
        while self._failure_after(CHECK_PAUSE, job):
            pass
        _log.warning("the check has succeeded; storing %s again", self._key)

    def _failure_after(self, pause: float, job: Job) -> str | None:
        """Returns the rest of the sentence "the check …", or None after a success."""
        job.pause(pause)
        self._calls = [call for call in self._calls if call.is_alive()]
        if len(self._calls) >= _MAX_HUNG_CALLS:
            return f"has {len(self._calls)} calls that do not return"
        results: list[str | None] = []
        call = Thread(target=lambda: results.append(self._call()), name="conclave check", daemon=True)
        self._calls.append(call)
        call.start()
        deadline = time.monotonic() + self._timeout
        while call.is_alive() and time.monotonic() < deadline:
            call.join(_STOP_INTERVAL)
            job.pause()
        return results[0] if results else f"has not returned within {self._timeout} s"

    def _call(self) -> str | None:
        try:
            result = self._check()
            if inspect.iscoroutine(result):
                result.close()  # Python would otherwise print a warning for each call.
            if inspect.isawaitable(result):
                return f"has returned {result!r}, which is never awaited"
            return None if result else f"has returned {result!r}"
        except Exception as error:  # noqa: BLE001 - any error of the program's check is a failure
            return f"has raised {error!r}"
