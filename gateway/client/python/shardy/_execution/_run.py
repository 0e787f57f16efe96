"""Runs waves of batches as one pipeline, and delivers their outcomes."""

import contextlib
import itertools
import math
import threading
import time
import weakref
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from .._api._channel import Channel
from .._api._stop import Stop, Stopped
from .._api._wire import BlobRef, Message
from .._errors import DataError, Failure, JobFailedError
from .._functions._calls import Code, call_text
from .._job._file_protocol import SETUP, FileReport
from .._job._pages import MAX_PAGES, join_pages, read_page, split_last
from .._job._watch import MAX_DETAIL
from .._pipelines import _submit
from .._pipelines._hold import Hold
from .._pipelines._inputs import Chunk
from .._pipelines._limits import WHOLE_BYTES
from .._pipelines._pipeline import Pipeline, abandon
from .._pipelines._progress import Progress
from .._pipelines._report import CAUGHT, NOT_COMPLETED, Totals
from .._pipelines._results import Result, job_failure
from .._pipelines._unchecked import Unchecked
from .._values._codec import DecodeError, decode, encode
from ._advice import exceeded_workers, failure_advice, lacked_memory, lacked_memory_for_output, memory_advice, without_flags
from ._batching import Sample, split
from ._declared import Item, missing_file_advice
from ._file_plan import Planner
from ._file_reports import Deliveries, Grant, split_reports
from ._future import Future
from ._memory import COMMON_MEMORY, memory_of
from ._notices import Notices, split_notes
from ._outcomes import RemoteError, decode_value, remote_error, split_outcomes
from ._outputs import Outputs
from ._wave import Batch, Input, Upload, Wave

Outcome = tuple[Future[Any], Any, Exception | None]

BLOCKED_SECONDS = 1.0  # A callback that takes longer may be waiting for other calls.

_NO_ERROR = object()


class Owner(Protocol):
    """Receives the reports of a run, in the run's thread."""

    code: Code
    notices: Notices
    outputs: Outputs
    planner: Planner | None
    shared: frozenset[Item]
    probed: bool

    def grow(self, template: Message, stop: Stop) -> bool: ...
    def use_small_pages(self, cause: str) -> None: ...
    def started(self, fuel: int) -> None: ...
    def measured(self, samples: list[Sample]) -> None: ...
    def retry(self, batches: list[Batch]) -> None: ...
    def corrected(self, pipeline: str, chunk: int, call: str) -> None: ...


@dataclass
class _Delivery:
    """The result that has decided a batch. It refers to the calls weakly, so that a long map does not keep all its values."""

    output: BlobRef | None
    calls: list[weakref.ref[Future[Any]] | None]  # None stands for a call that was cancelled or sent again.


class Run:
    """A pipeline with one chunk for each batch. One thread follows it, and any thread may cancel its calls.

    changed is the scheduler's lock. The caller must hold it for add and for the methods that describe the progress.
    """

    # compute sets these fields.
    _spec: Message
    _template: Message

    def __init__(
        self, channel: Channel, owner: Owner, changed: threading.Condition, shipped: Collection[str], fuel_limit: int, totals: Totals
    ) -> None:
        self.stop = Stop()
        self.shared = owner.shared
        self._channel = channel
        self._owner = owner
        self._shipped = shipped
        self._fuel_limit = fuel_limit
        self._totals = totals
        # Only the run's thread writes these fields.
        self._delivered: dict[int, _Delivery] = {}  # by chunk, for those that are not open
        self._retries: list[Batch] = []  # those that the owner has not received yet
        self._files = Deliveries(owner.outputs, owner.planner, owner.code.name) if owner.planner else None
        self._asking = bool(owner.planner)  # Calls are likely to request further files.
        self._settling_since = math.inf  # the time at which the current call's callbacks began
        self._warning = NOT_COMPLETED  # It applies to the delivered outputs if the run ends now.
        self._changed = changed  # It guards changes of the fields below.
        self.input = Input(changed)
        self.open: dict[int, Batch] = {}  # the batches without an outcome, by chunk
        self.chunks = 0
        self.bytes = sum(item.size for item in self.shared)
        self.added_at = 0.0  # the time of the latest wave
        self.answered_at = 0.0  # the time of the latest result
        self.provisional: set[int] = set()  # the series that have received outcomes before the pipeline's end
        self._wanted: dict[int, Batch] = {}  # It includes every open call that is not done.
        self._computing: set[int] = set()  # the chunks for which no result has arrived
        self._doubtful: set[int] = set()  # those of them that are parts of a failed batch, and can be divided again
        self._unmeasured: dict[int, Wave] = {}  # the waves of the pending samples, by chunk

    def add(self, batches: list[Batch], files: list[set[Item] | None], size: int, retried: bool) -> None:
        """Append a wave, which takes size bytes, to an input that has not ended."""
        wave = Wave(self.chunks, batches, files, sampled=not retried or bool(self._files))
        on_cancel = self._stop_if_unwanted
        for chunk, batch in enumerate(batches, self.chunks):
            self.open[chunk] = batch
            self._wanted[chunk] = batch.copy()
            self._computing.add(chunk)
            if retried and len(batch) > 1:
                self._doubtful.add(chunk)
            for call in batch:
                call._on_cancel = on_cancel
        self._unmeasured.update(dict.fromkeys(wave.unmeasured, wave))
        self.input.waves.append(wave)
        self.chunks += len(batches)
        self.bytes += size
        self.added_at = time.monotonic()
        self._stop_if_unwanted()

    def computing(self) -> int:
        """Return the number of batches for which no outcome has arrived."""
        return len(self._computing)

    def expects_retries(self) -> bool:
        return bool(self._doubtful) or self._asking

    def is_measuring(self) -> bool:
        return bool(self._unmeasured)

    def is_probing(self) -> bool:
        """Report whether the run has an empty batch whose fuel is not known yet."""
        return any(wave.probe and chunk == wave.first for chunk, wave in self._unmeasured.items())

    def is_blocked(self) -> bool:
        """Report whether a callback keeps the run from reading results."""
        return time.monotonic() - self._settling_since > BLOCKED_SECONDS

    def cancel(self) -> None:
        self.input.end()
        self.stop.set()

    def _stop_if_unwanted(self) -> None:
        """Cancel the run if it has open calls, and all of them are done."""
        with self._changed:
            while self._wanted:
                chunk = next(reversed(self._wanted))
                calls = self._wanted[chunk]
                while calls and calls[-1].done():
                    calls.pop()
                if calls:
                    return
                self._wanted.popitem()
            if any(self.open.values()):
                self.cancel()

    def compute(self, spec: Message, hold_seconds: float, *, wait_for_check: bool) -> None:
        """Compute the batches. After an error it may be called again, and then delivers those that are still open."""
        self._channel = self._channel.operation()
        self._spec = spec
        self._template = spec["stages"][0]["template"]
        self.stop.check()
        upload = Upload(self._channel, spec, self.input, self._totals)
        pipeline = upload.pipeline
        try:
            with contextlib.closing(upload):
                hold = Hold(self._channel, pipeline, hold_seconds, self.stop, unchecked=Unchecked(pipeline, accepted=not wait_for_check))
                with contextlib.closing(hold.early(self._note_arrival, upload.check)) as results:
                    for result in results:
                        self._receive_early(pipeline, result)
            self.input.end()
            self._count(upload.number, upload.chunks, hold.status)
            self._receive_rest(pipeline, hold)
        except BaseException:
            if self.open or not upload.complete:
                abandon(self._channel, pipeline, "the calls were cancelled")
            raise
        finally:
            self._send_retries()
        if self.open:
            Pipeline(self._channel, pipeline, owned=True)._require_completed(hold.status, self.stop)
            raise upload.refusal or DataError(f"pipeline {pipeline} has completed without a result for chunk {min(self.open)}")

    def fail(self, error: BaseException) -> None:
        """End the calls that have no outcome."""
        self.input.end()
        for call in itertools.chain.from_iterable(self.open.values()):
            call._on_cancel = None
            if isinstance(error, Stopped):
                call.cancel()
            else:
                self._settle(call, None, None, error)

    def finish(self) -> None:
        """Warn if outputs were delivered without a bound."""
        if self._files:
            self._files.close()
        if any(delivery.output and any(delivery.calls) for delivery in self._delivered.values()):
            self._owner.notices.add_unverified(self._warning)

    def _count(self, number: int, chunks: int, status: Progress) -> None:
        """Add a pipeline that has ended to the totals. Its catches have corrected none of those that ended before it."""
        if status.report and status.report.caught_workers and self._totals.has_unchecked():
            self._owner.notices.add_unverified(CAUGHT)
        self._totals.ended(number, chunks, status.report, status.statement)

    def _note_arrival(self, result: Result) -> None:
        # Dividing a failed batch delivers nothing, so it need not be held. Its parts can then still join this pipeline.
        batch = self.open.get(result.chunk, [])
        if not result.ok and len(batch) > 1 and self.input.more and _depends_on_calls(job_failure(self._channel, result, self.stop)):
            self._split(batch)
            self._close_batch(result)
            self._send_retries()
        if self._files and result.ok and result.chunk in self.open:
            self._repeat(result, self._files.grant(result.job, batch, lambda: self._read_output(result, divisible=True)))
        else:
            self._asking = False
        if wave := self._unmeasured.get(result.chunk):
            self._measure(wave, result)
        with self._changed:
            self.answered_at = time.monotonic()
            self._computing.discard(result.chunk)
            self._doubtful.discard(result.chunk)
            if self.input.more and not self._computing:
                self._changed.notify_all()

    def _repeat(self, result: Result, grant: Grant) -> None:
        """Take the calls that get further files out of their batch, and send them again."""
        batch = self.open[result.chunk]
        again = [batch[at] for at in grant.repeated]
        with self._changed:
            self._asking = bool(grant.asking)
            for at in grant.repeated:
                batch[at] = _vacancy()
            self._wanted[result.chunk] = batch.copy()
            if SETUP in grant.asking:
                self._owner.probed = False
        if again:
            if all(call.done() for call in batch):
                self._close_batch(result)
            self._owner.retry([again])

    def _receive_early(self, pipeline: str, result: Result) -> None:
        with self._changed:
            self.provisional.update(call._series for call in self.open.get(result.chunk, ()))
        self._receive(pipeline, result)
        self._send_retries()
        self._stop_if_unwanted()

    def _receive_rest(self, pipeline: str, hold: Hold) -> None:
        report = hold.status.report
        if self._files:
            self._files.final = True
        if hold.status.state == "completed":
            self._warning = self._totals.warning_for(report)
        pending = hold.unchecked.pending(hold.status)
        if pending:
            self._warning = hold.unchecked.warning(hold.status)
        # A pipeline that was cancelled may still have the outputs of a caught worker.
        suspect = not pending and hold.status.state != "completed" and report and report.caught_workers
        if suspect:
            self._warning = CAUGHT
        for result in hold.rest():
            if result.ok:
                if suspect:
                    continue
                if self.open.get(result.chunk):
                    self._owner.notices.add_unverified(self._warning)
            self._receive(pipeline, result)

    def _receive(self, pipeline: str, result: Result) -> None:
        if result.chunk not in self.open:
            self._correct(pipeline, result)
            return
        batch = self.open[result.chunk]
        for call, value, error in self._outcomes(batch, result, retry=len(batch) > 1):
            self._settle(call, result.job, value, error)
        self._close_batch(result)

    def _settle(self, call: Future[Any], job: str | None, value: Any, error: BaseException | None) -> None:
        self._settling_since = time.monotonic()
        call._settle(job, value, error)
        if error is not None and not isinstance(error, RemoteError):
            self._owner.outputs.note_failure(call)
        self._settling_since = math.inf

    def _close_batch(self, result: Result) -> None:
        with self._changed:
            batch = self.open.pop(result.chunk)
            self._wanted.pop(result.chunk, None)
        for call in batch:
            call._on_cancel = None  # Otherwise a future would keep the run in memory.
        calls = [weakref.ref(call) if call.job and not call.cancelled() else None for call in batch]
        self._delivered[result.chunk] = _Delivery(result._ref, calls)

    def _send_retries(self) -> None:
        """Pass the retries on together, so that they share a pipeline."""
        if self._retries:
            self._owner.retry(self._retries)
            self._retries = []

    def _correct(self, pipeline: str, result: Result) -> None:
        """Replace the outcomes that an earlier result of the chunk has decided. Calls that were retried have their own."""
        delivery = self._delivered[result.chunk]
        if delivery.output == result._ref or not any(delivery.calls):
            return
        calls = [ref() if ref else None for ref in delivery.calls]
        seen = [call for call, value, error in self._outcomes(calls, result, retry=False) if call._correct(result.job, value, error)]
        delivery.output = result._ref
        dropped = calls.count(None) > delivery.calls.count(None)  # The program may have read a future that no longer exists.
        if seen or dropped or (self._files and result.chunk in self._files.changing):
            self._owner.corrected(pipeline, result.chunk, _text(seen[0]) if seen else f"a call of {self._owner.code.name}")

    def _measure(self, wave: Wave, result: Result) -> None:
        calls = wave.unmeasured[result.chunk]
        if result._ref and not self._asking:  # A call with a request has ended early.
            job = self._channel.call("JobService/GetJob", {"id": result.job}, stop=self.stop, patient=True)["job"]
            wave.samples.append(Sample(calls, int(job.get("verdict", {}).get("fuel", self._fuel_limit)), result._ref.size))
            if not calls:
                self._owner.started(wave.samples[-1].fuel)
        elif calls and not result.ok:
            wave.samples.append(Sample(calls, self._fuel_limit, 0))
        with self._changed:
            del self._unmeasured[result.chunk]
            del wave.unmeasured[result.chunk]
            if not wave.unmeasured:
                self._owner.measured(wave.samples)

    def _outcomes(self, calls: Sequence[Future[Any] | None], result: Result, retry: bool) -> Iterator[Outcome]:
        """Yield the outcomes of a batch's calls, except for None.

        With retry, calls that may have failed because of others are sent again instead.
        """
        calls = [call if call and call._setup else None for call in calls]
        batch = list(filter(None, calls))
        if self._files:
            self._files.begin(result.chunk, calls)
        if not result.ok:
            yield from self._failures(batch, result, retry)
            return
        try:
            output = self._read_output(result, retry)
            result._data = None
            reports: dict[int, FileReport] = {}
            if self._files:
                output, reports = split_reports(output, len(calls))
            output, notes, printed = split_notes(output, len(calls))
            # Each form of a large output is dropped once the next exists, so that memory holds at most two.
            encoded = split_last(output)[1]
            del output
            values, errors = split_outcomes(encoded, len(calls))
            del encoded
        except DecodeError as error:
            if retry:
                self._split(batch)
                return
            yield from [(call, None, _unreadable(call, result.job, error)) for call in batch]
            return
        self._owner.notices.add_notes(self._owner.code.name, self._owner.code.traits, notes)
        for position, (call, value) in enumerate(zip(calls, values, strict=True)):
            raised: Exception | None = None
            if self._files and position in reports and not (call and call.cancelled()):
                raised = self._files.deliver(result.chunk, result.job, position, reports[position])
            if call is None:
                continue
            if raised:
                value = None
            elif type(value) is bytes or position in errors:
                value, raised = self._decode(call, result.job, value, errors.get(position, _NO_ERROR))
            if isinstance(raised, MemoryError) and isinstance(raised, RemoteError):
                if retry or self._grow(result):  # In a batch, the other calls may have taken the memory.
                    self._retries.append([call])
                    continue
                raised._remote_message = f"{raised._remote_message or 'out of memory'}; {memory_advice(self._template)}"
            if isinstance(raised, ModuleNotFoundError) and raised.name:  # The job does not note those of its setup.
                self._owner.notices.add_notes(self._owner.code.name, (), {"module": [raised.name[:MAX_DETAIL]]})
            if isinstance(raised, ImportError) and isinstance(raised, RemoteError):
                raised._remote_message += self._owner.notices.import_advice(raised, notes)
            if position in printed:
                self._owner.notices.add_text(call._ordinal, printed[position])
            yield call, value, raised

    def _grow(self, result: Result) -> bool:
        """Report whether a call will get more memory if it is sent again. One that is done cannot be."""
        return bool(self.open.get(result.chunk)) and self._owner.grow(self._template, self.stop)

    def _use_small_pages(self, result: Result, failure: Failure) -> bool:
        """Report whether a call that has failed for the size of its output will return it in pages if it is sent again."""
        if not self.open.get(result.chunk) or not self._template.get("output", {}).get("maxBytesIsDefault"):
            return False
        memory = memory_of(self._template)
        if exceeded_workers(failure):
            self._owner.use_small_pages("too few workers can return it at once: upgrade them, or add native ones")
            return True
        # With more memory, a result that does not fit has so many pages that an error serves the user better.
        if lacked_memory_for_output(failure) and memory <= COMMON_MEMORY:
            self._owner.use_small_pages(f"a job with {memory >> 20} MiB of memory cannot return it at once: give it more")
            return True
        return False

    def _read_output(self, result: Result, divisible: bool) -> memoryview:
        """Return all pages of an output. Dividing a batch takes less work than computing it again for each page."""
        first, count, checksum = read_page(result._read(self.stop))
        if count == 1:
            return first
        if len(first) > WHOLE_BYTES and (count - 1) * len(first) > memory_of(self._template):
            raise DecodeError(f"it claims {count} outputs of {len(first)} bytes, which exceed the job's memory")
        if divisible or count > MAX_PAGES:
            raise DecodeError(f"it needs {count} outputs of {len(first)} bytes, and the limit is {MAX_PAGES}; return less from each call")
        wave = next(wave for wave in reversed(self.input.waves) if wave.first <= result.chunk)
        chunk = wave.chunks()[result.chunk - wave.first]
        _, groups = decode(chunk.data)
        chunks = [Chunk(encode((page, groups)), files=chunk.files) for page in range(1, count)]
        submitted = _submit.submit(self._channel, self._spec, chunks, Stop(), patient=True)["id"]
        number = self._totals.submitted(len(chunks))
        try:
            hold = Hold(self._channel, submitted, math.inf, self.stop)
            results = {result.chunk: result for result in itertools.chain(hold.early(), hold.rest())}
        except BaseException:
            abandon(self._channel, submitted, "the calls were cancelled")
            raise
        self._count(number, len(chunks), hold.status)
        if hold.status.state != "completed":
            raise DecodeError(f"pipeline {submitted}, which computes the rest of this large result, did not complete")
        self._owner.notices.add_unverified(self._totals.warning_for(hold.status.report))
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
        if isinstance(error, FileNotFoundError) and not self._files:
            error._remote_message += missing_file_advice(error.filename)
        vars(error).setdefault("item", call.item)
        vars(error).setdefault("keywords", call.keywords)
        return None, error

    def _failures(self, batch: Batch, result: Result, retry: bool) -> Iterator[Outcome]:
        failure = job_failure(self._channel, result, self.stop)
        if retry and _depends_on_calls(failure):
            self._split(batch)
            return
        if (lacked_memory(failure) and self._grow(result)) or self._use_small_pages(result, failure):
            self._retries.append(batch)
            return
        remedy = failure_advice(failure, self._template)
        failure = without_flags(failure)
        details = "".join(f"\n  | {line}" for line in failure.stderr.splitlines())
        for call in batch:
            yield call, None, JobFailedError(f"{_text(call)} failed in job {result.job}: {failure.cause}{remedy}{details}", failure)

    def _split(self, batch: Batch) -> None:
        if calls := [call for call in batch if call._setup]:
            self._retries += [calls[part.start : part.stop] for part in split(len(calls))]


def _depends_on_calls(failure: Failure) -> bool:
    """Report whether the parts of a failed batch may succeed."""
    return bool(failure.status) or exceeded_workers(failure)


def _vacancy() -> Future[Any]:
    """Return a cancelled future without a setup, which keeps the position of a call that has left its batch."""
    future: Future[Any] = Future((), {}, 0, 0)
    future.cancel()
    return future


def _text(call: Future[Any]) -> str:
    assert call._setup is not None
    return call_text(call._setup.code.name, call.item, call.keywords)


def _unreadable(call: Future[Any], job: str, error: Exception) -> DataError:
    detail = error if isinstance(error, DecodeError) else type(error).__name__
    return DataError(f"cannot read the result of {_text(call)} from job {job}: {detail}")
