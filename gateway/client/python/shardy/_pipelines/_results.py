"""Reads the outcomes of a pipeline's chunks."""

import contextlib
import os
from collections.abc import Generator, Iterator

from .._api._channel import Channel
from .._api._stop import Stop
from .._api._wire import BlobRef, Message, enum_name, from_base64
from .._errors import APIError, CorrectedError, Failure, InvalidArgumentError, JobFailedError
from .._text import escape, escape_lines
from . import _download
from ._explain import pipeline_wait
from ._unchecked import Unchecked

FAILURES_PER_PAGE = 500


class Result:
    """The outcome of one chunk."""

    __slots__ = ("_channel", "_data", "_ref", "chunk", "corrected", "failure", "job", "origin", "reused")

    def __init__(self, channel: Channel, message: Message) -> None:
        self.chunk: int = message.get("chunk", 0)
        self.origin = escape(message.get("origin", ""))
        self.job = escape(message.get("job", ""))  # the ID for "shardy audit bundle"
        self.reused: bool = message.get("reused", False)  # The job computed an equal chunk earlier.
        self.corrected: bool = message.get("corrected", False)  # The result replaces a wrong one.
        self.failure: Failure | None = None
        self._channel = channel
        self._ref = BlobRef.parse(message["output"]) if "output" in message else None
        self._data: bytes | None = None
        if self._ref and ("data" in message or not self._ref.size):
            self._data = from_base64(message.get("data", ""))
            _download.require(BlobRef.of(self._data), self.job, self._ref)

    @property
    def ok(self) -> bool:
        """Whether the chunk has an output."""
        return self._ref is not None

    @property
    def data(self) -> bytes:
        """The output. A large one is downloaded on first use. For a failed chunk, this raises JobFailedError."""
        return self._read(Stop())

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write the output to a file, without holding it in memory. The file is replaced only once the output's hash is checked."""
        ref = self._require_output()
        with _download.replacing(path) as file:
            if self._data is None:
                _download.write(self._channel, self.job, ref, Stop(), file)
            else:
                file.write(self._data)

    def _read(self, stop: Stop) -> bytes:
        if self._data is None:
            self._data = _download.read(self._channel, self.job, self._require_output(), stop)
        return self._data

    def _require_output(self) -> BlobRef:
        if self._ref is None:
            assert self.failure is not None
            raise JobFailedError(str(self.failure), self.failure)
        return self._ref

    def __repr__(self) -> str:
        return f"<Result of chunk {self.chunk}, job {self.job}: {f'{self._ref.size} bytes' if self._ref else 'failed'}>"


class ResultReader:
    """Turns the messages of a pipeline's results into outcomes, each of which it yields once."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._latest: dict[int, int] = {}  # for each chunk, a digest of its outcome; a new connection may repeat some
        self.cursor = 0  # after the messages that were read in full

    def read(self, message: Message) -> Iterator[Result]:
        for fields in message.get("results", ()):
            result = Result(self._channel, fields)
            digest = hash((result.job, result._ref))
            if self._latest.get(result.chunk) != digest:
                self._latest[result.chunk] = digest
                yield result
        self.cursor = max(self.cursor, int(message.get("cursor", 0)))


def result_messages(channel: Channel, pipeline: str, cursor: int, stop: Stop, unchecked: Unchecked) -> Generator[Message, None, None]:
    """Yield the messages from a cursor on, until the pipeline has ended or its results are taken unchecked."""
    wait = pipeline_wait(channel, pipeline)
    messages = channel.stream("PipelineOutcomeService/WatchResults", lambda: {"id": pipeline, "cursor": cursor, **unchecked.request()}, stop, wait)
    try:
        for message in filter(None, messages):
            unchecked.note(message)
            yield message
            cursor = max(cursor, int(message.get("cursor", 0)))
    except InvalidArgumentError:
        if not unchecked.accepted:
            raise
        # An orchestrator of an earlier release refuses the unknown field.
        yield from result_messages(channel, pipeline, cursor, stop, Unchecked(pipeline, accepted=False))
    except APIError as error:
        if error.reason != "OUTPUT_CORRECTED":
            raise
        raise CorrectedError(f"an earlier stage of pipeline {pipeline} had a wrong output: discard all results, and read them again after wait()") from None
    finally:
        messages.close()


def watch(channel: Channel, pipeline: str, stop: Stop, unchecked: Unchecked | None = None) -> Generator[Result, None, None]:
    """Yield each outcome once, in the order of completion, until the pipeline has ended. A later one for a chunk replaces an earlier one."""
    reader = ResultReader(channel)
    unchecked = unchecked or Unchecked(pipeline, accepted=False)
    with contextlib.closing(result_messages(channel, pipeline, 0, stop, unchecked)) as messages:
        for message in messages:
            yield from reader.read(message)


def list_failures(channel: Channel, pipeline: str, stop: Stop, page_size: int = FAILURES_PER_PAGE) -> Iterator[Failure]:
    token = ""
    while True:
        request = {"id": pipeline, "pageSize": page_size, "pageToken": token}
        page = channel.call("PipelineOutcomeService/ListFailedChunks", request, stop=stop, patient=True)
        for failed in page.get("chunks", ()):
            yield Failure(
                chunk=failed.get("chunk", 0),
                origin=escape(failed.get("origin", "")),
                job=escape(failed.get("job", "")),
                cause=escape(failed.get("cause", "")),
                stderr=escape_lines(failed.get("stderr", "")),
                status=enum_name(failed.get("status"), "RESULT_STATUS_"),
                stage=failed.get("stage", 0),
            )
        if not (token := page.get("nextPageToken", "")):
            return


def job_failure(channel: Channel, result: Result, stop: Stop) -> Failure:
    """Describe the failure of one chunk, without listing the others."""
    job = channel.call("JobService/GetJob", {"id": result.job}, stop=stop, patient=True)["job"]
    letter, diagnosis = job.get("deadLetter", {}), job.get("diagnosis", {})
    status = enum_name(letter.get("status"), "RESULT_STATUS_")
    if status == "out_of_fuel":
        cause = f"out of fuel at the limit of {job['spec'].get('fuelLimit')}"
    else:
        cause = diagnosis.get("cause") or letter.get("detail") or f"the job is {enum_name(job.get('state'), 'JOB_STATE_')}"
    return Failure(result.chunk, result.origin, result.job, escape(cause), escape_lines(diagnosis.get("stderr", "")), status)
