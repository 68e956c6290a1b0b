"""The client's public calls."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path

from ._checks import ServiceCheck
from ._credentials import Login, Trust
from ._election import Candidate, Leader, default_owner, enter_block, open_blocks
from ._errors import Json
from ._follow import Feed, Follower
from ._jobs import Job, checked_wait, holding
from ._listing import list_prefix, read_key
from ._mirror import Mirror, Snapshot
from ._records import Level, Record, Value, parse_record
from ._registration import CheckedRegistrar, Registrar, leaving_on_signal
from ._transport import PATIENCE, Transport
from ._writes import Condition, Writer, surrounding_locks


class Conclave:
    """A client. The defaults are CONCLAVE_ADDR, CONCLAVE_TOKEN_FILE and CONCLAVE_CACERT.

    `timeout` is the time for one request with all its attempts. A program that runs under
    `conclave lock` can write only while that command holds its lock. Pass `guarded=False` if the
    program outlives the lock, or for a client of another cluster.
    """

    def __init__(
        self,
        addresses: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        token_file: str | Path | None = None,
        cacert: str | Path | None = None,
        timeout: float = 10,
        guarded: bool = True,
    ) -> None:
        if addresses is None:
            addresses = os.getenv("CONCLAVE_ADDR") or "localhost:11000"
        if isinstance(addresses, str):
            addresses = addresses.replace(",", " ").split()
        if not addresses:
            raise ValueError("no address was given")
        self._transport = Transport(addresses, Login(token, token_file), Trust(cacert), timeout)
        self._locks = surrounding_locks() if guarded else []
        # A program that calls `lead` in a loop gets one report of each outage.
        self._troubled_locks: set[str] = set()

    def get(self, key: str, *, level: Level = "consistent") -> Record | None:
        """Returns the key, or None if it does not exist."""
        fields = read_key(self._transport, key, level)
        return None if fields is None else parse_record(fields)

    def list(self, prefix: str, *, level: Level = "consistent") -> Sequence[Record]:
        """Returns all keys that start with `prefix`, in order and as of one revision."""
        return list_prefix(self._transport, prefix, level)[1]

    def put(
        self,
        key: str,
        value: Value,
        *,
        ttl: float | None = None,
        content_type: str | None = None,
        if_revision: int | None = None,
        if_value: str | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> int:
        """Stores a value, and returns its revision. `if_revision=0` requires that the key is absent."""
        ttl_ms = None if ttl is None else round(ttl * 1000)
        writer = self._writer(fence, request_id)
        return writer.put(key, value, Condition(if_revision, if_value), content_type=content_type, ttl_ms=ttl_ms)

    def delete(
        self,
        key: str,
        *,
        if_revision: int | None = None,
        if_value: str | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> bool:
        """Deletes a key, and returns whether it existed."""
        return self._writer(fence, request_id).delete(key, Condition(if_revision, if_value))

    def increment(
        self,
        key: str,
        by: int = 1,
        *,
        ttl: float | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> int:
        """Adds to the decimal 64-bit number in a key, and returns the sum. An absent key counts as 0.

        `ttl` counts only if this call creates the key. A repeated `request_id` returns the first sum.
        """
        # Without a number, the request would be a put of an empty value.
        if not isinstance(by, int) or isinstance(by, bool):
            raise TypeError(f"`by` is {by!r}; it must be an int")
        ttl_ms = None if ttl is None else round(ttl * 1000)
        return self._writer(fence, request_id).increment(key, by, ttl_ms)

    def transaction(
        self,
        *,
        conditions: Sequence[Json] = (),
        then: Sequence[Json],
        otherwise: Sequence[Json] | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> Json:
        """Applies `then` at one revision if all conditions hold, and else `otherwise`.

        The entries and the result are the JSON of `POST /api/txn`. Without `otherwise`, a failed
        condition raises ConditionFailed. `results` is empty if the response to an earlier attempt
        was lost; `succeeded` and `revision` are always set.
        """
        return self._writer(fence, request_id).transaction(conditions, then, otherwise)

    def mirror(
        self, folder: str, *, on_change: Callable[[Snapshot], object] | None = None, wait: float | None = None
    ) -> Mirror:
        """Returns a read-only mapping of a folder that keeps itself current, also after a fork.

        The call waits for the first values, and raises Unavailable after `wait`. After each later
        change, a separate thread calls `on_change` with the newest values.
        """
        return Mirror(self._transport, folder, on_change, checked_wait(wait))

    def follow(self, prefix: str) -> Follower:
        """Yields the revision and all keys of `prefix`: at the start, and after each change.

        It waits through outages, and raises only Refused. It never shows a part of a transaction.
        """
        return Follower(Feed(self._transport, prefix, skips_missed=False))

    @contextmanager
    def lead(
        self, lock: str, *, ttl: float = 10, owner: str | None = None, wait: float | None = None, limit: int = 1
    ) -> Iterator[Leader]:
        """Waits for a lock, also through outages. Renews it during the block, and releases it afterwards.

        Nothing interrupts the block: check `is_leading()` before each step of work. After `wait`,
        the call raises LockHeld, or the error of an outage. `wait=0` tries once, and so does a call
        inside a block or a `conclave lock` that holds the same lock.

        `limit` is the most holders that this call accepts, itself included: 1 to 1,000. Readers pass
        1,000, and writers the default. Each holder has its own fencing token.
        """
        leader, process = Leader(lock), os.getpid()
        job = Job(f"ask for the lock {lock}", self._troubled_locks)
        surrounding = [*self._locks, *open_blocks()]
        with (
            nullcontext(owner) if owner else default_owner(lock) as name,
            holding(Candidate(self._transport, job, leader, name, ttl, checked_wait(wait), limit, surrounding)),
        ):
            try:
                enter_block(leader)
                yield leader
            finally:
                if os.getpid() == process:
                    leader._grant.end()

    @contextmanager
    def register(
        self,
        key: str,
        value: Value,
        *,
        ttl: float = 10,
        check: Callable[[], object] | None = None,
        check_timeout: float = 5,
        leave_on_signal: bool = False,
    ) -> Iterator[None]:
        """Keeps a key stored during the block. After a crash, the key ends within `ttl`.

        The block also starts and continues during an outage. A key that was lost is stored again.
        A refusal is raised before the block, and only logged during it.

        With `check`, the block starts first, and the key is stored once `check()` has returned a true
        value. Another thread then calls it every second. Three failures in a row remove the key, and a
        success stores it again. An exception is a failure, and so is no result within `check_timeout`.
        Nothing is awaited: an `async def` raises `TypeError`, and an awaitable result is a failure.

        With `leave_on_signal`, SIGTERM, SIGINT and SIGQUIT first remove the key for good, and then reach
        the handler that the program had set before the block. This works only in the main thread.
        """
        registrar = Registrar(self._transport, self._locks, key, value, ttl)
        holder = registrar if check is None else CheckedRegistrar(registrar, ServiceCheck(check, check_timeout, key))
        with leaving_on_signal(holder) if leave_on_signal else nullcontext(), holding(holder, 2 * PATIENCE):
            yield

    def _writer(self, fence: Leader | None, request_id: str | None) -> Writer:
        return Writer(self._transport, [*self._locks, fence] if fence else self._locks, request_id)
