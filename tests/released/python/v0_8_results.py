"""Calls every public function of the Python client, on the keys and locks below `checks/`."""

import json
import os
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Event, Thread
from typing import TypeVar

from conclave_client import (
    Conclave,
    ConditionFailed,
    LockLost,
    OutcomeUnknown,
    Record,
    Refused,
    Unavailable,
)

Error = TypeVar("Error", bound=Exception)
cluster = Conclave()


def raised(kind: type[Error], call: Callable[[], object]) -> Error:
    try:
        result = call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}, got {result!r}")


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "not within 30 s"
        time.sleep(0.05)


def check_keys() -> None:
    key = "checks/ä +&/../?"
    assert cluster.get(key) is None
    first = cluster.put(key, "value=ü", if_revision=0)
    assert cluster.get(key) == cluster.get(key, level="consistent") == Record(key, "value=ü", first, "text/plain")
    wait_until(lambda: cluster.get(key, level="stale"))
    raised(ConditionFailed, lambda: cluster.put(key, "x", if_revision=0))
    raised(ConditionFailed, lambda: cluster.put(key, "x", if_value="other"))
    second = cluster.put(key, b"\xff\0", if_value="value=ü", content_type="image/png", ttl=600)
    assert cluster.get(key) == Record(key, b"\xff\0", second, "image/png")
    raised(ConditionFailed, lambda: cluster.delete(key, if_revision=first))
    assert cluster.delete(key, if_revision=second)
    assert not cluster.delete(key)

    once = cluster.put(key, "", request_id="checks-once")
    assert cluster.put(key, "", request_id="checks-once") == once
    assert raised(Refused, lambda: cluster.put(key, "x", request_id="checks-once")).code == "idempotency_key_reused"


def check_transactions_and_pages() -> None:
    keys = [f"checks/many/{number:04}" for number in range(1100)]
    for start in range(0, len(keys), 100):
        cluster.transaction(then=[{"op": "put", "key": key, "value": "x"} for key in keys[start : start + 100]])
    assert [record.key for record in cluster.list("checks/many/")] == keys

    updates = cluster.follow("checks/many/")
    assert list(next(updates)[1]) == keys
    absent = [{"key": keys[0], "exists": False}]
    clear = [{"op": "delete_prefix", "prefix": "checks/many/"}]
    raised(ConditionFailed, lambda: cluster.transaction(conditions=absent, then=clear))
    result = cluster.transaction(conditions=absent, then=[{"op": "get", "key": keys[0]}], otherwise=clear)
    assert not result["succeeded"]
    assert next(updates) == (result["revision"], {})


def check_lead() -> None:
    has_led = Event()

    def wait_for_lock() -> None:
        with cluster.lead("checks/lock"):
            has_led.set()

    with cluster.lead("checks/lock") as leader:
        Thread(target=wait_for_lock, daemon=True).start()
        assert leader.is_leading()
        cluster.put("checks/fenced", "new", fence=leader)
        assert not has_led.wait(0.5)
    assert not leader.is_leading()
    assert has_led.wait(30)
    raised(LockLost, lambda: cluster.put("checks/fenced", "old", fence=leader))
    raised(LockLost, lambda: cluster.delete("checks/fenced", fence=leader))
    raised(LockLost, lambda: cluster.transaction(then=[{"op": "delete", "key": "checks/fenced"}], fence=leader))
    assert raised(Refused, cluster.lead("checks/lock", ttl=0.1).__enter__).code == "invalid_argument"


def check_register() -> None:
    with cluster.register("checks/service", "here", ttl=3):
        assert cluster.delete("checks/service")
        wait_until(lambda: cluster.get("checks/service"))
    wait_until(lambda: cluster.get("checks/service") is None)
    assert raised(Refused, cluster.register("checks/service", "", ttl=0.1).__enter__).code == "invalid_argument"


@contextmanager
def fake_node(*responses: tuple[int, str, str] | None) -> Iterator[tuple[Conclave, list[str]]]:
    """Sends each status, code and `applied` in turn, and repeats the last. None closes the connection."""
    request_ids: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_DELETE(self) -> None:
            response = responses[min(len(request_ids), len(responses) - 1)]
            request_ids.append(self.headers["Idempotency-Key"])
            if response:
                status, code, applied = response
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(json.dumps({"status": status, "code": code, "detail": "", "applied": applied}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield Conclave(f"http://127.0.0.1:{server.server_port}", token="fake", timeout=2), request_ids
        server.shutdown()


def check_outcomes() -> None:
    with fake_node(None, (503, "no_leader", "no")) as (client, request_ids):
        unknown = raised(OutcomeUnknown, lambda: client.delete("key"))
        assert len(request_ids) > 1 and set(request_ids) == {unknown.request_id}
    with fake_node((504, "outcome_unknown", "unknown"), (401, "unauthenticated", "no")) as (client, _):
        raised(OutcomeUnknown, lambda: client.delete("key"))
    with fake_node(None, (412, "precondition_failed", "no")) as (client, _):
        raised(ConditionFailed, lambda: client.delete("key"))
    with fake_node((503, "no_leader", "no")) as (client, _):
        assert raised(Unavailable, lambda: client.delete("key")).code == "no_leader"


def check_addresses() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = f"127.0.0.1:{unused.getsockname()[1]}"
        raised(Unavailable, lambda: Conclave(dead, timeout=0.3).put("checks/key", "x"))
        Conclave([dead, *os.environ["CONCLAVE_ADDR"].split(",")]).put("checks/key", "x")
    raised(ValueError, lambda: Conclave("11000"))


checks = [check_keys, check_transactions_and_pages, check_lead, check_register, check_outcomes, check_addresses]
with ThreadPoolExecutor(len(checks)) as pool:
    for running in [pool.submit(check) for check in checks]:
        running.result()
