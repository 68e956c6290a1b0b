"""Writes, lists and watches config maps through API servers, and judges the answers.

Arguments are NAME=URL. Each success prints a line for kubernetes-faults.sh. SIGTERM ends the load
and starts the last checks. Each object has one writer, and passes through the stages in order.
"""

import http.client
import itertools
import json
import os
import signal
import ssl
import sys
import threading
import time
import traceback
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NoReturn

Json = dict[str, Any]
ABSENT, CREATED, UPDATED, DELETED = range(4)
STAGE_OF_EVENT = {"ADDED": CREATED, "MODIFIED": UPDATED, "DELETED": DELETED}
MAPS = "/api/v1/namespaces/test/configmaps"
WRITERS = 3
TLS = ssl.create_default_context(cafile="cert")
OUTAGE = (OSError, http.client.HTTPException)


@dataclass
class Write:
    """An acknowledged write, whose revision is above `after` and at most `until`."""

    name: str
    stage: int
    after: int
    until: float


@dataclass
class Watch:
    """The events that follow one list, until a 410 or the end of the test."""

    start: int
    revision: int
    stages: dict[str, int]
    events: set[tuple[str, int]] = field(default_factory=set)


writes: list[Write] = []
attempted: dict[str, int] = {}
watches: dict[str, list[Watch]] = {}
counts: Counter[str] = Counter()
numbers = itertools.count()
stopping = threading.Event()


def fail(message: str) -> NoReturn:
    print(message, file=sys.stderr, flush=True)
    os._exit(1)


def succeeded(server: str, kind: str) -> None:
    counts[kind] += 1
    os.write(1, f"{server} {kind}\n".encode())


def send(
    url: str, method: str = "GET", body: Json | None = None, timeout: int = 6
) -> http.client.HTTPResponse:
    headers = {
        "Authorization": f"Bearer {os.environ['TOKEN']}",
        "Content-Type": "application/json",
    }
    data = json.dumps(body).encode() if body else None
    request = urllib.request.Request(url, data, headers, method=method)
    return urllib.request.urlopen(request, timeout=timeout, context=TLS)


def call(url: str, method: str = "GET", body: Json | None = None) -> Json | None:
    """Returns None when the outcome is unknown."""
    try:
        with send(url, method, body) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        # Nobody else writes these objects, so 404 and 409 mean that a write was lost or doubled.
        if error.code < 500 and error.code != 429:
            fail(f"{method} {url}: {error.code} {error.read()!r}")
    except OUTAGE:
        pass
    counts["failed request"] += 1
    return None


def revision_of(item: Json) -> int:
    return int(item["metadata"]["resourceVersion"])


def stages_of(listing: Json) -> dict[str, int]:
    return {it["metadata"]["name"]: int(it["data"]["stage"]) for it in listing["items"]}


def write_objects(server: str, url: str) -> None:
    # The answer to a delete has no revision. That of the next write bounds it.
    deletes: list[Write] = []
    for number in numbers:
        name = f"{server}-{number}"
        metadata = {"name": name}
        revision = 0
        steps = [(CREATED, "POST", url), (UPDATED, "PUT", f"{url}/{name}")]
        if number % 2:
            steps.append((DELETED, "DELETE", f"{url}/{name}"))
        for stage, method, target in steps:
            if stopping.wait(0.1):
                return
            attempted[name] = stage
            body = {"metadata": metadata, "data": {"stage": str(stage)}}
            answer = call(target, method, None if stage == DELETED else body)
            if answer is None:
                break
            if stage == DELETED:
                deletes.append(Write(name, stage, revision, float("inf")))
                writes.append(deletes[-1])
            else:
                revision = revision_of(answer)
                metadata["resourceVersion"] = str(revision)
                writes.append(Write(name, stage, revision - 1, revision))
                while deletes:
                    deletes.pop().until = revision
            succeeded(server, "write")


def checked_list(server: str, url: str) -> Json | None:
    """Returns a consistent list, which must show every write acknowledged before the request."""
    earlier = list(writes)
    listing = call(url)
    if listing is None:
        return None
    stages, revision = stages_of(listing), revision_of(listing)
    for write in earlier:
        missing = DELETED if attempted[write.name] == DELETED else ABSENT
        stage = stages.get(write.name, missing)
        if stage < write.stage or revision <= write.after:
            fail(f"{server}: the list at {revision} has stage {stage} after {write}")
    return listing


def list_objects(server: str, url: str) -> None:
    while not stopping.wait(0.25):
        if checked_list(server, url):
            succeeded(server, "list")


def apply_event(server: str, watch: Watch, event: Json) -> None:
    revision = revision_of(event["object"])
    if event["type"] == "BOOKMARK":
        watch.revision = max(watch.revision, revision)
        return
    name, stage = event["object"]["metadata"]["name"], STAGE_OF_EVENT[event["type"]]
    before = watch.stages.pop(name, ABSENT)
    if revision <= watch.revision or stage != before + 1:
        fail(f"{server}: {event} follows stage {before} and revision {watch.revision}")
    if stage != DELETED:
        watch.stages[name] = stage
    watch.events.add((name, stage))
    watch.revision = revision
    succeeded(server, "event")


def follow(server: str, url: str, watch: Watch) -> bool:
    """Reads one connection of a watch. Returns false after 410, and true if it can resume."""
    query = f"?watch=1&allowWatchBookmarks=true&resourceVersion={watch.revision}"
    try:
        with send(url + query, timeout=600) as response:
            for line in response:
                event = json.loads(line)
                if event["type"] == "ERROR":
                    return event["object"]["code"] != 410
                apply_event(server, watch, event)
    except urllib.error.HTTPError as error:
        return error.code != 410
    except OUTAGE:
        pass
    return True


def watch_objects(server: str, url: str) -> None:
    while True:
        if listing := checked_list(server, url):
            start = revision_of(listing)
            watch = Watch(start, start, stages_of(listing))
            watches[server].append(watch)
            while follow(server, url, watch):
                time.sleep(0.25)
            counts["410"] += 1
        time.sleep(0.25)


def check_end(server: str, url: str) -> None:
    deadline = time.monotonic() + 60
    while True:
        listing = checked_list(server, url)
        if listing and stages_of(listing) == watches[server][-1].stages:
            break
        if time.monotonic() > deadline:
            fail(f"{server}: the watch does not reach the state of the last list")
        time.sleep(0.5)
    for watch, write in itertools.product(watches[server], writes):
        is_covered = watch.start <= write.after and write.until <= watch.revision
        if is_covered and (write.name, write.stage) not in watch.events:
            fail(f"{server}: the watch from {watch.start} has missed {write}")


def start(task: Callable[[str, str], None], server: str, url: str) -> threading.Thread:
    thread = threading.Thread(target=task, args=(server, url), daemon=True)
    thread.start()
    return thread


def main() -> None:
    pairs = (argument.split("=") for argument in sys.argv[1:])
    servers = {name: url + MAPS for name, url in pairs}
    threading.excepthook = lambda _: fail(traceback.format_exc())
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    threads = []
    for server, url in servers.items():
        watches[server] = []
        start(watch_objects, server, url)
        tasks = [list_objects] + [write_objects] * WRITERS
        threads += [start(task, server, url) for task in tasks]
    for thread in threads:
        thread.join()
    for server, url in servers.items():
        check_end(server, url)
    print(f"ok: nothing lost, stale or missed in {dict(counts)}", file=sys.stderr)


if __name__ == "__main__":
    main()
