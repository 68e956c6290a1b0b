"""Makes generated requests finite, and lets enough of them succeed."""

import random
from typing import Any

import requests
import schemathesis

RANDOM = random.Random(1)


def simplify(case: schemathesis.Case) -> None:
    """Uses a few known names and one optional parameter: many random parameters nearly always contradict."""
    query = dict(case.query or {})
    kept = ["key", "name", *RANDOM.sample(sorted(query), min(1, len(query)))]
    case.query = {name: value for name, value in query.items() if name in kept}
    if case.headers:
        case.headers.clear()
    for parameters in (case.query, case.path_parameters or {}):
        for name in sorted({"key", "name"} & set(parameters)):
            parameters[name] = RANDOM.choice(["a", "b", "node0"])


def keep_first_events(response: requests.Response, **_: Any) -> None:
    """Ends an event stream, which would otherwise stay open."""
    if response.headers.get("content-type", "").startswith("text/event-stream"):
        first = next(response.iter_content(chunk_size=None), b"")
        response._content = first[: first.rfind(b"\n\n") + 2]
        response.close()


def relabel_stored_json(response: requests.Response, **_: Any) -> None:
    """A stored value may be any JSON, which the schemas leave out. Only such values are sent with `nosniff`."""
    headers = response.raw.headers
    if headers.get("content-type") == "application/json" and "x-content-type-options" in headers:
        headers["content-type"] = "application/octet-stream"


@schemathesis.hook
def before_call(context: schemathesis.HookContext, case: schemathesis.Case, kwargs: dict[str, Any]) -> None:
    kwargs["hooks"] = {"response": [keep_first_events, relabel_stored_json]}
    kwargs["allow_redirects"] = False
    if RANDOM.random() < 0.5:
        simplify(case)
    # A request may wait for a lock for an hour.
    if isinstance(case.body, dict) and isinstance(case.body.get("wait_ms"), int):
        case.body["wait_ms"] = min(case.body["wait_ms"], 100)
