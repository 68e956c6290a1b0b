"""The exceptions, and which of them a job waits through."""

from collections.abc import Mapping
from typing import Any

Json = Mapping[str, Any]


class ConclaveError(Exception):
    """A failed call. If a node responded, `problem` is its JSON and `code` its error code."""

    def __init__(self, message: str, problem: Json | None = None) -> None:
        super().__init__(message)
        self.problem: Json = problem or {}
        self.code: str | None = self.problem.get("code")

    @property
    def is_retryable(self) -> bool:
        """Whether the same call may succeed later, as after an outage or with a full disk.

        After `quota_exceeded`, a call that names its `request_id` needs a new one.
        """
        return is_temporary(self) or self.code == "lock_held"


class Unavailable(ConclaveError):
    """No node served the request in time. This call changed nothing."""


class OutcomeUnknown(ConclaveError):
    """The write may have been applied, or may still be. Repeat it with this `request_id`."""

    request_id: str


class Refused(ConclaveError):
    """The cluster refused the request, and changed nothing."""


class ConditionFailed(Refused):
    """A condition of the write does not hold."""


class LockHeld(Refused):
    """Somebody else held the lock for the whole time of `wait`."""


class LockLost(Refused):
    """The lock is no longer held under this fencing token."""


_REFUSALS: dict[str, type[Refused]] = {
    "precondition_failed": ConditionFailed,
    "condition_failed": ConditionFailed,
    "lock_held": LockHeld,
    "token_superseded": LockLost,
    "lock_not_held": LockLost,
    "lock_lost": LockLost,
}
# The other codes that may succeed later are Unavailable, or `lock_held`.
_TEMPORARY_REFUSALS = ("disk_full", "memory_full", "membership_conflict", "quota_exceeded")


def error_of_response(status: int, message: str, problem: Json) -> ConclaveError:
    """Returns Unavailable if another node may serve the request, and else a refusal."""
    if status in (408, 421, 429, 500, 503, 504) or problem["code"] == "read_only":
        return Unavailable(message, problem)
    return _REFUSALS.get(problem["code"], Refused)(message, problem)


def is_decided(refusal: Refused) -> bool:
    """Returns whether a refusal is from the replicated state, which also has the outcome of earlier attempts."""
    if refusal.code == "format_held_back":
        return False
    return refusal.code == "quota_exceeded" or refusal.problem["status"] in (404, 409, 412, 413, 422, 423)


def is_temporary(error: ConclaveError) -> bool:
    """Returns whether the cluster cannot serve the request at the moment."""
    return not isinstance(error, Refused) or error.code in _TEMPORARY_REFUSALS
