"""Runs the batches of one wave as a pipeline, and delivers their outcomes."""

import contextlib
import itertools
import math
import threading
from collections.abc import Collection, Iterator
from typing import Any, Protocol

from . import _submit
from ._advice import failure_advice, lacked_memory, memory_advice, without_flags
from ._batching import SAMPLES, Sample, split
from ._calls import Code, call_text
from ._channel import Channel
from ._codec import DecodeError, decode, encode
from ._errors import DataError, JobFailedError
from ._future import Future
from ._hold import Hold
from ._inputs import Chunk
from ._job_watch import MAX_DETAIL
from ._notices import Notices, split_notes
from ._outcomes import RemoteError, decode_value, remote_error, split_output
from ._pages import MAX_PAGES, join_pages, read_page
from ._pipeline import Pipeline, abandon
from ._report import Totals
from ._results import Result, job_failure
from ._stop import Stop, Stopped
from ._wire import BlobRef, Message

Batch = list[Future[Any]]
Outcome = tuple[Future[Any], Any, Exception | None]

_NO_ERROR = object()


class Owner(Protocol):
    """Receives the reports of a wave, in the wave's thread."""

    code: Code
    notices: Notices

    def grow(self, template: Message, stop: Stop) -> bool: ...
    def started(self, fuel: int) -> None: ...
    def measured(self, samples: list[Sample]) -> None: ...
    def retry(self, batches: list[Batch]) -> None: ...
    def corrected(self, pipeline: str, chunk: int, call: str) -> None: ...


def encode_batch(batch: Batch, last: Batch) -> bytes:
    """Encode a batch. An empty one measures the cost of starting a job, so it gets the setup of the wave's last one."""
    groups: list[tuple[Any, ...]] = []
    if not batch and last and (shared := last[0]._setup):
        groups.append((list(shared.steps), shared.initializer, shared.function, [], []))
    for setup, members in itertools.groupby(batch, lambda call: call._setup):
        assert setup is not None
        calls = list(members)
        ordinals = [call._ordinal for call in calls]
        arguments = [call._argument for call in calls]
        groups.append((list(setup.steps), setup.initializer, setup.function, ordinals, arguments))
    return encode((0, groups))


class Wave:
    """A pipeline with one chunk for each batch. One thread runs it, and any thread may cancel its calls."""

    # run sets these fields.
    _spec: Message
    _template: Message
    _totals: Totals

    def __init__(self, channel: Channel, owner: Owner, batches: list[Batch], shipped: Collection[str], fuel_limit: int, sampled: bool) -> None:
        self.stop = Stop()
        self.open = dict(enumerate(batches))  # the batches without an outcome, by chunk
        self._channel = channel
        self._owner = owner
        self._batches = batches
        self._chunks: list[Chunk] = []
        self._arrived: set[int] = set()
        self._delivered: dict[int, tuple[str, BlobRef | None]] = {}  # the job and the output of each chunk that is not open
        self._ended = threading.Event()
        self._shipped = shipped
        self._fuel_limit = fuel_limit
        self._unmeasured = set(range(min(len(batches), SAMPLES + (not batches[0])))) if sampled else set()
        self._samples: list[Sample] = []
        self._lock = threading.Lock()
        self._remaining = list(itertools.chain.from_iterable(batches))  # It includes every call that is not done; guarded by _lock.
        for call in self._remaining:
            call._on_cancel = self._stop_if_unwanted

    def _stop_if_unwanted(self) -> None:
        with self._lock:
            while self._remaining and self._remaining[-1].done():
                self._remaining.pop()
            if not self._remaining:
                self.stop.set()

    def run(self, spec: Message, hold_seconds: float, totals: Totals) -> None:
        """Compute the batches. After an error it may be called again, and then delivers those that are still open."""
        self._channel = self._channel.operation()
        self._spec = spec
        self._template = spec["stages"][0]["template"]
        self._totals = totals
        self._stop_if_unwanted()
        self.stop.check()
        chunks = self._chunks or [Chunk(encode_batch(batch, self._batches[-1])) for batch in self._batches]
        self._chunks = chunks
        # The submission is not interrupted, because only its response tells which pipeline to cancel.
        pipeline = _submit.submit(self._channel, {**spec, "maxFailures": len(chunks)}, chunks, Stop(), patient=True)["id"]
        totals.submitted(len(chunks))
        try:
            hold = Hold(self._channel, pipeline, hold_seconds, self.stop)
            with contextlib.closing(hold.early(self._note_arrival)) as results:
                for result in results:
                    self._receive_early(pipeline, result)
            report = hold.status.report
            totals.ended(len(chunks), report)
            # A pipeline that was cancelled may still have the outputs of a caught worker.
            suspect = hold.status.state != "completed" and report and report.caught_workers
            for result in hold.rest():
                if not (suspect and result.ok):
                    self._receive(pipeline, result)
        except BaseException:
            if self.open:
                abandon(self._channel, pipeline, "the calls were cancelled")
            raise
        if self.open:
            Pipeline(self._channel, pipeline, owned=True)._require_completed(hold.status, self.stop)
            raise DataError(f"pipeline {pipeline} has completed without a result for chunk {min(self.open)}")

    def fail(self, error: BaseException) -> None:
        """End the calls that have no outcome."""
        for call in itertools.chain.from_iterable(self.open.values()):
            if isinstance(error, Stopped):
                call.cancel()
            else:
                call._settle(None, None, error)

    def release(self) -> None:
        """Remove the references from the calls to the wave, so that a future does not keep the others in memory."""
        self._ended.set()
        for call in itertools.chain.from_iterable(self._batches):
            if call._on_cancel == self._stop_if_unwanted:
                call._on_cancel = None

    def computing(self) -> int:
        """Return the number of batches for which no outcome has arrived."""
        return len(self._batches) - len(self._arrived)

    def is_probing(self) -> bool:
        """Report whether the wave has an empty batch whose fuel is not known yet."""
        return not self._batches[0] and 0 in self._unmeasured

    def _note_arrival(self, result: Result) -> None:
        self._arrived.add(result.chunk)
        if result.chunk in self._unmeasured:
            self._measure(result, len(self._batches[result.chunk]))

    def _receive_early(self, pipeline: str, result: Result) -> None:
        for call in self.open.get(result.chunk, ()):
            call._checks_ended = self._ended
        self._receive(pipeline, result)
        if any(self.open.values()):
            self._stop_if_unwanted()

    def _receive(self, pipeline: str, result: Result) -> None:
        if result.chunk not in self.open:
            self._correct(pipeline, result)
            return
        batch = self.open[result.chunk]
        for call, value, error in self._outcomes(batch, result, retry=len(batch) > 1):
            call._settle(result.job, value, error)
        self._delivered[result.chunk] = (result.job, result._ref)
        del self.open[result.chunk]

    def _correct(self, pipeline: str, result: Result) -> None:
        """Replace the outcomes that an earlier result of the chunk has decided. Calls that were retried have their own."""
        job, ref = self._delivered[result.chunk]
        if ref == result._ref:
            return
        seen = []
        for call, value, error in self._outcomes(self._batches[result.chunk], result, retry=False):
            if call.job == job and not call.cancelled() and call._correct(result.job, value, error):
                seen.append(call)
        self._delivered[result.chunk] = (result.job, result._ref)
        if seen:
            self._owner.corrected(pipeline, result.chunk, _text(seen[0]))

    def _measure(self, result: Result, calls: int) -> None:
        if result._ref:
            job = self._channel.call("JobService/GetJob", {"id": result.job}, stop=self.stop, patient=True)["job"]
            self._samples.append(Sample(calls, int(job.get("verdict", {}).get("fuel", self._fuel_limit)), result._ref.size))
            if not calls:
                self._owner.started(self._samples[-1].fuel)
        elif calls:
            self._samples.append(Sample(calls, self._fuel_limit, 0))
        self._unmeasured.remove(result.chunk)
        if not self._unmeasured:
            self._owner.measured(self._samples)

    def _outcomes(self, batch: Batch, result: Result, retry: bool) -> Iterator[Outcome]:
        """Yield the outcomes of a batch. With retry, calls that may have failed because of others are sent again instead."""
        if not result.ok:
            yield from self._failures(batch, result, retry)
            return
        try:
            output, notes, printed = split_notes(self._read_output(result, retry), len(batch))
            values, errors = split_output(output, len(batch))
        except DecodeError as error:
            if retry:
                self._split(batch)
                return
            for call in batch:
                yield call, None, _unreadable(call, result.job, error)
            return
        self._owner.notices.add_notes(self._owner.code.name, self._owner.code.traits, notes)
        again = []
        for position, (call, value) in enumerate(zip(batch, values, strict=True)):
            raised = None
            if type(value) is bytes or position in errors:
                value, raised = self._decode(call, result.job, value, errors.get(position, _NO_ERROR))
            if isinstance(raised, MemoryError) and isinstance(raised, RemoteError):
                if retry or self._grow(result):  # In a batch, the other calls may have taken the memory.
                    again.append([call])
                    continue
                raised._remote_message = f"{raised._remote_message or 'out of memory'}; {memory_advice(self._template)}"
            if isinstance(raised, ModuleNotFoundError) and raised.name:  # The job notes only the user's own imports.
                self._owner.notices.add_notes(self._owner.code.name, (), {"module": [raised.name[:MAX_DETAIL]]})
            if position in printed:
                self._owner.notices.add_text(call._ordinal, printed[position])
            yield call, value, raised
        if again:
            self._owner.retry(again)

    def _grow(self, result: Result) -> bool:
        """Report whether a call will get more memory if it is sent again. One that is done cannot be."""
        return bool(self.open.get(result.chunk)) and self._owner.grow(self._template, self.stop)

    def _read_output(self, result: Result, divisible: bool) -> bytes:
        """Return all pages of an output. Dividing a batch takes less work than computing it again for each page."""
        first, count, checksum = read_page(result._read(self.stop))
        if count == 1:
            return first
        if divisible or count > MAX_PAGES:
            raise DecodeError(f"it needs {count} outputs, and the limit is {MAX_PAGES}; return less from each call")
        _, groups = decode(self._chunks[result.chunk].data)
        chunks = [Chunk(encode((page, groups))) for page in range(1, count)]
        submitted = _submit.submit(self._channel, self._spec, chunks, Stop(), patient=True)["id"]
        self._totals.submitted(len(chunks))
        try:
            hold = Hold(self._channel, submitted, math.inf, self.stop)
            results = {result.chunk: result for result in itertools.chain(hold.early(), hold.rest())}
        except BaseException:
            abandon(self._channel, submitted, "the calls were cancelled")
            raise
        self._totals.ended(len(chunks), hold.status.report)
        if hold.status.state != "completed":
            raise DecodeError(f"pipeline {submitted}, which computes the rest of this large result, did not complete")
        others = [read_page(results.pop(at)._read(self.stop))[0] for at in sorted(results)]
        return join_pages([first, *others], checksum)

    def _decode(self, call: Future[Any], job: str, value: Any, description: object) -> tuple[Any, Exception | None]:
        assert call._setup is not None
        try:
            if description is _NO_ERROR:
                return decode_value(value, call._setup, self._shipped), None
            error = remote_error(description, _text(call), job, call._setup, self._shipped)
        except Exception as malformed:  # The __hash__ or __eq__ of the user's class may raise anything.
            return None, _unreadable(call, job, malformed)
        vars(error).setdefault("item", call.item)
        vars(error).setdefault("keywords", call.keywords)
        return None, error

    def _failures(self, batch: Batch, result: Result, retry: bool) -> Iterator[Outcome]:
        failure = job_failure(self._channel, result, self.stop)
        if failure.status and retry:
            self._split(batch)
            return
        if lacked_memory(failure) and self._grow(result):
            self._owner.retry([batch])
            return
        remedy = failure_advice(failure, self._template)
        failure = without_flags(failure)
        details = "".join(f"\n  | {line}" for line in failure.stderr.splitlines())
        for call in batch:
            yield call, None, JobFailedError(f"{_text(call)} failed in job {result.job}: {failure.cause}{remedy}{details}", failure)

    def _split(self, batch: Batch) -> None:
        self._owner.retry([batch[part.start : part.stop] for part in split(len(batch))])


def _text(call: Future[Any]) -> str:
    assert call._setup is not None
    return call_text(call._setup.code.name, call.item, call.keywords)


def _unreadable(call: Future[Any], job: str, error: Exception) -> DataError:
    detail = error if isinstance(error, DecodeError) else type(error).__name__
    return DataError(f"cannot read the result of {_text(call)} from job {job}: {detail}")
