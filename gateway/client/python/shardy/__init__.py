"""Runs Python functions and WebAssembly programs on untrusted workers, and returns verified results.

Executor runs functions, and Client runs programs. The package guarantees that:

- A submission takes effect at most once, and one that names a pool never runs unrestricted.
- A result is decoded as data. It is never unpickled or evaluated, and nothing that it names is imported.
- Every output is checked against its hash, and control characters in messages from other parties are escaped.

The client trusts the orchestrator's verdicts, and does not check their evidence.
"""

import sys
from concurrent.futures import as_completed, wait

from ._client import Client, Program
from ._disclosure import Preview
from ._errors import (
    APIError,
    ConfigError,
    ConflictError,
    CorrectedError,
    CredentialWarning,
    DataError,
    Error,
    FailedPreconditionError,
    Failure,
    InvalidArgumentError,
    JobFailedError,
    NotFoundError,
    PermissionDeniedError,
    PipelineError,
    PlatformWarning,
    ResourceExhaustedError,
    TransferError,
    UnauthenticatedError,
    UnavailableError,
    UnknownOutcomeError,
    VerificationWarning,
)
from ._executor import Executor
from ._future import Future
from ._inputs import Chunk, split_bytes, split_lines
from ._joblib import register_joblib
from ._options import Options
from ._outcomes import RemoteError
from ._pipeline import Pipeline
from ._pool import Pool
from ._process_map import process_map
from ._progress import Progress
from ._report import Report
from ._results import Result

__all__ = [
    "APIError",
    "Chunk",
    "Client",
    "ConfigError",
    "ConflictError",
    "CorrectedError",
    "CredentialWarning",
    "DataError",
    "Error",
    "Executor",
    "FailedPreconditionError",
    "Failure",
    "Future",
    "InvalidArgumentError",
    "JobFailedError",
    "NotFoundError",
    "Options",
    "PermissionDeniedError",
    "Pipeline",
    "PipelineError",
    "PlatformWarning",
    "Pool",
    "Preview",
    "Program",
    "Progress",
    "RemoteError",
    "Report",
    "ResourceExhaustedError",
    "Result",
    "TransferError",
    "UnauthenticatedError",
    "UnavailableError",
    "UnknownOutcomeError",
    "VerificationWarning",
    "as_completed",
    "process_map",
    "register_joblib",
    "split_bytes",
    "split_lines",
    "wait",
]

# Tracebacks show the public names of the exceptions.
for _value in list(globals().values()):
    if isinstance(_value, type) and issubclass(_value, Error | Warning):
        _value.__module__ = __name__

# A class whose method creates an executor can be sent, because a job has a placeholder under each of these names.
Executor.__module__ = __name__
Pool.__module__ = __name__
process_map.__module__ = __name__

if "joblib" in sys.modules:  # Importing it would slow down the programs that do not use it.
    register_joblib()
