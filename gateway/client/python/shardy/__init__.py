"""Runs Python functions and WebAssembly programs on untrusted workers, and returns verified results.

Executor runs functions, and Client runs programs. The package guarantees that:

- A submission takes effect at most once, and one that names a pool never runs unrestricted.
- A result is decoded as data. It is never unpickled or evaluated, and nothing that it names is imported.
- Every output is checked against its hash, and control characters in messages from other parties are escaped.

The client trusts the orchestrator's verdicts, and does not check their evidence.
"""

# The subpackages are private. Each imports only those below it in this list, and _errors, _process and _text.
#
#     _integrations  the interfaces of multiprocessing, joblib and tqdm
#     _execution     the executor, which runs calls as pipelines
#     _functions     the capture of functions and their state
#     _analysis      the analysis of source code, modules and packages
#     _job           the code that runs inside a job
#     _values        the encoding of values
#     _pipelines     the client for programs, with its pipelines and results
#     _api           the connection to an orchestrator

import sys
from concurrent.futures import as_completed, wait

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
from ._execution._executor import Executor
from ._execution._future import Future
from ._execution._outcomes import RemoteError
from ._functions._disclosure import Preview
from ._integrations._joblib import register_joblib
from ._integrations._pool import Pool
from ._integrations._process_map import process_map
from ._pipelines._client import Client, Program
from ._pipelines._inputs import Chunk, split_bytes, split_lines
from ._pipelines._options import Options
from ._pipelines._pipeline import Pipeline
from ._pipelines._progress import Progress
from ._pipelines._report import Report
from ._pipelines._results import Result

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

# A pickle names the module of each class, and those that earlier releases wrote have these names.
for _module in (
    "_api._wire",
    "_execution._outcomes",
    "_functions._disclosure",
    "_pipelines._client",
    "_pipelines._inputs",
    "_pipelines._options",
    "_pipelines._progress",
    "_pipelines._report",
    "_values._codec",
):
    sys.modules[f"{__name__}.{_module.partition('.')[2]}"] = sys.modules[f"{__name__}.{_module}"]

if "joblib" in sys.modules:  # Importing it would slow down the programs that do not use it.
    register_joblib()
