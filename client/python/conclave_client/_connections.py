"""The connections to one address. Each is used by one thread at a time, and by one process only."""

import math
import os
import socket
import ssl
import struct
import sys
import time
import weakref
from collections import deque
from contextlib import suppress
from http.client import HTTPConnection
from urllib.parse import SplitResult, urlsplit

from ._credentials import Trust, has_secret
from ._jobs import Job

_MAX_IDLE_CONNECTIONS = 64
_MAX_IDLE_TIME = 5  # A node closes an idle connection after 10 s.
_RESET_ON_CLOSE = struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)
_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


class Connection:
    def __init__(self, sock: socket.socket, host: str, port: int) -> None:
        self.socket = sock
        self.http = HTTPConnection(host, port)
        self.http.sock = sock
        if isinstance(sock, ssl.SSLSocket):
            # The header `Host` omits this port. A proxy that routes by name does not match `NAME:443`.
            self.http.default_port = 443
        self.process = os.getpid()
        self.idle_since = time.monotonic()

    def is_usable(self) -> bool:
        """Checks an idle connection. A write that is sent on a closed one has an unknown outcome."""
        if self.process != os.getpid() or time.monotonic() - self.idle_since > _MAX_IDLE_TIME:
            return False
        try:
            self.socket.settimeout(0)
            self.socket.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            return True
        except OSError:
            pass
        return False

    def close(self) -> None:
        if self.process == os.getpid():
            # An orderly close would block the local port for a minute.
            with suppress(OSError):
                self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        self.socket.close()


class Node:
    """The address of a node or a proxy, with its idle connections.

    There is no lock, because a fork could copy it while it is held. A deque is safe without one.
    """

    def __init__(self, url: SplitResult, trust: Trust) -> None:
        self.url = url.geturl()
        self.base_path = url.path
        self.answered_at = -math.inf
        self._tls = trust.context() if url.scheme == "https" else None
        self._host = url.hostname or ""
        self._certified_name = trust.node_name or self._host
        self._port = url.port or (443 if self._tls else 80)
        self._idle: deque[Connection] = deque()
        weakref.finalize(self, _close_all, self._idle)

    def connect(self, timeout: float, job: Job) -> Connection:
        """Returns an idle connection, or else a new one."""
        while connection := _take(self._idle):
            if connection.is_usable():
                connection.socket.settimeout(timeout)
                return connection
            connection.close()
        sock = self._dial(timeout, job)
        if self._tls:
            sock = self._tls.wrap_socket(sock, server_hostname=self._certified_name, do_handshake_on_connect=False)
            _sockets.add(sock)
            try:
                with job.waiting_on(sock):
                    sock.do_handshake()
            except BaseException:
                sock.close()
                raise
        return Connection(sock, self._host, self._port)

    def keep(self, connection: Connection) -> None:
        """Takes back a connection whose response has been read completely."""
        if connection.http.sock is None or len(self._idle) >= _MAX_IDLE_CONNECTIONS:
            connection.close()
        else:
            connection.idle_since = time.monotonic()
            self._idle.append(connection)

    def close_idle(self) -> None:
        _close_all(self._idle)

    def _dial(self, timeout: float, job: Job) -> socket.socket:
        """Connects as `socket.create_connection` does, but can be stopped."""
        failure = OSError(f"{self._host} has no address")
        for family, kind, protocol, _, address in socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM):
            sock = None
            try:
                sock = socket.socket(family, kind, protocol)
                _sockets.add(sock)
                sock.settimeout(timeout)
                with job.waiting_on(sock):
                    sock.connect(address)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return sock
            except BaseException as error:
                if sock:
                    sock.close()
                if not isinstance(error, OSError):
                    raise
                failure = error
        raise failure


def parse_address(text: str, scheme: str) -> SplitResult:
    """Parses `host:port`, `host`, `:port` or a URL."""
    if "@" in text or has_secret(text):
        raise ValueError("an address must be host:port or a URL, without a user, a password or a token")
    host = "localhost" if text.startswith(":") else ""
    url = urlsplit((text if "://" in text else f"{scheme}://{host}{text}").rstrip("/"))
    if url.scheme not in ("http", "https") or not url.hostname or url.hostname.isdigit() or url.query:
        raise ValueError(f"address `{text}` is not host:port or a URL")
    return url._replace(netloc=f"{url.netloc}:11000") if url.port is None and "://" not in text else url


def _take(idle: deque[Connection]) -> Connection | None:
    try:
        return idle.pop()
    except IndexError:
        return None


def _close_all(idle: deque[Connection]) -> None:
    while connection := _take(idle):
        connection.close()


def _disconnect_child() -> None:
    """Takes the parent's connections from a forked child, which could otherwise read their responses.

    Objects in the child still use the descriptors, so each is replaced instead of closed.
    """
    for sock in list(_sockets):
        with suppress(OSError), socket.socket(socket.AF_UNIX) as unconnected:
            os.dup2(unconnected.fileno(), sock.fileno(), inheritable=False)


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_disconnect_child)
