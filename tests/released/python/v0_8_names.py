"""The public names of version 0.8.0 of the Python client, their parameters, and the forms of their results."""

import dataclasses
import inspect
import logging
import os
import pickle
import typing
from collections.abc import Generator
from logging.handlers import BufferingHandler

import conclave_client
from conclave_client import (
    Conclave,
    ConclaveError,
    ConditionFailed,
    Leader,
    Level,
    LockLost,
    OutcomeUnknown,
    Record,
    Refused,
    Unavailable,
    Value,
)

# A later version may add parameters by keyword, each with a default.
PARAMETERS = {
    "__init__": "addresses=None, *, token=None, token_file=None, cacert=None, timeout=10",
    "get": "key, *, level='consistent'",
    "list": "prefix, *, level='consistent'",
    "put": "key, value, *, ttl=None, content_type=None, if_revision=None, if_value=None, fence=None, request_id=None",
    "delete": "key, *, if_revision=None, if_value=None, fence=None, request_id=None",
    "transaction": "*, conditions=(), then, otherwise=None, fence=None, request_id=None",
    "follow": "prefix",
    "lead": "lock, *, ttl=10, owner=None",
    "register": "key, value, *, ttl=10",
}
CLASSES = [Conclave, ConclaveError, ConditionFailed, Leader, LockLost, OutcomeUnknown, Record, Refused, Unavailable]

for method, released in PARAMETERS.items():
    kept = []
    for parameter in list(inspect.signature(getattr(Conclave, method)).parameters.values())[1:]:
        if parameter.name in [it.partition("=")[0] for it in released.split(", ")]:
            kept.append(parameter.replace(annotation=parameter.empty))
        else:
            assert parameter.kind == parameter.KEYWORD_ONLY and parameter.default is not parameter.empty, parameter
    assert str(inspect.Signature(kept)) == f"({released})", method

assert {"Level", "Value", *(it.__name__ for it in CLASSES)} <= set(conclave_client.__all__)
assert all(it.__module__ == "conclave_client" for it in CLASSES)
assert typing.get_args(Level) == ("stale", "default", "consistent")
assert Value == str | bytes
assert all(issubclass(it, ConclaveError) for it in (Unavailable, OutcomeUnknown, Refused))
assert all(issubclass(it, Refused) for it in (ConditionFailed, LockLost))
assert not issubclass(OutcomeUnknown, (Unavailable, Refused)) and not issubclass(Unavailable, Refused)
assert (ConclaveError("text").code, ConclaveError("text").problem) == (None, {})
assert Refused("text", {"code": "forbidden"}).code == "forbidden"

record = Record("key", b"\xff", 7, "image/png")
assert dataclasses.asdict(record) == {"key": "key", "value": b"\xff", "revision": 7, "content_type": "image/png"}
assert repr(record) == "Record(key='key', value=b'\\xff', revision=7, content_type='image/png')"
assert pickle.loads(pickle.dumps(record)) in {record}

log = BufferingHandler(100)
logging.getLogger("conclave_client").addHandler(log)
logging.getLogger("conclave_client").setLevel(logging.INFO)
cluster = Conclave(["127.0.0.1:1", os.environ["CONCLAVE_ADDR"]])
revision = cluster.put("checks/names/a", b"text")
assert [it.levelname for it in log.buffer] == ["INFO"]
assert cluster.list("checks/names/") == [Record("checks/names/a", "text", revision, "application/octet-stream")]

updates = cluster.follow("checks/names/")
assert isinstance(updates, Generator) and iter(updates) is updates
first = next(updates)
assert first[1] == {"checks/names/a": "text"} and (type(first), type(first[1])) == (tuple, dict)
updates.close()
assert next(updates, None) is None

with cluster.lead("checks/names") as leader:
    assert leader.lock == "checks/names" and leader.token > revision
    # Another process can be given the leader, or only its token.
    copy = pickle.loads(pickle.dumps(leader))
    assert copy.is_leading() and not Leader(leader.lock, leader.token).is_leading()
    for fence in copy, Leader(leader.lock, leader.token):
        cluster.put("checks/names/a", "fenced", fence=fence)

with cluster.register("checks/names/a", "replaced") as nothing:
    stored = cluster.get("checks/names/a")
    assert nothing is None and stored and stored.value == "replaced"
