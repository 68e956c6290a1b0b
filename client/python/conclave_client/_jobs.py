"""What `follow`, `mirror`, `lead` and `register` share: a way to stop, and reports of trouble."""

import logging
import math
import os
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Lock, RLock, Thread
from typing import Protocol

RETRY_PAUSE = 0.25
CLEANUP_TIMEOUT = 60  # A release or revocation is repeated this long, in the background.
_TROUBLE_AFTER = 3  # An election or a move to another node is shorter.
_MAX_REPORTED = 1000
_CLEANUP_WAIT = 5  # The end of a block waits this long for the release or revocation.
_ABORT_WAIT = 1  # The same wait if the block has never started.
_log = logging.getLogger("conclave_client")


class Stopped(Exception):
    """Unwinds a job that was told to stop. It never reaches the program."""


class Job:
    """Work that goes on until it is stopped. `action` completes the sentence "cannot …".

    `reported` has the actions whose trouble has been reported, and has not ended. Jobs can share it.
    """

    def __init__(self, action: str, reported: set[str] | None = None) -> None:
        self._reported = set() if reported is None else reported
        self._action = action
        # A signal handler may stop the job of its own thread. With an Event, that could deadlock.
        self._is_stopped, self._sleep = False, Lock()
        self._sleep.acquire()
        self._socket_lock = RLock()
        self._socket: tuple[int, socket.socket] | None = None
        self._failing_since = math.inf
        self.last_failure: str | None = None

    def stop(self) -> None:
        """Ends the job's present wait, and all later ones. Any thread may call this."""
        self._is_stopped = True
        with suppress(RuntimeError):
            self._sleep.release()
        with self._socket_lock:
            # After a fork, a shutdown would also end the parent's connection.
            if self._socket and self._socket[0] == os.getpid():
                with suppress(OSError):
                    # SSLSocket.shutdown is not safe beside a read in another thread.
                    socket.socket.shutdown(self._socket[1], socket.SHUT_RDWR)

    def pause(self, seconds: float = 0) -> None:
        """Waits, and raises Stopped as soon as the job is stopped."""
        if seconds > 0 and not self._is_stopped:
            self._sleep.acquire(timeout=seconds)
        if self._is_stopped:
            raise Stopped

    @contextmanager
    def waiting_on(self, sock: socket.socket) -> Iterator[None]:
        """Lets `stop` interrupt the calls on this socket."""
        self._socket = os.getpid(), sock
        try:
            self.pause()
            yield
        except Exception:
            self.pause()  # An interrupted call is no failure of the node.
            raise
        finally:
            with self._socket_lock:
                self._socket = None
        self.pause()  # The socket may have been shut down, so it must not be used again.

    def note_failure(self, reason: object, began: float | None = None) -> None:
        """Reports trouble if it has lasted a while. `began` is the start of the failed attempt."""
        now, self.last_failure = time.monotonic(), str(reason)
        self._failing_since = min(self._failing_since, began or now)
        if now - self._failing_since >= _TROUBLE_AFTER:
            self.report_trouble(reason)

    def report_trouble(self, reason: object) -> None:
        if self._action not in self._reported:
            if len(self._reported) >= _MAX_REPORTED:
                self._reported.clear()
            self._reported.add(self._action)
            _log.warning("cannot %s; still trying: %s", self._action, reason)

    def note_success(self) -> None:
        if self._action in self._reported:
            self._reported.discard(self._action)
            _log.warning("can %s again", self._action)
        self._failing_since, self.last_failure = math.inf, None


class Holder(Protocol):
    """Holds a lock or a lease during a block."""

    job: Job

    def hold(self, started: Event) -> None:
        """Acquires and renews. Setting `started` starts the block. An earlier error is raised in its place."""

    def release(self) -> None:
        """Gives up what `hold` has acquired."""


@contextmanager
def holding(holder: Holder, longest_wait: float = math.inf) -> Iterator[None]:
    """Runs a holder in a thread. The block starts when the holder says so, or after `longest_wait`."""
    ready, ended, parent = Event(), Event(), os.getpid()
    errors: list[BaseException] = []

    def run() -> None:
        try:
            holder.hold(ready)
        except Stopped:
            pass
        except BaseException as error:
            errors.append(error)
            if ready.is_set():
                raise
            ready.set()
        finally:
            # However the renewals have ended, the program's work may still be running.
            ended.wait()
            if os.getpid() == parent:
                holder.release()

    thread, cleanup_wait = Thread(target=run, name="conclave", daemon=True), _ABORT_WAIT
    try:
        thread.start()
        wait_for(ready, longest_wait)
        ready.set()
        if errors:
            raise errors[0]
        cleanup_wait = _CLEANUP_WAIT
        yield
    finally:
        # A forked child that leaves the block owns nothing.
        if os.getpid() == parent:
            holder.job.stop()
            ended.set()
            if thread.is_alive():
                thread.join(cleanup_wait)


def wait_for(event: Event, seconds: float) -> bool:
    """Waits in short steps, because Ctrl-C does not end a long wait on Windows."""
    deadline = time.monotonic() + seconds
    while not event.wait(max(min(deadline - time.monotonic(), RETRY_PAUSE), 0)):
        if time.monotonic() >= deadline:
            return False
    return True


def checked_wait(wait: float | None) -> float:
    """Returns the time limit that the option `wait` stands for."""
    if wait is not None and not wait >= 0:
        raise ValueError(f"`wait` is {wait}; it must be a number of seconds, or None for no limit")
    return math.inf if wait is None else wait
