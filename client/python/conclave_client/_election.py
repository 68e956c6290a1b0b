"""Waits for a lock, renews it, and releases it."""

import logging
import mmap
import os
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from itertools import count
from threading import Event

from ._errors import (
    ConclaveError,
    Json,
    LockHeld,
    OutcomeUnknown,
    Refused,
    Unavailable,
    is_temporary,
)
from ._jobs import CLEANUP_TIMEOUT, RETRY_PAUSE, Job
from ._transport import Request, Transport, new_request_id, post_json, target

_LEADING_PART = 0.6  # Of the TTL. The rest is the program's time to stop.
_MAX_HOLDERS = 1000
_MAX_POLL_TIME = 1.0
_MIN_REQUEST_TIMEOUT = 2
_log = logging.getLogger("conclave_client")
# The default owners that this process uses for each lock.
_default_owners: dict[tuple[str, str], object] = {}


class _Grant:
    """The time until which a process may lead. It is in shared memory, so a forked child sees it too."""

    _UNTIL, _IS_ENDED, _IS_LOST = range(3)

    def __init__(self, *fields: float) -> None:
        self._fields = memoryview(mmap.mmap(-1, 3 * 8)).cast("d")
        for index, value in enumerate(fields):
            self._fields[index] = value

    def __reduce__(self) -> tuple[type["_Grant"], tuple[float, ...]]:
        return _Grant, tuple(self._fields)

    def is_valid(self) -> bool:
        return not self._fields[self._IS_ENDED] and not self.is_lost() and _now() < self._fields[self._UNTIL]

    def is_ended(self) -> bool:
        return bool(self._fields[self._IS_ENDED])

    def is_lost(self) -> bool:
        return bool(self._fields[self._IS_LOST])

    def extend(self, until: float) -> None:
        self._fields[self._UNTIL] = until

    def end(self) -> None:
        self._fields[self._IS_ENDED] = True

    def lose(self) -> None:
        """Records that the cluster has refused this grant."""
        self._fields[self._IS_LOST] = True


@dataclass
class Leader:
    """One grant of a lock. Pass it as `fence` to every write. `token` is the fencing token."""

    lock: str
    token: int = 0

    def __post_init__(self) -> None:
        self._grant = _Grant()

    def is_leading(self) -> bool:
        """Returns whether the lock lasts for at least 40% of its TTL, unless somebody breaks it."""
        return self._grant.is_valid()


# Never reset, because a framework may leave a block in another context than the one that entered it.
_blocks: ContextVar[tuple[Leader, ...]] = ContextVar("conclave_blocks", default=())


def open_blocks() -> tuple[Leader, ...]:
    """Returns the grants of the `lead` blocks around this thread or task."""
    return tuple(it for it in _blocks.get() if not it._grant.is_ended())


def enter_block(leader: Leader) -> None:
    _blocks.set((*open_blocks(), leader))


class Candidate:
    """Holds the lock of `leader` during a block. `wait` limits the time until the grant."""

    def __init__(
        self,
        transport: Transport,
        job: Job,
        leader: Leader,
        owner: str,
        ttl: float,
        wait: float,
        limit: int,
        surrounding: Sequence[Leader],
    ) -> None:
        if not isinstance(limit, int) or not 1 <= limit <= _MAX_HOLDERS:
            raise ValueError(f"`limit` is {limit!r}; it must be an int from 1 to {_MAX_HOLDERS}")
        self.job, self._limit = job, limit
        self._transport, self._leader, self._owner, self._ttl = transport, leader, owner, ttl
        self._only_tries = wait == 0
        self._outer_tokens = {it.token for it in surrounding if it.lock == leader.lock}
        self._give_up_at = _now() + wait
        self._timeout = max((1 - _LEADING_PART) * ttl, _MIN_REQUEST_TIMEOUT)
        self._session: str | None = None
        self._claim_id, self._claimed_at = new_request_id(), _now()

    def hold(self, started: Event) -> None:
        renewed = self._wait_for_grant()
        started.set()
        self._renew(renewed)

    def release(self) -> None:
        """Ends the session. If that fails, the session ends with its TTL."""
        # Before data format 6, a cluster that has restarted empty gives the same session number to somebody else.
        if self._session is None or self._leader._grant.is_lost():
            return
        path = target("locks", name=self._leader.lock, session=self._session, token=self._leader.token or None)
        deadline, has_failed = _now() + CLEANUP_TIMEOUT, self.job.last_failure is not None
        while _now() < deadline:
            try:
                # After a failure, such a restart may have gone unnoticed.
                if not has_failed or self._cluster_has_claim():
                    self._transport.send(Request("DELETE", path), self._timeout)
                return
            except ConclaveError as error:
                if not is_temporary(error):
                    return
            has_failed = True
            time.sleep(RETRY_PAUSE)

    def _wait_for_grant(self) -> float:
        """Returns a time at which the granted TTL had not begun yet."""
        while True:
            sent, is_queued = _now(), self._session is not None
            left = max(self._give_up_at - sent, 0)
            # Only the first response names the session, so the first request hardly waits.
            poll_time = min(self._ttl / 10, _MAX_POLL_TIME, left) if is_queued else 0.001
            if self._outer_tokens:
                poll_time = 0
            timeout = min(self._timeout, left + _MIN_REQUEST_TIMEOUT)
            try:
                grant = self._claim(0, self._transport.timeout) if self._only_tries else self._claim(poll_time, timeout)
            except ConclaveError as error:
                self._note_wait(error)
                # A request that has waited is repeated at once, so that no grant goes unnoticed.
                pause = min(poll_time, RETRY_PAUSE) if isinstance(error, LockHeld) else RETRY_PAUSE
                self.job.pause(sent + pause - _now())
                continue
            self._session = grant["session"]
            # The first response may be the replay of an old grant, so a slow one needs a renewal.
            since, max_age = (sent, _LEADING_PART) if is_queued else (self._claimed_at, 0.2)
            if _now() < since + max_age * self._ttl:
                self._leader.token = grant["token"]
                self._leader._grant.extend(since + _LEADING_PART * self._ttl)
                return since
            if is_queued and _now() >= self._give_up_at:
                raise Unavailable(f"the cluster confirms the lock {self._leader.lock} too slowly for its TTL")
            self.job.pause()

    def _note_wait(self, error: ConclaveError) -> None:
        """Handles a claim that was not granted. Raises the error that ends the wait."""
        is_over = _now() >= self._give_up_at
        if isinstance(error, LockHeld):
            if self._outer_tokens:
                self._refuse_nested(error)
            if session := error.problem.get("lock", {}).get("session"):
                self._session = session
            else:
                self._forget_session()
        # The session has ended, or a renamed token has made the claim another request.
        elif error.code in ("lock_lost", "idempotency_key_reused"):
            self._forget_session()
            is_over = False
        elif is_temporary(error):
            self.job.note_failure(error)
            # The refusal of a full queue is stored under the request id, and would be repeated for ever.
            if error.code == "overloaded" and self._session is None:
                self._forget_session()
        else:
            raise error
        if is_over and isinstance(error, OutcomeUnknown):
            raise Unavailable(f"the lock {self._leader.lock} was not granted in time: {error}")
        if is_over:
            raise error

    def _refuse_nested(self, refusal: LockHeld) -> None:
        """Raises if a surrounding grant holds the lock. It may also have ended, or be from another cluster."""
        name = self._leader.lock
        request = Request("GET", target("locks", name=name, show="true", level="consistent"))
        holders = self._transport.send(request, self._transport.timeout, self.job)["holders"]
        if any(it["token"] in self._outer_tokens for it in holders):
            raise LockHeld(
                f"a surrounding block or command holds the lock {name}, so a wait might never end;"
                " take the lock only once, or use another name",
                refusal.problem,
            )
        self._outer_tokens.clear()

    def _renew(self, renewed: float) -> None:
        """Renews the lock until it is lost."""
        due = renewed + self._ttl / 5
        while True:
            self.job.pause(due - _now())
            sent = _now()  # The TTL can start long before the response arrives.
            try:
                if self._claim(0, self._timeout)["token"] != self._leader.token:
                    raise Refused("its session has another fencing token now")
            except ConclaveError as error:
                if is_temporary(error):
                    self.job.note_failure(error)
                    due = _now() + RETRY_PAUSE
                    continue
                self._leader._grant.lose()
                _log.warning("lost the lock %s: %s", self._leader.lock, error)
                return
            self._leader._grant.extend(sent + _LEADING_PART * self._ttl)
            due = sent + self._ttl / 5

    def _claim(self, poll_time: float, timeout: float) -> Json:
        ttl_ms, wait_ms = round(self._ttl * 1000), round(poll_time * 1000)
        claim = {"owner": self._owner, "ttl_ms": ttl_ms, "wait_ms": wait_ms, "session": self._session, "limit": self._limit}
        # The request id keeps a repetition of the first claim from queueing behind it.
        request = post_json(target("locks", name=self._leader.lock), claim, None if self._session else self._claim_id)
        try:
            grant = self._transport.send(request, timeout, self.job)
        except Refused as error:
            if error.code in ("lock_held", "lock_lost"):
                self.job.note_success()
            raise
        self.job.note_success()
        return grant

    def _forget_session(self) -> None:
        self._session = None
        self._claim_id, self._claimed_at = new_request_id(), _now()

    def _cluster_has_claim(self) -> bool:
        outcome = self._transport.send(Request("GET", target(f"requests/{self._claim_id}")), self._timeout)
        return bool(outcome["status"] != "unknown")


@contextmanager
def default_owner(lock: str) -> Iterator[str]:
    """Reserves HOST:PID, with a number if another thread uses that. Only owners tell sessions apart."""
    process, own = f"{socket.gethostname()[:50]}:{os.getpid()}", object()
    owners = (process if number == 1 else f"{process}#{number}" for number in count(1))
    owner = next(it for it in owners if _default_owners.setdefault((lock, it), own) is own)
    try:
        yield owner
    finally:
        del _default_owners[lock, owner]


def _now() -> float:
    """Returns a time that also advances while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()
