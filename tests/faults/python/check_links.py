"""Silent nodes, slow nodes and broken listings, in the Python client and the JavaScript recipes."""

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread
from unittest.mock import patch

from checking import SOON, raised, run_checks, wait_until
from conclave_client import Conclave, Unavailable

ADDRESS = os.environ["CONCLAVE_ADDR"]
RECIPES = Path(__file__).parent / "../../../docs/examples"
RECORDS = [{"key": f"k/{it}", "value": "v", "mod_revision": 7, "content_type": "text/plain"} for it in range(3)]
LINES = b"".join(json.dumps(it).encode() + b"\n" for it in RECORDS)
LINE = len(LINES) // len(RECORDS)
HEAD = b"HTTP/1.1 200 OK\r\nConnection: close\r\nConclave-Revision: 7\r\nConclave-Count: 3\r\n"


@contextmanager
def mock_node(delay: float = 0, stream: bytes = HEAD + b"\r\n" + LINES) -> Iterator[tuple[str, list[str]]]:
    """Yields an address, and the requests that arrive there. `stream` is the response to an NDJSON listing."""
    requests, has_ended = [], Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_stream = self.headers["Accept"] == "application/x-ndjson"
            requests.append("stream" if is_stream else self.path.partition("?")[0])
            has_ended.wait(SOON if "events" in self.path else delay)
            page = json.dumps({"revision": 7, "keys": RECORDS, "next": None}).encode()
            with suppress(OSError):
                self.wfile.write(stream if is_stream else HEAD + b"\r\n" + page)

        do_PUT = do_POST = do_GET

        def handle(self) -> None:
            with suppress(ConnectionError):
                super().handle()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            has_ended.set()
            server.shutdown()


def first_line(addresses: str, recipe: str, *arguments: str) -> str:
    environment = {**os.environ, "CONCLAVE_ADDR": addresses}
    with subprocess.Popen(["node", RECIPES / recipe, *arguments], env=environment, stdout=subprocess.PIPE, text=True) as js:
        try:
            assert js.stdout
            return js.stdout.readline()
        finally:
            js.kill()


def followed(addresses: str, prefix: str) -> dict[str, str]:
    config: dict[str, str] = json.loads(first_line(addresses, "follow-config.mjs", prefix).partition(" ")[2])
    return config


def check_a_silent_node_gets_only_a_request_for_its_status() -> None:
    with mock_node(delay=SOON) as (silent, requests):
        addresses = f"{silent},{ADDRESS}"
        cluster, began = Conclave(addresses), time.monotonic()
        cluster.put("checks/a/key", "value")
        assert time.monotonic() - began < 2, "the client has waited for the silent node"
        assert [it.value for it in cluster.list("checks/a/")] == ["value"]
        wait_until(lambda: requests)
        assert requests == ["/api/status"], requests

        assert followed(addresses, "checks/a/") == {"checks/a/key": "value"}
        assert first_line(addresses, "elect-leader.mjs", "checks/a", "checks/a").startswith("leading")
        assert set(requests) == {"/api/status"}, requests


def check_a_wait_for_silent_nodes_ends() -> None:
    with mock_node(delay=SOON) as (first, _), mock_node(delay=SOON) as (second, _):
        error = raised(Unavailable, partial(Conclave([first, second], timeout=1).list, "k/"))
    assert "timed out" in str(error), error


def check_a_slow_cluster_gets_each_request_once() -> None:
    with mock_node(delay=0.4) as (first, at_first), mock_node(delay=0.4) as (second, at_second):
        cluster = Conclave([first, second])
        for _ in range(2):
            assert len(cluster.list("k/")) == len(RECORDS)
    assert sorted([at_first, at_second]) == [["/api/status"], ["/api/status", "stream", "stream"]]


def check_a_large_listing_is_one_request() -> None:
    cluster = Conclave()
    values: dict[str, str | bytes] = {f"checks/b/{it:04}": f"ü\u2028\n{it}" for it in range(2500)}
    puts = [{"op": "put", "key": key, "value": value} for key, value in values.items()]
    for first in range(0, len(puts), 500):
        cluster.transaction(then=puts[first : first + 500])
    assert followed(ADDRESS, "checks/b/") == values
    for key, value in ("checks/b/binary", b"\xff"), ("checks/b/large", b"\xff" * 600_000):
        cluster.put(key, value)
        values[key] = value
    with patch.object(HTTPConnection, "request", autospec=True, side_effect=HTTPConnection.request) as requests:
        assert [(it.key, it.value) for it in cluster.list("checks/b/")] == list(values.items())
        assert cluster.list("checks/none/") == []
    assert requests.call_count == 2


def check_a_broken_listing_is_read_again_in_pages() -> None:
    for broken in (
        HEAD + b"\r\n" + LINES[:LINE],
        HEAD + b"\r\n" + LINES[: LINE + 5],
        HEAD + b"Content-Length: %d\r\n\r\n" % len(LINES) + LINES[:LINE],
        HEAD + b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n" % (LINE, LINES[:LINE]),
        HEAD.replace(b"Conclave-Revision", b"Other") + b"\r\n" + LINES,
        HEAD.replace(b"Conclave-Count", b"Other") + b"\r\n" + LINES[:LINE],
    ):
        with mock_node(stream=broken) as (address, requests):
            assert len(Conclave(address).list("k/")) == len(RECORDS), broken
            assert len(followed(address, "k/")) == len(RECORDS), broken
        assert [it for it in requests if it in ("stream", "/api/keys")] == ["stream", "/api/keys"] * 2, requests


def check_a_client_without_https_loads_no_certificates() -> None:
    with patch.dict(os.environ, CONCLAVE_TOKEN_FILE="", CONCLAVE_CACERT=""), patch("ssl.create_default_context") as load:
        Conclave("127.0.0.1:1")
        assert not load.called
        Conclave("https://127.0.0.1:1,https://127.0.0.1:2")
        assert load.call_count == 1


run_checks(globals())
