"""Sends a request to one node after the other, until one serves it."""

import json
import logging
import math
import ssl
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from http.client import HTTPException, HTTPResponse
from itertools import count
from typing import TypeVar
from urllib.parse import quote, urlencode
from uuid import uuid4

from ._connections import Connection, Node, parse_address
from ._credentials import Login, Trust
from ._errors import (
    ConclaveError,
    Json,
    OutcomeUnknown,
    Refused,
    Unavailable,
    error_of_response,
    is_decided,
)
from ._jobs import RETRY_PAUSE, Job
from ._race import first_to_answer

PATIENCE = 2.5  # The next node is tried after this time. A node ends every read within 2.1 s.
_MAX_SILENCE = 8  # A healthy stream sends `progress` every 5 s.
_ANSWER_AGE = 10  # A node that has not answered for this long may have become silent.
_BLOCK_BYTES = 256 << 10
_NETWORK_ERRORS = (OSError, HTTPException, json.JSONDecodeError, UnicodeDecodeError)
_Result = TypeVar("_Result")
_log = logging.getLogger("conclave_client")


@dataclass(frozen=True)
class Request:
    """A request with an id is applied at most once. Any other request must be safe to repeat."""

    method: str
    target: str
    body: bytes | None = None
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)  # They may have the token.
    id: str | None = None


_Attempt = Callable[[Node, Connection, Request, Job], _Result]


def target(route: str, **query: object) -> str:
    given = {name: value for name, value in query.items() if value is not None}
    return f"/api/{route}?{urlencode(given, quote_via=quote)}".removesuffix("?")


def post_json(path: str, body: Json, request_id: str | None) -> Request:
    return Request("POST", path, json.dumps(body).encode(), {"Content-Type": "application/json"}, request_id)


def new_request_id() -> str:
    return uuid4().hex


class Transport:
    """The nodes of a client. `timeout` is the default time for one request with all its attempts."""

    def __init__(self, addresses: Sequence[str], login: Login, trust: Trust, timeout: float) -> None:
        scheme = "https" if login.needs_tls else "http"
        self._nodes = [Node(parse_address(it, scheme), trust) for it in addresses]
        self._current = 0
        self._login = login
        self.timeout = timeout

    def send(self, request: Request, timeout: float | None = None, job: Job | None = None) -> Json:
        """Returns the response's JSON. A `job` can stop the request, and learns of each failed attempt."""
        return self._fail_over(request, self._exchange, timeout or self.timeout, job)

    def lines(
        self, path: str, parse: Callable[[Json], _Result], timeout: float | None, job: Job | None
    ) -> tuple[int, list[_Result]] | None:
        """Returns the revision and the lines of an NDJSON listing, or None if it has broken off."""
        request = Request("GET", path, headers={"Accept": "application/x-ndjson"})
        node, connection, response = self._fail_over(request, self._open, timeout or self.timeout, job)
        try:
            with closing(response), (job or Job("")).waiting_on(connection.socket):
                listing = int(response.headers.get("Conclave-Revision", "")), list(map(parse, _parse_lines(response)))
        except BaseException as error:
            connection.close()
            if not isinstance(error, (*_NETWORK_ERRORS, ValueError)):
                raise
            _log.info("%s: %s", node.url, error)
            self._leave(node)
            return None
        node.keep(connection)
        return listing

    def events(self, path: str, job: Job) -> Generator[tuple[str, str | None, Json], None, None]:
        """Yields the name, the id and the data of each event. When the stream ends, raises Unavailable."""
        node, connection, response = self._fail_over(Request("GET", path), self._open, self.timeout, job)
        _log.info("following %s", node.url)
        reason: object = "the stream has ended"
        try:
            with closing(connection), closing(response), job.waiting_on(connection.socket):
                connection.socket.settimeout(_MAX_SILENCE)
                yield from _parse_events(response)
        except _NETWORK_ERRORS as error:
            reason = error
        _log.info("%s: %s", node.url, reason)
        self._leave(node)
        raise Unavailable(f"{node.url}: {reason}")

    def _fail_over(self, request: Request, attempt: _Attempt[_Result], timeout: float, job: Job | None) -> _Result:
        deadline, patience = time.monotonic() + timeout, min(PATIENCE, timeout / 2)
        failure: ConclaveError = Unavailable("no node was tried")
        may_be_applied, slowest = False, 0.0
        login: Mapping[str, str] = {}
        tried: set[Node] = set()
        # A write is stopped only between its attempts, because its response names what must be released.
        interrupter = job if job and not request.id else Job("")
        for attempts in count(1):
            node, began, is_sent = self._nodes[self._current], time.monotonic(), False
            try:
                is_repetition = may_be_applied and request.id is not None
                login = self._login.headers_for_repetition(login) if is_repetition else self._login.headers()
                node = self._choose(node, tried, login, min(patience, deadline - began), job or interrupter)
                connection = node.connect(max(min(patience, deadline - time.monotonic()), 0.01), interrupter)
                is_sent = True
                return attempt(node, connection, replace(request, headers={**login, **request.headers}), interrupter)
            except Refused as error:
                if not may_be_applied or is_decided(error):
                    raise
                failure = error
                break
            except Unavailable as error:
                _log.info("%s", error)
                may_be_applied |= error.problem.get("applied") != "no"
                failure, slowest = error, max(slowest, time.monotonic() - began)
            except _NETWORK_ERRORS as error:
                _log.info("%s: %s", node.url, error)
                may_be_applied |= is_sent
                if not failure.code:  # A node's response explains more than a failed connection.
                    failure = Unavailable(self._with_advice(f"{node.url}: {error}"))
            tried.add(node)
            self._leave(node)
            pause = 0.0
            if attempts % len(self._nodes) == 0:
                patience = min(2 * patience, _MAX_SILENCE)  # The disks may be slow.
                pause = max(min(RETRY_PAUSE, deadline - time.monotonic()), 0)
            if job:
                job.note_failure(failure, began)
            (job or interrupter).pause(pause)
            # A write that the deadline cuts off would turn a certain failure into an unknown outcome.
            needed = timeout / 8 + 1.5 * slowest if request.id else 0
            if time.monotonic() + needed >= deadline:
                break
        if may_be_applied and request.id:
            unknown = OutcomeUnknown(f"the outcome of request {request.id} is unknown: {failure}")
            unknown.request_id = request.id
            raise unknown
        raise failure

    def _choose(self, node: Node, tried: set[Node], login: Mapping[str, str], seconds: float, job: Job) -> Node:
        """Returns `node` if it has answered lately, and else the first node that answers a request for its status."""
        if time.monotonic() - node.answered_at < _ANSWER_AGE or node in tried:
            return node
        # A node that has failed this request would win against a more distant one that can serve it.
        position = self._nodes.index(node)
        rivals = [it for it in self._nodes[position:] + self._nodes[:position] if it not in tried]
        if len(rivals) == 1:
            return node
        try:
            node = first_to_answer(rivals, partial(self._ask_status, login, seconds), seconds, job)
        except _NETWORK_ERRORS:
            tried.update(rivals)
            raise
        self._current = self._nodes.index(node)
        return node

    def _ask_status(self, login: Mapping[str, str], timeout: float, node: Node, job: Job) -> None:
        """Any response will do. Its connection is kept for the request that follows."""
        self._read(node, node.connect(timeout, job), Request("GET", target("status"), headers=login), job)

    def _exchange(self, node: Node, connection: Connection, request: Request, job: Job) -> Json:
        status, body = self._read(node, connection, request, job)
        if status not in (200, 201):
            raise self._error_of(node, status, body)
        answer: Json = json.loads(body)
        return answer

    def _read(self, node: Node, connection: Connection, request: Request, job: Job) -> tuple[int, bytes]:
        try:
            with job.waiting_on(connection.socket), self._respond(node, connection, request) as response:
                body = response.read()
        except BaseException:
            connection.close()
            raise
        node.keep(connection)
        return response.status, body

    def _open(
        self, node: Node, connection: Connection, request: Request, job: Job
    ) -> tuple[Node, Connection, HTTPResponse]:
        try:
            with job.waiting_on(connection.socket):
                response = self._respond(node, connection, request)
                if response.status != 200:
                    raise self._error_of(node, response.status, response.read())
        except BaseException:
            connection.close()
            raise
        return node, connection, response

    def _respond(self, node: Node, connection: Connection, request: Request) -> HTTPResponse:
        headers = dict(request.headers)
        if request.id:
            headers["Idempotency-Key"] = request.id
        # A node can refuse a large body and close the connection before all of it is sent.
        with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            connection.http.request(request.method, node.base_path + request.target, request.body, headers)
        response = connection.http.getresponse()
        node.answered_at = time.monotonic()
        return response

    def _error_of(self, node: Node, status: int, body: bytes) -> ConclaveError:
        try:
            problem = json.loads(body)
            message = f"{node.url}: {problem['status']} {problem['code']}: {problem['detail']}"
        except (ValueError, LookupError, TypeError):
            # After a server error, a proxy may have passed the request on.
            applied = "unknown" if status >= 500 else "no"
            return Unavailable(f"{node.url} returned {status} and may not be a Conclave node", {"applied": applied})
        return error_of_response(status, self._with_advice(message) if status in (401, 403) else message, problem)

    def _with_advice(self, message: str) -> str:
        advice = self._login.advice()
        return f"{message}; {advice}" if advice else message

    def _leave(self, node: Node) -> None:
        """Moves on from a node that has failed, unless another thread has done so."""
        node.close_idle()  # Behind a load balancer, they may lead to the same failed node.
        node.answered_at = -math.inf
        current = self._current
        if self._nodes[current] is node:
            self._current = (current + 1) % len(self._nodes)


def _parse_lines(response: HTTPResponse) -> Iterator[Json]:
    rest, lines = b"", 0
    while block := response.read(_BLOCK_BYTES):
        whole, _, rest = (rest + block).rpartition(b"\n")
        # One call for a block is much faster than one for each line.
        objects = json.loads(b"[%b]" % whole.replace(b"\n", b","))
        lines += len(objects)
        yield from objects
    # Behind a proxy that uses HTTP/1.0, only the count shows a break.
    if rest or response.length or lines != int(response.headers.get("Conclave-Count", "")):
        raise HTTPException("the listing has broken off")


def _parse_events(response: HTTPResponse) -> Iterator[tuple[str, str | None, Json]]:
    fields: dict[str, str] = {}
    for line in response:
        name, _, text = line.decode().removesuffix("\n").partition(": ")
        fields[name] = text
        if line == b"\n":
            if "data" in fields:
                yield fields["event"], fields.get("id"), json.loads(fields["data"])
            fields = {}
