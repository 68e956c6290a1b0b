"""A mapping of a folder that keeps itself current, also in forked processes."""

import logging
import os
import sys
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from contextlib import suppress
from threading import Event, Thread, current_thread, local
from types import TracebackType
from typing import Self

from ._errors import Refused, Unavailable
from ._follow import Feed
from ._jobs import Stopped, wait_for
from ._records import Value
from ._transport import Transport

_STREAM_WAIT = 1  # A new mirror, and the first read after an unannounced fork, wait this long to be current.
_REFUSAL_PAUSE = 1
_CLOSE_WAIT = 1
_log = logging.getLogger("conclave_client")


class Snapshot(Mapping[str, Value]):
    """The keys of a folder at one revision, without the folder's name. It never changes."""

    def __init__(self, revision: int, values: Mapping[str, Value]) -> None:
        self._revision, self._values = revision, values

    @property
    def revision(self) -> int:
        return self._revision

    def __getitem__(self, name: str) -> Value:
        return self._values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"<Snapshot of {len(self)} keys at revision {self._revision}>"


class Mirror(Mapping[str, Value]):
    """A read-only copy of a folder, which `Conclave.mirror` creates. Any thread may read it.

    Each call sees one whole revision. To read several keys of the same revision, use `snapshot()`.
    """

    def __init__(
        self, transport: Transport, folder: str, on_change: Callable[[Snapshot], object] | None, wait: float
    ) -> None:
        self._prefix = folder if folder.endswith("/") or not folder else f"{folder}/"
        self._transport, self._on_change = transport, on_change
        self._copying = local()
        self._is_closed = False
        self._updater = _Updater(transport, self._prefix, on_change, None)
        try:
            self._updater.start()
            self._updater.wait_for_first_result(wait)
        except BaseException:
            self.close()
            raise
        _open_mirrors[id(self)] = self

    @property
    def revision(self) -> int:
        return self.snapshot().revision

    @property
    def is_current(self) -> bool:
        """Whether a node that has a leader sends the changes. A frozen node is noticed after 8 s."""
        return not self._is_closed and self._own_updater().feed.is_current.is_set()

    def snapshot(self) -> Snapshot:
        """Returns the newest revision."""
        return self._own_updater().snapshot

    def close(self) -> None:
        """Ends the updates in this process. The last values stay readable."""
        self._is_closed = True
        _open_mirrors.pop(id(self), None)
        if self._updater.process == os.getpid():
            self._updater.stop()

    def __getitem__(self, name: str) -> Value:
        copy = getattr(self._copying, "copy", None)
        return (copy[1] if copy and copy[0] == _call_site() else self.snapshot())[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return len(self.snapshot())

    def keys(self) -> KeysView[str]:
        # `dict(mirror)` and `{**mirror}` call this, and then look each name up. Those lookups come
        # from the same instruction of the program, and must see the same revision.
        snapshot = self.snapshot()
        self._copying.copy = _call_site(), snapshot
        return snapshot.keys()

    def items(self) -> ItemsView[str, Value]:
        return self.snapshot().items()

    def values(self) -> ValuesView[Value]:
        return self.snapshot().values()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Mirror of {self._prefix!r} at revision {self.revision}>"

    def _own_updater(self) -> "_Updater":
        # Servers that fork in C, such as uWSGI, run no fork handlers.
        if self._updater.process != os.getpid() and not self._is_closed:
            self._restart().feed.is_current.wait(_STREAM_WAIT)
        return self._updater

    def _restart(self) -> "_Updater":
        """Continues in a forked child, which has none of its parent's threads."""
        inherited = self._updater
        if inherited.process != os.getpid():
            own = _Updater(self._transport, self._prefix, self._on_change, inherited.snapshot)
            # `setdefault` chooses among concurrent threads. A lock could have been held during the fork.
            self._updater = inherited.successors.setdefault(own.process, own)
            if self._updater is own:
                own.start()
        return self._updater


class _Updater:
    """The threads of a mirror in one process. A slow `on_change` has its own, and delays no update."""

    def __init__(
        self, transport: Transport, prefix: str, on_change: Callable[[Snapshot], object] | None, known: Snapshot | None
    ) -> None:
        self.process = os.getpid()
        self.successors: dict[int, _Updater] = {}
        self.feed = Feed(transport, prefix, skips_missed=True, has_result=known is not None, folder=prefix)
        self.snapshot = Snapshot(0, {}) if known is None else known
        self._prefix = prefix
        self._reported = self.snapshot
        self._error: BaseException | None = None
        self._is_stopped = False
        self._has_result, self._has_changed = Event(), Event()
        if known is not None:
            self._has_result.set()
        self._threads = [Thread(target=self._update, name="conclave", daemon=True)]
        if on_change:
            self._threads.append(Thread(target=self._report, args=[on_change], name="conclave", daemon=True))

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def wait_for_first_result(self, seconds: float) -> None:
        if not wait_for(self._has_result, seconds):
            reason = self.feed.job.last_failure or "no node has responded"
            raise Unavailable(f"cannot read {self._prefix} within {seconds} s: {reason}")
        if self._error:
            raise self._error
        self.feed.is_current.wait(_STREAM_WAIT)

    def stop(self) -> None:
        self._is_stopped = True
        self.feed.job.stop()
        self._has_changed.set()
        for thread in self._threads:
            if thread.is_alive() and thread is not current_thread():
                thread.join(_CLOSE_WAIT)

    def _is_over(self) -> bool:
        # The threads of gevent survive a fork.
        return self._is_stopped or self.process != os.getpid()

    def _update(self) -> None:
        while not self._is_over():
            try:
                for revision, values in self.feed.updates():
                    if self._is_over():
                        return
                    self._publish(Snapshot(revision, values))
            except Exception as error:  # noqa: BLE001 - raised or logged below
                if not self._has_result.is_set():
                    self._error = error
                    self._has_result.set()
                    return
                # Nobody could catch this error, and the token's file may still be mended.
                self.feed.job.report_trouble(error if isinstance(error, Refused) else repr(error))
                with suppress(Stopped):
                    self.feed.job.pause(_REFUSAL_PAUSE)

    def _publish(self, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        if self._has_result.is_set():
            self._has_changed.set()
        else:
            self._reported = snapshot
            self._has_result.set()

    def _report(self, on_change: Callable[[Snapshot], object]) -> None:
        while self._has_changed.wait():
            self._has_changed.clear()
            if self._is_over():
                return
            previous, self._reported = self._reported, self.snapshot
            # Comparing the snapshots would copy both, key by key.
            if self._reported._values != previous._values:
                try:
                    on_change(self._reported)
                except Exception:  # noqa: BLE001 - logged with its traceback
                    _log.exception("`on_change` of %s has failed", self._prefix)


def _call_site() -> object:
    """Returns the instruction that has called the caller."""
    frame = sys._getframe(1).f_back
    return frame and (frame.f_code, frame.f_lasti)


def _restart_open_mirrors() -> None:
    for mirror in list(_open_mirrors.values()):
        mirror._restart()


_open_mirrors: dict[int, Mirror] = {}
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_restart_open_mirrors)
