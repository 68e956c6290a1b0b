"""Keeps a key stored under a lease, and replaces what is lost."""

import os
import signal
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from threading import Event, Thread
from types import FrameType

from ._checks import ServiceCheck
from ._election import Leader
from ._errors import ConclaveError, ConditionFailed, Refused, is_temporary
from ._jobs import CLEANUP_TIMEOUT, RETRY_PAUSE, Job, Stopped
from ._listing import read_key
from ._records import Value
from ._transport import Request, Transport, new_request_id, post_json, target
from ._writes import Condition, Writer

_MAX_OWN_LEASES = 16
_STOP_WAIT = 1  # A signal waits this long for the key's removal.
_STOP_SIGNALS = [it for it in signal.Signals if it.name in ("SIGTERM", "SIGINT", "SIGQUIT")]


class Registrar:
    """Holds a key during a block. `locks` fence its writes."""

    def __init__(self, transport: Transport, locks: Sequence[Leader], key: str, value: Value, ttl: float) -> None:
        self.job = Job(f"register {key}")
        self._transport, self._key, self._value, self._ttl = transport, key, value, ttl
        self._locks, self._writer = locks, Writer(transport, locks, job=self.job)
        self._lease: str | None = None
        # The latest leases that a put has named. A key under one of them is this registration's own.
        self._own_leases: deque[str] = deque(maxlen=_MAX_OWN_LEASES)
        self._was_stored = False
        self.has_left = False

    def successor(self) -> "Registrar":
        """Returns a registrar for the same key that, like this one, replaces no later key of another process."""
        successor = Registrar(self._transport, self._locks, self._key, self._value, self._ttl)
        successor._own_leases, successor._was_stored = self._own_leases, self._was_stored
        return successor

    def hold(self, started: Event) -> None:
        """Once the job is stopped, removes the key without waiting for the end of the block."""
        with suppress(Stopped):
            self._keep(started)
        started.set()
        self.release()
        self.has_left = True

    def _keep(self, started: Event) -> None:
        while True:
            sent, interval = time.monotonic(), self._ttl / 3
            try:
                if self._store(self._renewed_lease()):
                    self.job.note_success()
                else:
                    self.job.report_trouble("another process has stored this key")
            except ConclaveError as error:
                if is_temporary(error) or isinstance(error, ConditionFailed) or error.code == "lease_gone":
                    self.job.note_failure(error)
                    sent, interval = time.monotonic(), RETRY_PAUSE
                elif not started.is_set():
                    raise
                else:
                    self.job.report_trouble(error)
            started.set()
            self.job.pause(sent + interval - time.monotonic())

    def release(self) -> None:
        """Revokes the lease, which deletes the key. If that fails, the lease ends with its TTL."""
        deadline = time.monotonic() + CLEANUP_TIMEOUT
        lease, self._lease = self._lease, None
        while lease and time.monotonic() < deadline:
            try:
                self._transport.send(Request("DELETE", target(f"leases/{lease}")))
                return
            except ConclaveError as error:
                if not is_temporary(error):
                    return
            time.sleep(RETRY_PAUSE)

    def _renewed_lease(self) -> str:
        if self._lease:
            try:
                renewal = Request("POST", target(f"leases/{self._lease}/renew"))
                self._transport.send(renewal, max(self._ttl / 2, 2), self.job)
                return self._lease
            except Refused as error:
                # A lease belongs to a token's name, so a renamed token needs a new one.
                if error.code not in ("lease_gone", "forbidden"):
                    raise
        grant = post_json(target("leases"), {"ttl_ms": round(self._ttl * 1000)}, new_request_id())
        self._lease = str(self._transport.send(grant, job=self.job)["id"])
        return self._lease

    def _store(self, lease: str) -> bool:
        """Stores the key under `lease` if necessary. Returns false if another process has the key."""
        if not self._was_stored:
            # A service that starts replaces the key of its earlier run.
            condition = Condition()
        elif (found := read_key(self._transport, self._key, "consistent", self.job)) is None:
            condition = Condition(revision=0)
        elif found.get("lease") == lease:
            return True
        elif found.get("lease") in self._own_leases:
            condition = Condition(revision=found["mod_revision"])
        else:
            return False
        if lease not in self._own_leases:
            self._own_leases.append(lease)
        self._writer.put(self._key, self._value, condition, lease=lease)
        self._was_stored = True
        return True


class CheckedRegistrar:
    """Holds a key during a block, but only while a check succeeds. The block starts first."""

    def __init__(self, registrar: Registrar, check: ServiceCheck) -> None:
        self.job = Job("check the service")
        self._registrar, self._check = registrar, check
        self.has_left = False

    def hold(self, started: Event) -> None:
        started.set()
        with suppress(Stopped):
            self._check.wait_until_started(self.job)
            while True:
                # A slow check must not delay a renewal.
                Thread(target=self._stop_when_unhealthy, args=[self._registrar], name="conclave", daemon=True).start()
                self._registrar.hold(started)
                self._registrar = self._registrar.successor()
                self._check.wait_until_healthy(self.job)
        self.has_left = True

    def release(self) -> None:
        self._registrar.release()

    def _stop_when_unhealthy(self, registrar: Registrar) -> None:
        try:
            with suppress(Stopped):
                self._check.wait_until_unhealthy(self.job)
        finally:
            registrar.job.stop()


@contextmanager
def leaving_on_signal(registrar: Registrar | CheckedRegistrar) -> Iterator[None]:
    """During the block, TERM, INT and QUIT first remove the key, and then do what they did before."""
    process, deadline = os.getpid(), None
    # An ignored signal stops nothing, and a handler that Python has not installed cannot be called.
    earlier = {it: handler for it in _STOP_SIGNALS if (handler := signal.getsignal(it)) not in (signal.SIG_IGN, None)}

    def leave(number: int, frame: FrameType | None) -> None:
        nonlocal deadline
        # A forked child owns nothing.
        if os.getpid() == process:
            deadline = deadline or time.monotonic() + _STOP_WAIT
            registrar.job.stop()
            # The interrupted code may hold the lock of an Event.
            while not registrar.has_left and time.monotonic() < deadline:
                time.sleep(0.005)
        handler = earlier[signal.Signals(number)]
        if callable(handler):
            handler(number, frame)
        else:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    try:
        for number in earlier:
            signal.signal(number, leave)
        yield
    finally:
        for number, handler in earlier.items():
            if signal.getsignal(number) is leave:
                signal.signal(number, handler)
