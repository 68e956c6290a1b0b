"""Writes, and the locks that fence them.

A request carries one guard, that of the innermost lock. Further locks become conditions of a
transaction, so that all are checked at the revision of the write.
"""

import os
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote, unquote

from ._election import Leader
from ._errors import ConditionFailed, Json, LockLost, Refused
from ._jobs import Job
from ._records import Value, to_bytes
from ._transport import Request, Transport, new_request_id, post_json, target


@dataclass(frozen=True)
class Condition:
    """What a write expects of its key. Revision 0 means that the key is absent."""

    revision: int | None = None
    value: str | None = None

    def for_transaction(self, key: str) -> list[Json]:
        given = {"revision": self.revision, "value": self.value}
        return [{"key": key, name: value} for name, value in given.items() if value is not None]


@dataclass(frozen=True)
class Writer:
    """Sends one write. `locks` fence it, and the last is the innermost."""

    transport: Transport
    locks: Sequence[Leader]
    request_id: str | None = None
    job: Job | None = None

    def put(
        self,
        key: str,
        value: Value,
        condition: Condition,
        *,
        content_type: str | None = None,
        ttl_ms: int | None = None,
        lease: str | None = None,
    ) -> int:
        content_type = content_type or ("text/plain" if isinstance(value, str) else "application/octet-stream")
        if len(self.locks) > 1:
            options = {"content_type": content_type, "ttl_ms": ttl_ms, "lease": lease}
            put = {"op": "put", "key": key, "value_base64": b64encode(to_bytes(value)).decode()}
            put_with_options = put | {name: it for name, it in options.items() if it is not None}
            return int(self.transaction(condition.for_transaction(key), [put_with_options])["revision"])
        ttl = None if ttl_ms is None else f"{ttl_ms}ms"
        path = target("keys", key=key, ttl=ttl, lease=lease, cas=condition.revision, prevValue=condition.value)
        return int(self._send(Request("PUT", path, to_bytes(value), {"Content-Type": content_type}))["revision"])

    def delete(self, key: str, condition: Condition) -> bool:
        if len(self.locks) > 1:
            expected = condition.for_transaction(key)
            try:
                self.transaction([*expected, {"key": key, "exists": True}], [{"op": "delete", "key": key}])
            except ConditionFailed:
                if expected:
                    raise
                return False
            return True
        try:
            self._send(Request("DELETE", target("keys", key=key, cas=condition.revision, prevValue=condition.value)))
        except Refused as error:
            if error.code != "key_not_found":
                raise
            return False
        return True

    def increment(self, key: str, by: int, ttl_ms: int | None) -> int:
        # A transaction has no such operation, so the outer locks cannot be its conditions.
        self._check_outer_locks()
        ttl = None if ttl_ms is None else f"{ttl_ms}ms"
        return int(self._send(Request("POST", target("keys", key=key, add=by, ttl=ttl)))["value"])

    def transaction(
        self, conditions: Sequence[Json], then: Sequence[Json], otherwise: Sequence[Json] | None = None
    ) -> Json:
        body: dict[str, Any] = {"if": [*conditions], "then": [*then]}
        if otherwise is not None:
            body["else"] = [*otherwise]
        if any(operation.get("op") != "get" for operation in otherwise or ()):
            # As a condition, a lost lock would cause the writes of `else`.
            self._check_outer_locks()
            return self._send(post_json(target("txn"), body, None))
        body["if"] += [{"lock": it.lock, "token": it.token} for it in self.locks[:-1]]
        # A lost lock never comes back. If all are still held, another condition has failed.
        try:
            result = self._send(post_json(target("txn"), body, None))
        except ConditionFailed:
            self._check_outer_locks()
            raise
        if not result["succeeded"]:
            self._check_outer_locks()
        return result

    def _check_outer_locks(self) -> None:
        for lock in self.locks[:-1]:
            self._send_guarded(post_json(target("txn", dry_run="true"), {}, None), lock)

    def _send(self, request: Request) -> Json:
        request = replace(request, id=self.request_id or new_request_id())
        if self.locks:
            return self._send_guarded(request, self.locks[-1])
        return self.transport.send(request, job=self.job)

    def _send_guarded(self, request: Request, lock: Leader) -> Json:
        headers = {**request.headers, "Conclave-Lock": f"{quote(lock.lock, safe='')};token={lock.token}"}
        try:
            return self.transport.send(replace(request, headers=headers), job=self.job)
        except LockLost:
            lock._grant.lose()
            raise


def surrounding_locks() -> list[Leader]:
    """Returns the locks of the `conclave lock` commands around this process, the outermost first."""
    if not (innermost := os.getenv("CONCLAVE_LOCK_GUARD")):
        return []
    locks = []
    for guard in [*os.getenv("CONCLAVE_OUTER_LOCK_GUARDS", "").split(), innermost]:
        name, _, token = guard.strip().rpartition(";token=")
        if not name or not token.isdecimal():
            raise ValueError(f"the guard `{guard}` of a surrounding lock is not NAME;token=NUMBER")
        locks.append(Leader(unquote(name), int(token)))
    return locks
