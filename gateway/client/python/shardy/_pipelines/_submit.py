"""Submits a pipeline and supplies its input."""

import os
from collections.abc import Sequence

from .._api._channel import Channel, Kind, log
from .._api._stop import Stop
from .._api._wire import BlobRef, Message, manifest_ref
from .._errors import APIError, ConflictError, FailedPreconditionError, UnknownOutcomeError
from .._text import escape
from ._content import chunk_inputs
from ._inputs import Chunk, LargeChunk, Parts, ref_of
from ._progress import read_progress
from ._segments import warn_once


def submit(
    channel: Channel, spec: Message, chunks: Sequence[Chunk | LargeChunk], stop: Stop, *, patient: bool = False, quiet: bool = False
) -> Message:
    """Submit a pipeline with its first chunks, and return the SubmitPipelineResponse. It takes effect at most once.

    quiet omits the messages about a bound, for one that the user has not requested.
    """
    request_id = spec.get("requestId") or os.urandom(16).hex()
    request = {"spec": {**spec, "requestId": request_id}, "inputs": chunk_inputs(channel, chunks, stop)}
    # A release without pools would ignore the pool and give the work to any worker. It lacks this procedure.
    procedure = "PoolService/SubmitRestrictedPipeline" if spec["pool"] else "PipelineService/SubmitPipeline"
    try:
        response = channel.call(procedure, request, Kind.SUBMISSION, stop, patient=patient)
    except UnknownOutcomeError as error:
        error.request_id = request_id
        error.args = (f"{error}; the pipeline may have been accepted, so repeat the submission with request_id={request_id!r}",)
        raise
    except APIError as error:
        if spec["pool"] and error.code == "unimplemented":
            raise FailedPreconditionError("the orchestrator runs a release without pools: upgrade it", "failed_precondition", "NO_POOLS") from None
        raise
    if not quiet and (bound := spec["stages"][0]["policy"]["maxWrongPerMillion"]):
        _report_bound(channel, response["id"], bound, stop)
    return response


def _report_bound(channel: Channel, pipeline: str, bound: int, stop: Stop) -> None:
    """Log the cost of a bound. A release without samples refuses a bound unless it has an allowance, which promises less."""
    try:
        status = read_progress(channel, pipeline, stop)
    except APIError as error:  # The caller must still learn the pipeline's ID.
        log.warning("cannot confirm the bound of pipeline %s: %s", escape(pipeline), error)
        return
    if status.max_wrong_per_million:
        log.info("pipeline %s: %s", escape(pipeline), status.estimate)
    else:
        cause = f"{channel.address} applies max_wrong_per_million={bound} only through its allowance, as a mean over many runs"
        warn_once(f"{cause}: upgrade it for a bound on each run")


def skip_known(parts: Parts, known: Sequence[Message]) -> None:
    """Take the chunks that an earlier submission with the same request ID has added, and check that they are the same."""
    for part in known:
        first, count = parts.taken, int(part["chunks"])
        refs = [ref_of(parts.take_chunk()) for _ in range(count) if parts.more]
        if manifest_ref(refs) != BlobRef.parse(part["manifest"]):
            message = f"this request ID was already used with an input that differs in the chunks {first} to {first + count - 1}: use another one"
            raise ConflictError(message, "already_exists", "REQUEST_CONFLICT")


def add(channel: Channel, pipeline: str, first: int, chunks: Sequence[Chunk | LargeChunk], more: bool, stop: Stop) -> None:
    """Add one part after the first chunks. Without more, it ends the input, and may be empty."""
    inputs = chunk_inputs(channel, chunks, stop, pipeline)
    channel.call("PipelineInputService/AddChunks", {"id": pipeline, "first": first, "inputs": inputs, "more": more}, Kind.UPLOAD, stop)


def add_rest(channel: Channel, pipeline: str, parts: Parts, stop: Stop) -> None:
    """Add the remaining parts, and end the input."""
    while True:
        first = parts.taken
        chunks = parts.take_part()
        add(channel, pipeline, first, chunks, parts.more, stop)
        if not parts.more:
            return


def cancel(channel: Channel, pipeline: str, reason: str, stop: Stop) -> bool:
    """Cancel a pipeline. Return False if it had already completed or failed."""
    channel = channel.operation()  # A pipeline can also be cancelled after a restore.
    try:
        channel.call("PipelineService/CancelPipeline", {"id": pipeline, "reason": reason}, Kind.COMMAND, stop)
    except APIError as error:
        if error.reason != "PIPELINE_ENDED":
            raise
        return False
    return True
