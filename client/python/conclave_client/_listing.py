"""Reads one key, or all keys of a prefix."""

from ._errors import Json, Refused, Unavailable
from ._jobs import Job
from ._records import Level, Record, parse_record
from ._transport import Request, Transport, target

_PAGE_KEYS = 1000
_MAX_STARTS = 3


def read_key(transport: Transport, key: str, level: Level, job: Job | None = None) -> Json | None:
    try:
        return transport.send(Request("GET", target("keys", key=key, format="json", level=level)), job=job)
    except Refused as error:
        if error.code == "key_not_found":
            return None
        raise


def list_prefix(
    transport: Transport, prefix: str, level: Level, timeout: float | None = None, job: Job | None = None
) -> tuple[int, list[Record]]:
    """Returns a revision, and all keys of the prefix as of that revision."""
    streamed = transport.lines(target("keys", prefix=prefix, level=level), parse_record, timeout, job)
    return streamed or _read_pages(transport, prefix, level, timeout, job)


def _read_pages(
    transport: Transport, prefix: str, level: Level, timeout: float | None, job: Job | None
) -> tuple[int, list[Record]]:
    """Takes a round trip for each page, but goes on after a failure."""

    def read_page(cursor: str | None, revision: int | None) -> Json:
        path = target("keys", prefix=prefix, level=level, limit=_PAGE_KEYS, cursor=cursor, revision=revision)
        return transport.send(Request("GET", path), timeout, job)

    for _ in range(_MAX_STARTS):
        page, pinned = read_page(None, None), None
        records = [parse_record(it) for it in page["keys"]]
        while page["next"]:
            try:
                page = read_page(page["next"], pinned)
            except Refused as error:
                if error.code not in ("cursor_expired", "revision_gone"):
                    raise
                if pinned is not None:
                    break
                # Another node can continue from its history. That costs more, so it is the exception.
                pinned = page["revision"]
            else:
                records += [parse_record(it) for it in page["keys"]]
        else:
            return page["revision"], records
    raise Unavailable(f"the listing of {prefix} was interrupted three times")
