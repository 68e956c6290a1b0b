"""Follows a folder of configuration in Conclave: python3 follow_config.py app/"""

import json
import os
import ssl
import sys
import time
from base64 import b64decode
from collections.abc import Iterator
from http.client import HTTPException, HTTPResponse
from itertools import cycle
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

ADDRESSES = [it.strip().rstrip("/") for it in os.getenv("CONCLAVE_ADDR", "localhost:11000").split(",")]
TOKEN_FILE = os.getenv("CONCLAVE_TOKEN_FILE")
LOGIN = {"Authorization": f"Bearer {Path(TOKEN_FILE).read_text().strip()}"} if TOKEN_FILE else {}
NODES = [it if "://" in it else f"{'https' if LOGIN else 'http'}://{it}" for it in ADDRESSES]
TLS = ssl.create_default_context(cafile=os.getenv("CONCLAVE_CACERT"))
TIMEOUT = 8  # Seconds. A healthy stream sends `progress` every 5 s.

Config = dict[str, str | bytes]  # A value that is not UTF-8 is `bytes`.


def get(url: str, **query: object) -> HTTPResponse:
    request = Request(f"{url}?{urlencode(query, quote_via=quote)}", headers=LOGIN)
    response: HTTPResponse = urlopen(request, timeout=TIMEOUT, context=TLS)
    return response


def value_of(record: dict[str, str]) -> str | bytes:
    return record["value"] if "value" in record else b64decode(record["value_base64"])


def list_folder(node: str, prefix: str) -> tuple[int, Config]:
    config: Config = {}
    query = {"level": "consistent"}  # Never older than what another node has sent before.
    while True:
        page = json.load(get(f"{node}/api/keys", prefix=prefix, **query))
        config.update((record["key"], value_of(record)) for record in page["keys"])
        if not page["next"]:
            return page["revision"], config
        query["cursor"] = page["next"]


def events(node: str, prefix: str, since: int) -> Iterator[tuple[str, str | None, Any]]:
    fields: dict[str, str] = {}
    with get(f"{node}/api/events", prefix=prefix, since=since, types="put,delete,expire", require_leader="true") as stream:
        print(f"following {node}", file=sys.stderr)
        for line in stream:
            name, _, text = line.decode().removesuffix("\n").partition(": ")
            fields[name] = text
            if line == b"\n" and "data" in fields:
                yield fields["event"], fields.get("id"), json.loads(fields["data"])
                fields = {}


def follow(prefix: str) -> Iterator[tuple[int, Config]]:
    """Yields the revision and the whole folder: at the start, and after each change."""
    cluster = None  # The id of the cluster that was listed. None forces a new listing.
    for node in cycle(NODES):
        try:
            if cluster is None:
                status = json.load(get(f"{node}/api/status"))
                revision, config = list_folder(node, prefix)
                cluster = status["cluster_id"]
                yield revision, dict(config)
            draft = dict(config)  # Dropped if the stream ends inside a revision.
            for event, event_id, data in events(node, prefix, revision):
                if event == "lagged" or (event == "hello" and data["cluster_id"] != cluster):
                    cluster = None
                    break
                if event == "put":
                    draft[data["key"]] = value_of(data["record"])
                elif event in ("delete", "expire"):
                    draft.pop(data["key"], None)
                if event_id:  # Only the last change of a revision has an id.
                    revision = int(event_id)
                    if draft != config:
                        config = dict(draft)
                        yield revision, dict(config)
        except (OSError, HTTPException, ValueError) as error:
            if isinstance(error, HTTPError) and error.code == 410:
                cluster = None
            elif isinstance(error, HTTPError) and error.code < 500 and error.code not in (408, 429):
                raise RuntimeError(f"{node}: {error.code} {error.read().decode()}") from None
            print(f"{node}: {error}", file=sys.stderr)
        time.sleep(0.5)


if __name__ == "__main__":
    for number, folder in follow(sys.argv[1] if len(sys.argv) == 2 else sys.exit(__doc__)):
        print(number, json.dumps(folder, default=list), flush=True)  # Use the configuration here.
