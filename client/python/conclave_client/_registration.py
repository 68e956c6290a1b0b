"""Keeps a key stored under a lease, and replaces what is lost."""

import time
from collections import deque
from collections.abc import Sequence
from threading import Event

from ._election import Leader
from ._errors import ConclaveError, ConditionFailed, Refused, is_temporary
from ._jobs import CLEANUP_TIMEOUT, RETRY_PAUSE, Job
from ._listing import read_key
from ._records import Value
from ._transport import Request, Transport, new_request_id, post_json, target
from ._writes import Condition, Writer

_MAX_OWN_LEASES = 16


class Registrar:
    """Holds a key during a block. `locks` fence its writes."""

    def __init__(self, transport: Transport, locks: Sequence[Leader], key: str, value: Value, ttl: float) -> None:
        self.job = Job(f"register {key}")
        self._transport, self._key, self._value, self._ttl = transport, key, value, ttl
        self._writer = Writer(transport, locks, job=self.job)
        self._lease: str | None = None
        # The latest leases that a put has named. A key under one of them is this registration's own.
        self._own_leases: deque[str] = deque(maxlen=_MAX_OWN_LEASES)
        self._was_stored = False

    def hold(self, started: Event) -> None:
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
        while self._lease and time.monotonic() < deadline:
            try:
                self._transport.send(Request("DELETE", target(f"leases/{self._lease}")))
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
