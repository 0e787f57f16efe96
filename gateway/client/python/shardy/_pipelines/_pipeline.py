"""A handle for a pipeline on the orchestrator."""

import atexit
import contextlib
import itertools
import os
import signal
import threading
import warnings
from collections.abc import Callable, Generator, Iterator
from types import TracebackType

from .._api._channel import Channel, Kind, log
from .._api._stop import Stop, Stopped
from .._api._wire import BlobRef
from .._errors import APIError, Error, Failure, NotFoundError, PipelineError, VerificationWarning, user_level
from .._process import PerProcess
from . import _signals, _submit, _termination
from ._explain import pipeline_wait
from ._hold import HOLD_SECONDS, Hold, check_hold
from ._inputs import Parts
from ._options import fuel_limit
from ._order import Reorderer
from ._progress import Progress, parse_progress, read_progress
from ._report import warning_for
from ._results import Result, job_failure, list_failures, watch
from ._unchecked import CHANGED, Unchecked

CANCEL_TIMEOUT = 3.0
REPORTED_FAILURES = 20


def abandon(channel: Channel, pipeline: str, reason: str) -> None:
    """Try briefly to cancel a pipeline whose results nobody will read."""
    try:
        _submit.cancel(channel, pipeline, reason, Stop(CANCEL_TIMEOUT))
    except NotFoundError:
        pass  # A restore has lost the pipeline.
    except (Error, TimeoutError) as error:
        log.warning('pipeline %s may still be running; cancel it with "shardy pipeline cancel": %s', pipeline, error)


class Pipeline:
    """A submitted pipeline. As a context manager, it cancels the pipeline if the block raises an exception."""

    def __init__(self, channel: Channel, id: str, *, owned: bool, wait_for_check: bool = False) -> None:
        self.id = id
        self._unchecked = Unchecked(id, accepted=not wait_for_check)
        self._channel = channel
        self._pid = os.getpid()
        self._owned = owned  # Nobody else would continue the pipeline, so an interruption cancels it.
        self._upload: threading.Thread | None = None
        self._upload_stop = Stop()
        self._warned = False
        self._lock = PerProcess(threading.Lock)
        self._upload_error: BaseException | None = None  # guarded by _lock
        self._readers: set[Stop] = set()  # the calls to interrupt if the upload fails; guarded by _lock

    def __repr__(self) -> str:
        return f"<Pipeline {self.id}>"

    def __enter__(self) -> "Pipeline":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if self._is_inherited():
            return
        if error is None:
            self.finish_upload()
        elif not isinstance(error, PipelineError):
            self._abandon(f"the client stopped with {type(error).__name__}")

    def status(self) -> Progress:
        """Return the current state."""
        return parse_progress(self._channel.call("PipelineService/GetPipeline", {"id": self.id})["pipeline"])

    def wait(self, progress: Callable[[Progress], object] | None = None, timeout: float | None = None) -> Progress:
        """Wait for the end, and pass each new state to progress. Raise PipelineError unless the pipeline completes.

        That includes the referee's first check. Raise CorrectedError if it changes results that this handle has delivered.
        """
        return self._wait(progress, timeout, until_offer=False)

    def _wait_for_results(self, progress: Callable[[Progress], object] | None = None, timeout: float | None = None) -> None:
        """Like wait, but return as soon as results would not wait either."""
        self._wait(progress, timeout, until_offer=self._unchecked.accepted)

    def _wait(self, progress: Callable[[Progress], object] | None, timeout: float | None, *, until_offer: bool) -> Progress:
        last = None
        with self._reading(timeout) as stop:
            wait = pipeline_wait(self._channel, self.id)
            messages = self._channel.stream("PipelineService/WatchPipeline", lambda: {"id": self.id}, stop, wait)
            with contextlib.closing(messages):
                for message in filter(None, messages):
                    if (state := parse_progress(message["pipeline"])) != last and progress:
                        progress(state)
                    last = state
                    self._unchecked.check(state)
                    if until_offer and state.check_due:
                        return state
            final = self._require_completed(last or self._status(stop), stop)
            self._warn_if_unverified(final)
            return final

    def results(self, *, ordered: bool = False, timeout: float | None = None, hold: float = HOLD_SECONDS) -> Generator[Result, None, None]:
        """Yield the results as they complete, or in the order of the chunks. Raise PipelineError unless the pipeline completes.

        Chunks that failed within max_failures are yielded once the pipeline has completed. Without ordered, a later result for a
        chunk replaces an earlier one. With it, results wait for the referee's checks, for hold seconds if the pipeline is still
        computing by then and has neither a bound nor a caught worker. The correction of a yielded result raises CorrectedError.

        If the first check needs hours more, the results end before it with a VerificationWarning, unless the options have
        wait_for_check. The pipeline keeps running, and wait reports the check.
        """
        check_hold(hold)
        with self._reading(timeout) as stop:
            held = Reorderer(self.id, ordered)
            final = yield from (self._in_order(held, hold, stop) if ordered else self._as_completed(held, stop))
            self._unchecked.check(final)
            pending = self._unchecked.pending(final)
            if not ordered:
                self._warn_if_unchecked(final)
            for result in held.rest(pending or final.state == "completed"):
                if not result.ok:
                    result.failure = job_failure(self._channel, result, stop)
                yield result
            if pending:
                return
            self._require_completed(final, stop)
            log.info("pipeline %s: %s", self.id, final.statement)
            self._warn_if_unverified(final)

    def read(self, timeout: float | None = None) -> bytes:
        """Wait as results does, and return the outputs in order. A failed chunk raises an error, also within max_failures."""
        self._wait_for_results(timeout=timeout)
        return b"".join(result.data for result in self.results(ordered=True))

    def failures(self) -> Iterator[Failure]:
        """Yield the chunks that have failed so far."""
        return list_failures(self._channel, self.id, Stop())

    def cancel(self, reason: str = "cancelled by the Python client") -> bool:
        """Cancel the pipeline, which keeps its verified outputs. Return False if it had already completed or failed."""
        if not self._is_inherited():
            self._upload_stop.set()
        return _submit.cancel(self._channel, self.id, reason, Stop())

    def resume(
        self, *, fuel: int | float = 0, time_limit: float = 0, memory_bytes: int = 0, max_output_bytes: int = 0, max_failures: int | None = None
    ) -> None:
        """Continue a pipeline that has failed or was cancelled, optionally with other limits. Chunks in segments keep their states."""
        limits = {"fuelLimit": str(fuel_limit(fuel, time_limit)), "memoryBytes": memory_bytes, "maxOutputBytes": max_output_bytes, "maxFailures": max_failures}
        self._channel.call("PipelineOutcomeService/ResumePipeline", {"id": self.id, **limits}, Kind.COMMAND)

    def finish_upload(self) -> None:
        """Wait until the orchestrator has the whole input, and raise the error that prevented that."""
        if self._upload and self._is_inherited():
            raise RuntimeError(f"process {self._pid} uploads the input of {self.id}: call finish_upload there")
        with self._reading(None):
            if self._upload:
                _signals.join(self._upload)

    def _as_completed(self, held: Reorderer, stop: Stop) -> Generator[Result, None, Progress]:
        # The history of a pipeline that has ended is read in full, so that no result is yielded that a later one replaces.
        running = self._status(stop).state == "running"
        with contextlib.closing(watch(self._channel, self.id, stop, self._unchecked)) as results:
            for result in results:
                held.add(result)
                if running:
                    yield from held.ready(result.chunk)
        return self._status(stop)

    def _in_order(self, held: Reorderer, seconds: float, stop: Stop) -> Generator[Result, None, Progress]:
        hold = Hold(self._channel, self.id, seconds, stop, feedback=True, unchecked=self._unchecked)
        with contextlib.closing(hold.early()) as early:
            yield from self._release(held, early)
            self._warn_if_unchecked(hold.status)  # The caller may not ask for more than the last result.
            yield from self._release(held, hold.rest())
        return hold.status

    @staticmethod
    def _release(held: Reorderer, results: Iterator[Result]) -> Iterator[Result]:
        for result in results:
            held.add(result)
            yield from held.ready(result.chunk)

    def _warn_if_unchecked(self, status: Progress) -> None:
        if self._unchecked.pending(status):
            warnings.warn(self._unchecked.warning(status), VerificationWarning, stacklevel=user_level())

    def _warn_if_unverified(self, final: Progress) -> None:
        message = f"pipeline {self.id}: {CHANGED}" if final.unchecked_output_changed else warning_for(final.report)
        if message and not self._warned:
            self._warned = True
            warnings.warn(message, VerificationWarning, stacklevel=user_level())

    def _is_inherited(self) -> bool:
        """Report whether the handle came through a fork. The parent still uploads the input and reads the results."""
        return os.getpid() != self._pid

    def _output_refs(self, stop: Stop) -> tuple[list[BlobRef], Progress]:
        """Wait until the pipeline has completed, and return the references of its outputs in order, and its state."""
        latest = {result.chunk: result._ref for result in watch(self._channel, self.id, stop)}
        final = self._require_completed(self._status(stop), stop)
        return [ref for _, ref in sorted(latest.items()) if ref], final

    def _status(self, stop: Stop) -> Progress:
        return read_progress(self._channel, self.id, stop)

    def _require_completed(self, state: Progress, stop: Stop) -> Progress:
        if state.state == "completed":
            return state
        failures = itertools.islice(list_failures(self._channel, self.id, stop, REPORTED_FAILURES), REPORTED_FAILURES)
        raise PipelineError(self.id, state.state, state.detail, list(failures))

    @contextlib.contextmanager
    def _reading(self, timeout: float | None) -> Iterator[Stop]:
        """Run a block that waits for the pipeline. An error of the upload ends it, and takes precedence over its own."""
        stop = Stop(timeout)
        with self._lock.get():
            self._readers.add(stop)
            if self._upload_error:
                stop.set()
        if self._owned and not self._is_inherited():
            _termination.actions.get()[stop] = self._terminate
            _termination.update()
        try:
            yield stop
        except KeyboardInterrupt:
            if self._owned and not self._is_inherited():
                self._abandon("the client was interrupted")
            raise
        except (Stopped, PipelineError):
            if not self._upload_error:
                raise
        finally:
            if _termination.actions.get().pop(stop, None):
                _termination.update()
            with self._lock.get():
                self._readers.discard(stop)
        if self._upload and self._upload_error:
            self._upload.join()  # The thread may still be cancelling the pipeline.
            raise self._upload_error

    def _terminate(self, number: int) -> None:
        """A pipeline that has its whole input outlives the terminal, because the user can attach to it again."""
        if number == signal.SIGTERM or (self._upload and self._upload.is_alive()):
            self._abandon("the client was terminated")

    def _abandon(self, reason: str) -> None:
        self._upload_stop.set()
        abandon(self._channel, self.id, reason)

    def _start_upload(self, parts: Parts) -> None:
        self._upload = threading.Thread(target=self._run_upload, args=(parts,), name="shardy-upload", daemon=True)
        atexit.register(self._finish_at_exit)
        self._upload.start()

    def _finish_at_exit(self) -> None:
        if not (self._is_inherited() or self._upload_stop.is_set() or self._upload_error):
            self.finish_upload()

    def _run_upload(self, parts: Parts) -> None:
        try:
            _submit.add_rest(self._channel, self.id, parts, self._upload_stop)
        except Stopped:
            pass
        except BaseException as error:
            if not (isinstance(error, APIError) and error.reason == "PIPELINE_ENDED"):  # Readers report why it has ended.
                self._fail_upload(error)
        finally:
            atexit.unregister(self._finish_at_exit)

    def _fail_upload(self, error: BaseException) -> None:
        with self._lock.get():
            self._upload_error = error
        if self._owned:
            abandon(self._channel, self.id, "the client could not complete the input")
        with self._lock.get():
            for reader in self._readers:
                reader.set()
