"""Decides whether and where a failed call is repeated. The rules are those of the Go client."""

from dataclasses import dataclass, field

from .._errors import APIError, UnavailableError, UnknownOutcomeError
from ._endpoint import HTTP_STATUS, NO_RESPONSE

TRANSIENT_SECONDS = 30.0
TRANSFER_SECONDS = 600.0

_TRANSIENT = frozenset({"LOG_UNAVAILABLE", "TIMEOUT", "SHARD_MOVING", "ERASING", "RATE", "BUSY", NO_RESPONSE})


def was_not_executed(error: APIError) -> bool:
    return error.metadata.get("executed") == "false" or error.reason == "RATE"


def _is_specific_to_address(error: APIError) -> bool:
    if error.reason == HTTP_STATUS:
        return error.code in ("resource_exhausted", "failed_precondition")
    return error.code == "unavailable" or error.reason in _TRANSIENT or error.reason in ("STREAMS", "SLOW_WATCHER")


@dataclass
class Outage:
    """The consecutive failures of one call."""

    addresses: int
    idempotent: bool
    patient: bool  # The call is a transfer for a client that an orchestrator has served, so it waits for a restart.
    began: float
    may_have_executed: bool = False
    errors: list[APIError] = field(default_factory=list)  # those since the last pause, one for each address
    pause: float = 0.025

    def after(self, error: APIError, now: float) -> float:
        """Return the seconds to wait before the next address is tried, or raise the call's error."""
        if not _is_specific_to_address(error):
            raise error
        if error.code == "unavailable" and not was_not_executed(error):
            self.may_have_executed = True
            if not self.idempotent:
                raise UnknownOutcomeError(f"{error}; the request may have been executed, so it was not repeated", error.code, error.reason)
        self.errors.append(error)
        if len(self.errors) < self.addresses:
            return 0.0
        errors, self.errors = self.errors, []
        transient = any(e.reason in _TRANSIENT for e in errors)
        if self.patient and any(e.reason != HTTP_STATUS for e in errors):
            limit = TRANSFER_SECONDS
        else:
            limit = TRANSIENT_SECONDS if transient else 0.0
        if now - self.began < limit:
            self.pause = min(2 * self.pause, 0.2 if transient else 2.0)
            return self.pause
        if len(errors) == 1:
            raise error
        reason = next((e.reason for e in errors if e.code == "unavailable" and not was_not_executed(e)), error.reason)
        raise UnavailableError("no orchestrator is available: " + "; ".join(map(str, errors)), "unavailable", reason)
