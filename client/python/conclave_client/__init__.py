"""A client for Conclave, a distributed key-value and lock store. It needs only the standard library.

Every call goes from node to node until one serves it. A write has the same request id in all its
attempts, so it is applied at most once. Times are in seconds. Threads can share a client.
"""

from __future__ import annotations

import json
import logging
import math
import os
import re
import socket
import ssl
import sys
import time
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPResponse
from itertools import count
from pathlib import Path
from threading import Event, Thread
from typing import Any, Literal
from urllib.parse import SplitResult, quote, urlencode, urlsplit
from uuid import uuid4

__all__ = [
    "Conclave", "ConclaveError", "ConditionFailed", "Leader", "Level", "LockLost",
    "OutcomeUnknown", "Record", "Refused", "Unavailable", "Value",
]  # fmt: skip

Level = Literal["stale", "default", "consistent"]
Value = str | bytes  # A value that is not UTF-8 is read as `bytes`.
_Json = Mapping[str, Any]

_PATIENCE = 2.5  # The next node is tried after this time. A node ends every read within 2.1 s.
_SILENCE = 8  # A healthy stream sends `progress` every 5 s.
_PAUSE = 0.25
_CLEANUP = 60  # A release or revocation is repeated this long, in the background.
_NETWORK_ERRORS = (OSError, HTTPException, json.JSONDecodeError, UnicodeDecodeError)
_log = logging.getLogger(__name__)


class ConclaveError(Exception):
    """A failed call. If a node responded, `problem` is its JSON and `code` its error code."""

    def __init__(self, message: str, problem: _Json | None = None) -> None:
        super().__init__(message)
        self.problem: _Json = problem or {}
        self.code: str | None = self.problem.get("code")


class Unavailable(ConclaveError):
    """No node served the request in time. This call changed nothing."""


class OutcomeUnknown(ConclaveError):
    """The write may have been applied, or may still be. Repeat it with this `request_id`."""

    request_id: str


class Refused(ConclaveError):
    """The cluster refused the request, and changed nothing."""


class ConditionFailed(Refused):
    """A condition of the write does not hold."""


class LockLost(Refused):
    """The lock is no longer held under this fencing token."""


_REFUSALS: dict[str, type[Refused]] = {
    "precondition_failed": ConditionFailed,
    "condition_failed": ConditionFailed,
    "token_superseded": LockLost,
    "lock_not_held": LockLost,
    "lock_lost": LockLost,
}


@dataclass(frozen=True)
class Record:
    """A key with its value. `revision` is that of its last write, as `if_revision` takes it."""

    key: str
    value: Value
    revision: int
    content_type: str


@dataclass
class Leader:
    """One grant of a lock. Pass it as `fence` to every write. `token` is the fencing token."""

    lock: str
    token: int = 0
    _until: float = 0
    _is_lost: bool = False

    def is_leading(self) -> bool:
        """Returns whether the lock lasts for at least 40% of its TTL, unless somebody breaks it."""
        return not self._is_lost and _now() < self._until


class Conclave:
    """A client. The defaults are CONCLAVE_ADDR, CONCLAVE_TOKEN_FILE and CONCLAVE_CACERT.

    `timeout` is the time for one request with all its attempts.
    """

    def __init__(
        self,
        addresses: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        token_file: str | Path | None = None,
        cacert: str | Path | None = None,
        timeout: float = 10,
    ) -> None:
        self._token = token
        self._token_file = token_file or os.getenv("CONCLAVE_TOKEN_FILE")
        self._file_token = ""
        self._timeout = timeout
        if addresses is None:
            addresses = os.getenv("CONCLAVE_ADDR") or "localhost:11000"
        if isinstance(addresses, str):
            addresses = addresses.replace(",", " ").split()
        if not addresses:
            raise ValueError("no address was given")
        scheme = "https" if self._login() else "http"
        self._nodes = [_parse_address(it, scheme) for it in addresses]
        self._current = 0

        cacert = cacert or os.getenv("CONCLAVE_CACERT") or None
        self._tls = ssl.create_default_context(cafile=cacert)
        # A node's certificate always has this name, but may lack the address that the client uses.
        subjects = [str(it["subject"]) for it in self._tls.get_ca_certs()] if cacert else []
        is_of_secret = subjects and all(re.search("'conclave [0-9a-f]{16}'", it) for it in subjects)
        self._tls_name = "conclave.internal" if is_of_secret else None

    def get(self, key: str, *, level: Level = "default") -> Record | None:
        """Returns the key, or None if it does not exist."""
        try:
            return _record(self._request("GET", _target("keys", key=key, format="json", level=level)))
        except Refused as error:
            if error.code == "key_not_found":
                return None
            raise

    def list(self, prefix: str, *, level: Level = "default") -> Sequence[Record]:
        """Returns all keys that start with `prefix`, in order and as of one revision."""
        return self._list(prefix, level, self._timeout)[1]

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
        ttl_ms = None if ttl is None else f"{round(ttl * 1000)}ms"
        target = _target("keys", key=key, ttl=ttl_ms, cas=if_revision, prevValue=if_value)
        return int(self._write("PUT", target, value, content_type, fence, request_id)["revision"])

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
        target = _target("keys", key=key, cas=if_revision, prevValue=if_value)
        try:
            self._write("DELETE", target, fence=fence, request_id=request_id)
        except Refused as error:
            if error.code == "key_not_found":
                return False
            raise
        return True

    def transaction(
        self,
        *,
        conditions: Sequence[_Json] = (),
        then: Sequence[_Json],
        otherwise: Sequence[_Json] | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> _Json:
        """Applies `then` at one revision if all conditions hold, and else `otherwise`.

        The entries and the result are the JSON of `POST /api/txn`. Without `otherwise`, a failed
        condition raises ConditionFailed. `results` is empty if the response to an earlier attempt
        was lost; `succeeded` and `revision` are always set.
        """
        body = {"if": [*conditions], "then": [*then]}
        if otherwise is not None:
            body["else"] = [*otherwise]
        return self._write("POST", _target("txn"), json.dumps(body), "application/json", fence, request_id)

    def follow(self, prefix: str) -> Iterator[tuple[int, dict[str, Value]]]:
        """Yields the revision and all keys of `prefix`: at the start, and after each change.

        It waits through outages, and raises only Refused. It never shows a part of a transaction.
        """
        level: Level = "consistent"
        has_result = False
        while True:
            try:
                timeout = self._timeout if has_result or level == "stale" else min(self._timeout, 4)
                cluster_id = self._request("GET", _target("status"), timeout=timeout).get("cluster_id")
                revision, records = self._list(prefix, level, timeout)
            except Unavailable as error:
                _log.warning("cannot list %s: %s", prefix, error)
                # Old values are better than none, but a later listing must not go back in time.
                level = "consistent" if has_result else "stale"
            else:
                level, has_result = "consistent", True
                values = {record.key: record.value for record in records}
                yield revision, dict(values)
                yield from self._watch(prefix, cluster_id, revision, values)
            time.sleep(_PAUSE)

    @contextmanager
    def lead(self, lock: str, *, ttl: float = 10, owner: str | None = None) -> Iterator[Leader]:
        """Waits for a lock, also through outages. Renews it during the block, and releases it afterwards.

        Nothing interrupts the block: check `is_leading()` before each step of work.
        """
        leader = Leader(lock)
        name = owner or f"{socket.gethostname()[:50]}:{os.getpid()}"
        with _background(lambda ready, stop: self._campaign(leader, name, ttl, ready, stop)):
            try:
                yield leader
            finally:
                leader._is_lost = True

    @contextmanager
    def register(self, key: str, value: Value, *, ttl: float = 10) -> Iterator[None]:
        """Keeps a key stored during the block. After a crash, the key ends within `ttl`.

        The block also starts and continues during an outage. A key that was lost is stored again.
        A refusal is raised before the block, and only logged during it.
        """
        with _background(lambda ready, stop: self._keep_stored(key, value, ttl, ready, stop), 2 * _PATIENCE):
            yield

    def _list(self, prefix: str, level: Level, timeout: float) -> tuple[int, Sequence[Record]]:
        for _ in range(3):
            records, cursor = [], None
            try:
                while True:
                    target = _target("keys", prefix=prefix, level=level, limit=1000, cursor=cursor)
                    page = self._request("GET", target, timeout=timeout)
                    records += [_record(it) for it in page["keys"]]
                    if not (cursor := page["next"]):
                        return page["revision"], records
            except Refused as error:
                # Another node cannot always continue a listing.
                if error.code != "cursor_expired":
                    raise
        raise Unavailable(f"the listing of {prefix} was interrupted three times")

    def _watch(
        self, prefix: str, cluster_id: object, revision: int, values: dict[str, Value]
    ) -> Iterator[tuple[int, dict[str, Value]]]:
        """Yields the keys after each change. Ends when only a new listing can continue."""
        while True:
            index = self._current
            draft = dict(values)  # Dropped if the stream ends inside a revision.
            try:
                for event, event_id, data in self._events(self._nodes[index], prefix, revision):
                    # A rebuilt cluster reuses revisions.
                    if event == "lagged" or (event == "hello" and data["cluster_id"] != cluster_id):
                        return
                    if event == "put":
                        draft[data["key"]] = _record(data["record"]).value
                    elif event in ("delete", "expire"):
                        draft.pop(data["key"], None)
                    if event_id:  # Only the last change of a revision has its own `id` line.
                        revision = int(event_id)
                        if draft != values:
                            values = dict(draft)
                            yield revision, dict(values)
            except Refused as error:
                if error.code == "revision_gone":
                    return
                raise
            except Unavailable as error:
                _log.info("%s", error)
            self._leave(index)
            time.sleep(_PAUSE)

    def _events(self, node: SplitResult, prefix: str, since: int) -> Iterator[tuple[str, str | None, _Json]]:
        # With `require_leader`, a node that is cut off ends the stream.
        target = _target("events", prefix=prefix, since=since, types="put,delete,expire", require_leader="true")
        try:
            with closing(self._connect(node, _SILENCE)) as connection:
                stream = self._send(connection, node, "GET", target, None, {})
                _log.info("following %s", node.geturl())
                fields: dict[str, str] = {}
                for line in stream:
                    name, _, text = line.decode().removesuffix("\n").partition(": ")
                    fields[name] = text
                    if line == b"\n":
                        if "data" in fields:
                            yield fields["event"], fields.get("id"), json.loads(fields["data"])
                        fields = {}
        except _NETWORK_ERRORS as error:
            raise Unavailable(f"{node.geturl()}: {error}") from error

    def _campaign(self, leader: Leader, owner: str, ttl: float, ready: Event, stop: Event) -> None:
        """Queues for the lock, and renews it until it is lost or `stop` is set."""
        target, timeout = _target("locks", name=leader.lock), max(0.4 * ttl, 2)
        session, request_id, pause = None, uuid4().hex, 0.0
        while not stop.wait(pause):
            sent, pause = _now(), _PAUSE  # The TTL can start long before the response arrives.
            # Only the first response names the session, so the first request hardly waits. Its
            # request id keeps a repetition from queueing behind it.
            wait_ms = round(min(ttl * 100, 1000)) if session else 1
            headers = {"Content-Type": "application/json"} | ({} if session else {"Idempotency-Key": request_id})
            claim = json.dumps({"owner": owner, "ttl_ms": round(ttl * 1000), "wait_ms": wait_ms, "session": session})
            try:
                grant = self._request("POST", target, claim.encode(), headers, timeout)
            except (Unavailable, OutcomeUnknown) as error:
                _log.warning("cannot ask for the lock %s: %s", leader.lock, error)
                continue
            except Refused as error:
                if ready.is_set():
                    leader._is_lost = True
                    _log.warning("lost the lock %s: %s", leader.lock, error)
                    return
                if error.code not in ("lock_held", "lock_lost"):
                    raise
                session, request_id = error.problem.get("lock", {}).get("session"), uuid4().hex
                continue
            # The first grant may be the replay of an old one, so only a renewal starts the clock.
            if session and not stop.is_set():
                leader.token, leader._until = grant["token"], sent + 0.6 * ttl
            session, pause = grant["session"], 0
            if leader.is_leading():
                ready.set()
                pause = sent + ttl / 5 - _now()
        leader._is_lost = True
        if session:
            with suppress(ConclaveError):
                self._request("DELETE", _target("locks", name=leader.lock, session=session), timeout=_CLEANUP)

    def _keep_stored(self, key: str, value: Value, ttl: float, ready: Event, stop: Event) -> None:
        """Renews a lease with the key until `stop` is set, and replaces what is lost."""
        lease, is_stored, pause = None, False, 0.0
        while not stop.wait(pause):
            sent = time.monotonic()
            try:
                if lease:
                    self._request("POST", _target(f"leases/{lease}/renew"), timeout=max(ttl / 2, 2))
                else:
                    grant = json.dumps({"ttl_ms": round(ttl * 1000)})
                    lease = self._write("POST", _target("leases"), grant, "application/json")["id"]
                if not is_stored or self.get(key) is None:
                    self._write("PUT", _target("keys", key=key, lease=lease), value)
                is_stored, pause = True, sent + ttl / 3 - time.monotonic()
            except ConclaveError as error:
                pause = _PAUSE
                if error.code == "lease_gone":
                    lease, is_stored = None, False
                elif isinstance(error, Refused):
                    if not ready.is_set():
                        raise
                    pause = ttl / 3
                _log.warning("cannot register %s: %s", key, error)
            ready.set()
        if lease:
            with suppress(ConclaveError):
                self._request("DELETE", _target(f"leases/{lease}"), timeout=_CLEANUP)

    def _write(
        self,
        method: str,
        target: str,
        body: Value | None = None,
        content_type: str | None = None,
        fence: Leader | None = None,
        request_id: str | None = None,
    ) -> _Json:
        headers = {"Idempotency-Key": request_id or uuid4().hex}
        if body is not None:
            default = "text/plain" if isinstance(body, str) else "application/octet-stream"
            headers["Content-Type"] = content_type or default
        if fence:
            headers["Conclave-Lock"] = f"{quote(fence.lock, safe='')};token={fence.token}"
        try:
            return self._request(method, target, body.encode() if isinstance(body, str) else body, headers)
        except LockLost:
            if fence:
                fence._is_lost = True
            raise

    def _request(
        self,
        method: str,
        target: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float | None = None,
    ) -> _Json:
        """Tries one node after the other. A request without a request id must be safe to repeat."""
        headers, timeout = headers or {}, timeout or self._timeout
        deadline, patience = time.monotonic() + timeout, min(_PATIENCE, timeout / 2)
        failure: ConclaveError = Unavailable("no node was tried")
        request_id, may_be_applied, slowest = headers.get("Idempotency-Key"), False, 0.0
        for attempt in count(1):
            index, began, is_sent = self._current, time.monotonic(), False
            node = self._nodes[index]
            try:
                with closing(self._connect(node, max(min(patience, deadline - began), 0.01))) as connection:
                    is_sent = True
                    answer: _Json = json.load(self._send(connection, node, method, target, body, headers))
                    return answer
            except Refused as error:
                # Only the replicated state also has the outcome of the earlier attempts.
                if not may_be_applied or error.problem["status"] in (404, 409, 412, 413, 422, 423):
                    raise
                failure = error
                break
            except Unavailable as error:
                _log.info("%s", error)
                may_be_applied |= error.problem.get("applied") != "no"
                failure, slowest = error, max(slowest, time.monotonic() - began)
            except _NETWORK_ERRORS as error:
                _log.info("%s: %s", node.geturl(), error)
                may_be_applied |= is_sent
                if not failure.code:  # A node's response explains more than a failed connection.
                    failure = Unavailable(f"{node.geturl()}: {error}")
            self._leave(index)
            if attempt % len(self._nodes) == 0:
                patience = min(2 * patience, _SILENCE)  # The disks may be slow.
                time.sleep(max(min(_PAUSE, deadline - time.monotonic()), 0))
            # A write that the deadline cuts off would turn a certain failure into an unknown outcome.
            needed = timeout / 8 + 1.5 * slowest if request_id else 0
            if time.monotonic() + needed >= deadline:
                break
        if may_be_applied and request_id:
            unknown = OutcomeUnknown(f"the outcome of request {request_id} is unknown: {failure}")
            unknown.request_id = request_id
            raise unknown
        raise failure

    def _connect(self, node: SplitResult, timeout: float) -> HTTPConnection:
        is_tls = node.scheme == "https"
        connection = HTTPConnection(node.hostname or "", node.port or (443 if is_tls else 80), timeout)
        connection.connect()
        if is_tls:
            connection.sock = self._tls.wrap_socket(connection.sock, server_hostname=self._tls_name or node.hostname)
        return connection

    def _send(
        self,
        connection: HTTPConnection,
        node: SplitResult,
        method: str,
        target: str,
        body: bytes | None,
        headers: Mapping[str, str],
    ) -> HTTPResponse:
        """Returns a successful response. Raises Unavailable if another node may serve the request."""
        # A node can refuse a large body and close the connection before all of it is sent.
        with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            connection.request(method, node.path + target, body, {**self._login(), **headers})
        response = connection.getresponse()
        if response.status in (200, 201):
            return response
        try:
            problem = json.load(response)
            message = f"{node.geturl()}: {problem['status']} {problem['code']}: {problem['detail']}"
        except (ValueError, LookupError, TypeError):
            # After a server error, a proxy may have passed the request on.
            applied = "unknown" if response.status >= 500 else "no"
            message = f"{node.geturl()} returned {response.status} and may not be a Conclave node"
            raise Unavailable(message, {"applied": applied}) from None
        if response.status in (408, 421, 429, 500, 503, 504) or problem["code"] == "read_only":
            raise Unavailable(message, problem)
        raise _REFUSALS.get(problem["code"], Refused)(message, problem)

    def _login(self) -> dict[str, str]:
        """Reads the token's file each time, so that the token can be renewed while the program runs."""
        if self._token_file and not self._token:
            # The file is empty or missing for a moment while it is replaced.
            try:
                self._file_token = Path(self._token_file).read_text().strip() or self._file_token
            except OSError:
                if not self._file_token:
                    raise
        token = self._token or self._file_token
        return {"Authorization": f"Bearer {token.strip()}"} if token else {}

    def _leave(self, index: int) -> None:
        """Moves on from a node that has failed, unless another thread has done so."""
        if self._current == index:
            self._current = (index + 1) % len(self._nodes)


@contextmanager
def _background(task: Callable[[Event, Event], None], longest_wait: float = math.inf) -> Iterator[None]:
    """Runs `task(ready, stop)` in a thread. The block waits for `ready`, and its end sets `stop`."""
    ready, stop = Event(), Event()
    errors: list[BaseException] = []

    def run() -> None:
        try:
            task(ready, stop)
        except BaseException as error:
            errors.append(error)
            if ready.is_set():
                raise
            ready.set()

    thread = Thread(target=run, name="conclave", daemon=True)
    thread.start()
    try:
        deadline = time.monotonic() + longest_wait
        while not ready.wait(_PAUSE):  # On Windows, Ctrl-C does not end a long wait.
            if time.monotonic() > deadline:
                ready.set()
        if errors:
            raise errors[0]
        yield
    finally:
        stop.set()
        thread.join(2 * _PATIENCE)


def _now() -> float:
    """Returns a time that also advances while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def _parse_address(text: str, scheme: str) -> SplitResult:
    """Parses `host:port`, `host`, `:port` or a URL."""
    host = "localhost" if text.startswith(":") else ""
    url = urlsplit((text if "://" in text else f"{scheme}://{host}{text}").rstrip("/"))
    if url.scheme not in ("http", "https") or not url.hostname or url.hostname.isdigit() or url.query or url.username:
        raise ValueError(f"address `{text}` is not host:port or a URL")
    return url._replace(netloc=f"{url.netloc}:11000") if url.port is None and "://" not in text else url


def _target(route: str, **query: object) -> str:
    given = {name: value for name, value in query.items() if value is not None}
    return f"/api/{route}?{urlencode(given, quote_via=quote)}".removesuffix("?")


def _record(fields: _Json) -> Record:
    value = fields["value"] if "value" in fields else b64decode(fields["value_base64"])
    return Record(fields["key"], value, fields["mod_revision"], fields["content_type"])
