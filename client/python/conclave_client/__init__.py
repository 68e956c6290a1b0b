"""A client for Conclave, a distributed key-value and lock store. It needs only the standard library.

Every call goes from node to node until one serves it. A write has the same request id in all its
attempts, so it is applied at most once. Times are in seconds. Threads and forked processes can
share a client.
"""

from ._client import Conclave
from ._election import Leader
from ._errors import (
    ConclaveError,
    ConditionFailed,
    LockHeld,
    LockLost,
    OutcomeUnknown,
    Refused,
    Unavailable,
)
from ._follow import Follower
from ._mirror import Mirror, Snapshot
from ._records import Level, Record, Value

__all__ = [
    "Conclave", "ConclaveError", "ConditionFailed", "Follower", "Leader", "Level", "LockHeld", "LockLost",
    "Mirror", "OutcomeUnknown", "Record", "Refused", "Snapshot", "Unavailable", "Value",
]  # fmt: skip

# Tracebacks and pickles name each class by its public path.
for _name in __all__:
    if isinstance(globals()[_name], type):
        globals()[_name].__module__ = __name__
