"""The public names that version 0.9.0 of the Python client has beyond v0_8_names.py, and their results."""

import inspect
import signal
from collections.abc import Mapping
from queue import Queue
from threading import Event

import conclave_client
from conclave_client import Conclave, Follower, LockHeld, Mirror, Refused, Snapshot

SOON = 30
# A later version may add parameters by keyword, each with a default.
PARAMETERS = {
    "__init__": "addresses=None, *, token=None, token_file=None, cacert=None, timeout=10, guarded=True",
    "increment": "key, by=1, *, ttl=None, fence=None, request_id=None",
    "lead": "lock, *, ttl=10, owner=None, wait=None, limit=1",
    "mirror": "folder, *, on_change=None, wait=None",
    "register": "key, value, *, ttl=10, check=None, check_timeout=5, leave_on_signal=False",
}
CLASSES = [Follower, LockHeld, Mirror, Snapshot]

for method, released in PARAMETERS.items():
    kept = []
    for parameter in list(inspect.signature(getattr(Conclave, method)).parameters.values())[1:]:
        if parameter.name in [it.partition("=")[0] for it in released.split(", ")]:
            kept.append(parameter.replace(annotation=parameter.empty))
        else:
            assert parameter.kind == parameter.KEYWORD_ONLY and parameter.default is not parameter.empty, parameter
    assert str(inspect.Signature(kept)) == f"({released})", method

assert {it.__name__ for it in CLASSES} <= set(conclave_client.__all__)
assert all(it.__module__ == "conclave_client" for it in CLASSES)
assert issubclass(LockHeld, Refused) and issubclass(Mirror, Mapping) and issubclass(Snapshot, Mapping)
assert Refused("text", {"code": "quota_exceeded"}).is_retryable
assert not Refused("text", {"code": "forbidden"}).is_retryable

cluster = Conclave(guarded=False)
assert cluster.increment("checks/counter", ttl=600) == 1
assert [cluster.increment("checks/counter", -3, request_id="checks-sum") for _ in range(2)] == [-2, -2]

with cluster.lead("checks/pool", limit=2) as first, cluster.lead("checks/pool", limit=2, wait=0) as second:
    assert first.is_leading() and second.token > first.token
    assert cluster.increment("checks/counter", fence=second) == -1
    try:
        with cluster.lead("checks/pool", limit=2, wait=0):
            raise AssertionError("a third holder")
    except LockHeld as error:
        assert error.is_retryable

changes: Queue[Snapshot] = Queue()
is_healthy, handler = Event(), signal.getsignal(signal.SIGTERM)
with cluster.mirror("checks/services", on_change=changes.put, wait=SOON) as services:
    assert isinstance(services, Mirror) and isinstance(services.is_current, bool)
    with cluster.register("checks/services/a", "up", check=is_healthy.is_set, check_timeout=SOON, leave_on_signal=True):
        assert signal.getsignal(signal.SIGTERM) != handler and cluster.get("checks/services/a") is None
        is_healthy.set()
        snapshot = changes.get(timeout=SOON)
        assert isinstance(snapshot, Snapshot) and dict(snapshot) == dict(services) == {"a": "up"}
        assert snapshot.revision == services.snapshot().revision == services.revision
    assert signal.getsignal(signal.SIGTERM) == handler and not changes.get(timeout=SOON)
    services.close()
