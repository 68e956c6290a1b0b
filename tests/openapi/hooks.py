"""Keeps generated requests finite: event streams never end, and a request may wait for a lock for an hour."""

from typing import Any

import requests
import schemathesis


def keep_first_events(response: requests.Response, **_: Any) -> None:
    if response.headers.get("content-type", "").startswith("text/event-stream"):
        first = next(response.iter_content(chunk_size=None), b"")
        response._content = first[: first.rfind(b"\n\n") + 2]
        response.close()


@schemathesis.hook
def before_call(context: schemathesis.HookContext, case: schemathesis.Case, kwargs: dict[str, Any]) -> None:
    kwargs["hooks"] = {"response": keep_first_events}
    kwargs["allow_redirects"] = False
    if isinstance(case.body, dict) and isinstance(case.body.get("wait_ms"), int):
        case.body["wait_ms"] = min(case.body["wait_ms"], 100)
