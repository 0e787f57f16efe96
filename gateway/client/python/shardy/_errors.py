"""The exceptions and warnings of the package."""

import sys
import types
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any


class Error(Exception):
    """The base class of the package's exceptions."""

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, pickle would pass args to the constructor, whose parameters differ in some subclasses.
        return _new_error, (type(self),), {**vars(self), "args": self.args}


def _new_error(kind: type[Error]) -> Error:
    return kind.__new__(kind)


class PlatformWarning(RuntimeWarning):
    """A call depended on the job's clock, environment, files or machine, so its result may differ from a local one."""


class CredentialWarning(RuntimeWarning):
    """A call is about to send something that looks like a credential. Workers can read all that is sent."""


class VerificationWarning(RuntimeWarning):
    """A result rests on votes alone, so workers that collude could have falsified it."""


class ConfigError(Error):
    """An address, a token, a CA file or the CLI's config file is unusable."""


class APIError(Error):
    """A call has failed. code is its Connect code, and reason is the orchestrator's typed reason or ""."""

    def __init__(self, message: str, code: str = "unknown", reason: str = "", metadata: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = dict(metadata or {})


class InvalidArgumentError(APIError):
    """The request, or the module in it, is invalid."""


class NotFoundError(APIError):
    """The pipeline, job, pool or runtime does not exist."""


class ConflictError(APIError):
    """The request ID was already used for other work."""


class UnauthenticatedError(APIError):
    """The token is missing, unknown, expired or revoked."""


class PermissionDeniedError(APIError):
    """The token's role or tenants do not allow the call."""


class FailedPreconditionError(APIError):
    """The state of the pipeline or the deployment does not allow the call."""


class ResourceExhaustedError(APIError):
    """A quota or a limit was exceeded."""


class UnavailableError(APIError):
    """No orchestrator could serve the call."""


class UnknownOutcomeError(UnavailableError):
    """The call may have taken effect. A submission is safe to repeat with request_id."""

    request_id = ""


_BY_CODE: dict[str, type[APIError]] = {
    "invalid_argument": InvalidArgumentError,
    "not_found": NotFoundError,
    "already_exists": ConflictError,
    "unauthenticated": UnauthenticatedError,
    "permission_denied": PermissionDeniedError,
    "failed_precondition": FailedPreconditionError,
    "resource_exhausted": ResourceExhaustedError,
    "unavailable": UnavailableError,
}


def api_error(message: str, code: str, reason: str = "", metadata: Mapping[str, str] | None = None) -> APIError:
    """Return the exception for a Connect code."""
    return _BY_CODE.get(code, APIError)(message, code, reason, metadata)


class DataError(Error):
    """An output does not match its hash, or a result is malformed."""


class CorrectedError(Error):
    """A result that was already delivered has been found to be wrong. chunks lists the known ones, each with its pipeline's ID."""

    def __init__(self, *args: object, chunks: Sequence[tuple[str, int]] = ()) -> None:
        super().__init__(*args)
        self.chunks = list(chunks)


class TransferError(Error):
    """A function, a value or a package cannot be sent to a job."""


@dataclass(frozen=True)
class Failure:
    """A chunk without an output. Workers supply cause and stderr, and no signature covers them."""

    chunk: int
    origin: str
    job: str
    cause: str
    stderr: str
    status: str  # "trap", "out_of_fuel" or "bad_output" if the workers agree that the program fails, and otherwise ""
    stage: int = 0

    def __str__(self) -> str:
        name = f"{self.origin} (chunk {self.chunk})" if self.origin else f"chunk {self.chunk}"
        return f"{name} failed: {self.cause}" + "".join(f"\n  | {line}" for line in self.stderr.splitlines())


class JobFailedError(Error):
    """A job has ended without an output."""

    def __init__(self, message: str, failure: Failure) -> None:
        super().__init__(message)
        self.failure = failure


class PipelineError(Error):
    """A pipeline has failed or was cancelled. failures has its first 20 failed chunks."""

    def __init__(self, pipeline: str, state: str, detail: str, failures: Sequence[Failure]) -> None:
        super().__init__("\n".join([f"pipeline {pipeline} did not complete ({state}): {detail}", *map(str, failures)]))
        self.pipeline = pipeline
        self.state = state
        self.failures = list(failures)


def user_level() -> int:
    """Return the stacklevel, for the caller, of the nearest frame outside this package."""
    level = 1
    frame: types.FrameType | None = sys._getframe(1)
    while frame and str(frame.f_globals.get("__package__")).partition(".")[0] == __package__:
        frame = frame.f_back
        level += 1
    return level
