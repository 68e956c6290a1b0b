"""Times requests for config maps. Arguments: HOST:PORT, the number of objects, and phases."""

import http.client
import json
import os
import ssl
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

MAPS = "/api/v1/namespaces/test/configmaps"
CLIENTS = 16
GETS = 10_000
PAGE = 500
ADDRESS, OBJECTS = sys.argv[1], int(sys.argv[2])
HEADERS = {
    "Authorization": f"Bearer {os.environ['TOKEN']}",
    "Content-Type": "application/json",
}
Connection = http.client.HTTPSConnection


def connect() -> Connection:
    return Connection(ADDRESS, context=ssl.create_default_context(cafile="cert"))


def call(connection: Connection, path: str, body: str | None = None) -> dict[str, Any]:
    connection.request("POST" if body else "GET", MAPS + path, body, HEADERS)
    response = connection.getresponse()
    answer = json.load(response)
    if response.status >= 300:
        raise RuntimeError(answer)
    return answer


def report(what: str, seconds: list[float], took: float) -> None:
    cuts = statistics.quantiles(seconds, n=100)
    print(
        f"measured: {len(seconds)} {what} in {took:.1f} s, "
        f"p50 {cuts[49] * 1e3:.1f} ms, p99 {cuts[98] * 1e3:.1f} ms"
    )


def in_parallel(what: str, count: int, one: Callable[[Connection, int], object]) -> None:
    def client(first: int) -> list[float]:
        connection, seconds = connect(), []
        for number in range(first, count, CLIENTS):
            began = time.monotonic()
            one(connection, number)
            seconds.append(time.monotonic() - began)
        return seconds

    began = time.monotonic()
    with ThreadPoolExecutor(CLIENTS) as pool:
        seconds = [it for part in pool.map(client, range(CLIENTS)) for it in part]
    report(what, seconds, time.monotonic() - began)


def create(connection: Connection, number: int) -> object:
    body = {"metadata": {"name": f"m{number}"}, "data": {"v": os.urandom(512).hex()}}
    return call(connection, "", json.dumps(body))


def get(connection: Connection, number: int) -> object:
    return call(connection, f"/m{number * OBJECTS // GETS}")


def list_pages() -> None:
    connection, seconds, names, cursor = connect(), [], set(), ""
    while cursor is not None:
        began = time.monotonic()
        page = call(connection, f"?limit={PAGE}&continue={cursor}")
        seconds.append(time.monotonic() - began)
        names.update(item["metadata"]["name"] for item in page["items"])
        cursor = page["metadata"].get("continue")
    if len(names) != OBJECTS:
        raise RuntimeError(f"the list has {len(names)} objects")
    report("pages", seconds, sum(seconds))


PHASES: dict[str, Callable[[], None]] = {
    "create": lambda: in_parallel("creates", OBJECTS, create),
    "get": lambda: in_parallel("gets", GETS, get),
    "list": list_pages,
}

if __name__ == "__main__":
    for phase in sys.argv[3:]:
        PHASES[phase]()
