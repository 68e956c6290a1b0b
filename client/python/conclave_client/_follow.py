"""Follows the keys of a prefix: lists them, and then applies the stream of changes."""

from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from threading import Event, Lock
from types import TracebackType
from typing import Any, Self

from ._errors import ConclaveError, Refused, is_temporary
from ._jobs import RETRY_PAUSE, Job, Stopped
from ._listing import list_prefix
from ._records import Level, Value, parse_record
from ._transport import Request, Transport, target

Update = tuple[int, dict[str, Value]]

_FIRST_LISTING_TIMEOUT = 4  # After this time, a program that has no result yet takes a node's own copy.
_RECONNECT_PAUSE = 0.1


class Feed:
    """The revisions of a prefix. `is_current` is set while a node that has a leader sends its changes.

    With `skips_missed`, a lost stream is followed by the newest state instead of each missed change.
    The keys are yielded without `folder`, which is a start of the prefix.
    """

    def __init__(
        self, transport: Transport, prefix: str, *, skips_missed: bool, has_result: bool = False, folder: str = ""
    ) -> None:
        self.job = Job(f"follow {prefix or 'all keys'}")
        self.is_current = Event()
        self._transport, self._prefix, self._name_start = transport, prefix, len(folder)
        self._skips_missed, self._has_result = skips_missed, has_result

    def updates(self) -> Generator[Update, None, None]:
        """Waits through outages. Ends when the job is stopped, and raises only Refused."""
        with suppress(Stopped):
            level: Level = "consistent"
            while True:
                try:
                    cluster_id, revision, values = self._list(level)
                except ConclaveError as error:
                    if not is_temporary(error):
                        raise
                    self.job.note_failure(error)
                    # Old values are better than none, but a later listing must not go back in time.
                    level = "consistent" if self._has_result else "stale"
                    self.job.pause(RETRY_PAUSE)
                    continue
                is_newest, level, self._has_result = level == "consistent", "consistent", True
                yield revision, values.copy()
                yield from self._watch(cluster_id, revision, values, is_newest=is_newest)

    def _list(self, level: Level) -> tuple[object, int, dict[str, Value]]:
        timeout = self._transport.timeout
        if not self._has_result and level == "consistent":
            timeout = min(timeout, _FIRST_LISTING_TIMEOUT)
        status = self._transport.send(Request("GET", target("status")), timeout, self.job)
        revision, records = list_prefix(self._transport, self._prefix, level, timeout, self.job)
        return status.get("cluster_id"), revision, {it.key[self._name_start :]: it.value for it in records}

    def _watch(
        self, cluster_id: object, revision: int, values: dict[str, Value], *, is_newest: bool
    ) -> Iterator[Update]:
        """Yields the keys after each change. Ends when only a new listing can continue."""
        while True:
            changes: dict[str, Value | None] = {}  # Dropped if the stream ends inside a revision.
            # With `require_leader`, a node that is cut off ends the stream.
            path = target("events", prefix=self._prefix, since=revision, types="put,delete,expire", require_leader="true")
            try:
                with closing(self._transport.events(path, self.job)) as events:
                    for event, event_id, data in events:
                        self.job.pause()
                        if event == "hello":
                            # A rebuilt cluster reuses revisions.
                            if data["cluster_id"] != cluster_id or (self._skips_missed and not is_newest):
                                break
                            self.job.note_success()
                            self.is_current.set()
                        elif event == "lagged":
                            break
                        elif event == "put":
                            changes[data["key"][self._name_start :]] = parse_record(data["record"]).value
                        elif event in ("delete", "expire"):
                            changes[data["key"][self._name_start :]] = None
                        if event_id:  # Only the last change of a revision has its own `id` line.
                            revision = int(event_id)
                            if _apply(changes, values):
                                yield revision, values.copy()
                            changes.clear()
                needs_listing = True
            except ConclaveError as error:
                needs_listing = error.code == "revision_gone"
                if isinstance(error, Refused) and not needs_listing:
                    raise
                self.job.note_failure(error)
            finally:
                self.is_current.clear()
            is_newest = False
            self.job.pause(_RECONNECT_PAUSE)
            if needs_listing:
                return


def _apply(changes: dict[str, Value | None], values: dict[str, Value]) -> bool:
    """Returns whether the values differ afterwards. None deletes a key."""
    effective = {key: value for key, value in changes.items() if values.get(key) != value}
    for key, value in effective.items():
        if value is None:
            del values[key]
        else:
            values[key] = value
    return bool(effective)


class Follower(Generator[Update, None, None]):
    """The iterator that `follow` returns. `close` also works from another thread, and ends a waiting loop."""

    def __init__(self, feed: Feed) -> None:
        self._job, self._updates = feed.job, feed.updates()
        self._running = Lock()

    def send(self, value: None) -> Update:
        with self._running:
            return self._updates.send(value)

    def throw(self, *error: Any) -> Update:
        with self._running:
            return self._updates.throw(*error)

    def close(self) -> None:
        self._job.stop()
        # A generator that is running ends by itself now.
        if self._running.acquire(blocking=False):
            try:
                self._updates.close()
            finally:
                self._running.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()
