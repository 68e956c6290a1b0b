"""`register` with a check, and with `leave_on_signal`."""

import os
import signal
import threading
import time
from collections import deque
from collections.abc import Callable
from types import FrameType

from checking import (
    assert_succeeds,
    in_child,
    raised,
    run_checks,
    wait_until,
    warnings,
)
from conclave_client import Conclave, _checks, _registration

cluster = Conclave()
_checks.STARTING_PAUSE = _checks.CHECK_PAUSE = 0.02
# On a busy machine, a revocation may take longer than a signal waits for it.
STOP_WAIT, _registration._STOP_WAIT = _registration._STOP_WAIT, 30


class ScriptedCheck:
    """Each call takes the next step, or waits for one."""

    def __init__(self) -> None:
        self._steps: deque[Callable[[], object]] = deque()
        self._is_waiting = False

    def __call__(self) -> object:
        self._is_waiting = True
        wait_until(lambda: self._steps)
        self._is_waiting = False
        return self._steps.popleft()()

    def play(self, *steps: Callable[[], object]) -> None:
        """Returns once the call after these steps has begun."""
        self._steps.extend(steps)
        wait_until(lambda: not self._steps and self._is_waiting)


def good() -> bool:
    return True


def bad() -> bool:
    return False


def broken() -> bool:
    raise OSError("refused")


async def awaited() -> bool:
    return True


def value_of(key: str) -> str | None:
    record = cluster.get(key)
    return None if record is None else record.text


def check_the_key_follows_the_check() -> None:
    check, key = ScriptedCheck(), "checks/followed"
    with warnings() as log, cluster.register(key, "here", check=check, check_timeout=60):
        check.play(broken, bad, bad, bad)
        assert value_of(key) is None
        assert len(log) == 1 and "OSError('refused')" in log[0].getMessage()
        check.play(good)
        wait_until(lambda: value_of(key))
        stored = cluster.get(key)
        check.play(bad, bad, good, bad, broken)
        assert cluster.get(key) == stored
        check.play(bad)
        assert value_of(key) is None
        check.play(good)
        wait_until(lambda: value_of(key))
    assert value_of(key) is None


def check_another_process_keeps_its_key() -> None:
    check, key = ScriptedCheck(), "checks/taken"
    with warnings() as log, cluster.register(key, "own", check=check, check_timeout=60):
        check.play(good)
        wait_until(lambda: value_of(key))
        cluster.put(key, "other")
        check.play(bad, bad, bad)
        log.clear()
        check.play(good)
        wait_until(lambda: any("another process" in it.getMessage() for it in log))
    assert value_of(key) == "other"


def check_a_hung_check_fails_and_a_later_call_counts() -> None:
    key, hangs, end = "checks/hung", threading.Event(), threading.Event()
    with cluster.register(key, "here", check=lambda: not hangs.is_set() or end.wait(), check_timeout=0.3):
        wait_until(lambda: value_of(key))
        hangs.set()
        wait_until(lambda: value_of(key) is None)
        hangs.clear()
        wait_until(lambda: value_of(key))
    end.set()


def check_an_awaitable_is_no_success() -> None:
    assert "async def" in str(raised(TypeError, cluster.register("checks/async", "", check=awaited).__enter__))
    check, key = ScriptedCheck(), "checks/awaitable"
    with warnings() as log, cluster.register(key, "here", check=check, check_timeout=60):
        check.play(awaited, awaited)
        assert value_of(key) is None
        assert len(log) == 1 and "never awaited" in log[0].getMessage()


def check_wrong_options_are_refused() -> None:
    raised(ValueError, cluster.register("checks/wrong", "", check=good, check_timeout=0).__enter__)
    raised(TypeError, cluster.register("checks/wrong", "", check=False).__enter__)  # type: ignore[arg-type]


def check_the_key_is_gone_before_the_handler_runs() -> None:
    key = "checks/leaving"
    seen: list[str | None] = []

    def handler(_number: int, _frame: FrameType | None) -> None:
        seen.append(value_of(key))

    for number, check in (signal.SIGTERM, None), (signal.SIGINT, good), (signal.SIGQUIT, None), (signal.SIGHUP, None):
        before = signal.signal(number, handler)
        with cluster.register(key, "here", check=check, leave_on_signal=True):
            wait_until(lambda: value_of(key))
            signal.raise_signal(number)
        assert signal.signal(number, before) is handler
    assert seen == [None, None, None, "here"]


def check_a_signal_without_a_handler_still_ends_the_process() -> None:
    def serve() -> None:
        with cluster.register("checks/killed", "here", ttl=600, leave_on_signal=True):
            time.sleep(60)

    child = in_child(serve)
    wait_until(lambda: value_of("checks/killed"))
    os.kill(child, signal.SIGTERM)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGTERM
    assert value_of("checks/killed") is None


def check_a_signal_to_a_forked_child_leaves_the_key() -> None:
    before = signal.signal(signal.SIGTERM, lambda *_: None)
    with cluster.register("checks/parent", "here", leave_on_signal=True):
        assert_succeeds(in_child(lambda: signal.raise_signal(signal.SIGTERM)))
        assert value_of("checks/parent") == "here"
    signal.signal(signal.SIGTERM, before)


def check_an_outage_delays_a_signal_by_about_a_second() -> None:
    _registration._STOP_WAIT, node = STOP_WAIT, int(os.environ["LEADER_PID"])
    before = signal.signal(signal.SIGTERM, lambda *_: os.kill(node, signal.SIGCONT))
    with cluster.register("checks/outage", "here", ttl=600, leave_on_signal=True):
        os.kill(node, signal.SIGSTOP)
        began = time.monotonic()
        signal.raise_signal(signal.SIGTERM)
        assert time.monotonic() - began < 5
        wait_until(lambda: value_of("checks/outage") is None)
    signal.signal(signal.SIGTERM, before)


run_checks(globals())
