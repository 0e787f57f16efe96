"""Groups an executor's calls into batches, waves and runs, and follows each run in a thread.

A run is one pipeline, and so has one sample. It takes the calls that are waiting when it begins, the rest of their series,
and retries. Its results may be held until it completes, so the end of its input MUST NOT depend on their delivery.
"""

import atexit
import collections
import concurrent.futures
import contextlib
import dataclasses
import enum
import itertools
import math
import os
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .._analysis._installed import Installed
from .._api._channel import Channel, log
from .._api._stop import Stop
from .._api._wire import Message
from .._errors import APIError, CorrectedError, Error
from .._functions._calls import Code
from .._pipelines import _signals, _termination
from .._pipelines._limits import WHOLE_BYTES
from .._pipelines._options import Options, pipeline_spec
from .._pipelines._pipeline import CANCEL_TIMEOUT
from ._batching import STALL, Sample, Sizer
from ._declared import Item
from ._file_plan import Plan, Planner, Wishes
from ._future import Future, cancel_each
from ._notices import Notices
from ._outputs import Outputs
from ._run import Run
from ._runtime import Demand, Runtime
from ._seeds import Seeds
from ._wave import Batch, shared_files

MAX_RUNS = 64  # Each has a stream, and a token may have 256.
MAX_RUNNING_BYTES = 2 << 30
MAX_WAITING_CALLS = 1 << 17
MAX_WAITING_BYTES = 256 << 20
MAX_LANES = 64  # Idle lanes beyond this number are forgotten.
BATCH_BYTES = 512 << 10
BATCH_FILE_BYTES = 4 << 20
WAVE_BYTES = 32 << 20
WAVE_BATCHES = 1024
WAVE_CALLS = 1 << 17
RUN_BYTES = 256 << 20  # A run keeps its input, because it must send it again after a restore.
RUN_BATCHES = 1 << 16  # A pipeline can have that many parts.
CALL_BYTES = 100  # the memory that a run needs for each call beyond its arguments
READ_SECONDS = 1.0  # the time for which an idle run waits for a map's next slice, whose items may depend on its results
OPEN_SECONDS = 12 * 3600  # The orchestrator fails a pipeline whose open input gets no part for a day.
LINGER = 0.002  # seconds for which a loop of submit can fill a wave
GATHER_GAP = 0.05  # While single calls follow each other within so many seconds, a batch waits until it is full.
GATHER_SECONDS = 1.0  # the limit of that wait
BATCHES_PER_WORKER = 8
MAX_RECOVERIES = 2
STOP_SECONDS = 2 * CANCEL_TIMEOUT  # A run must finish its submission before it can cancel the pipeline.
NAMED_CORRECTIONS = 10
# These reasons say that a restore or a deletion has removed something that the executor remembers.
LOST = frozenset({"RESTORED", "BLOB_UNKNOWN", "MODULE_UNKNOWN"})


class More(enum.Enum):
    """Says when the further calls of a series follow."""

    NEVER = enum.auto()
    AT_ONCE = enum.auto()
    AFTER_RESULTS = enum.auto()  # The caller keeps only a window of calls open.


def open_until(more: More, added_at: float, answered_at: float, hold: float) -> float:
    """Return the time until which a run that has all its results waits for further calls of a series.

    A window advances when its results are delivered, which is after the hold or at the pipeline's end. Waiting for the
    hold would slow quick calls down many times, so their pipeline ends instead.
    """
    if more is More.AT_ONCE:
        return added_at + READ_SECONDS
    if more is More.AFTER_RESULTS and answered_at - added_at >= hold:
        return answered_at + hold + READ_SECONDS
    return -math.inf


class Changes(threading.Condition):
    """A condition that counts its notifications, so that a thread which releases it for other work misses none."""

    count = 0

    def notify_all(self) -> None:
        self.count += 1
        super().notify_all()

    @contextlib.contextmanager
    def released(self) -> Iterator[None]:
        self.release()
        try:
            yield
        finally:
            self.acquire()


class Lane:
    """The calls that have the same code. The scheduler's lock guards all fields but those of the template."""

    def __init__(self, scheduler: "Scheduler", code: Code, fuel_limit: int) -> None:
        self.code = code
        self.sizer = Sizer(fuel_limit, shared_bytes=sum(map(len, code.large_steps)))
        self.waiting: collections.deque[Future[Any]] = collections.deque()
        self.retries: collections.deque[Batch] = collections.deque()
        self.taken: Batch = []  # the calls that have left these queues, until a run has them
        self.runs: set[Run] = set()
        self.expected: dict[int, More] = {}  # the series that have further calls
        self.newest = 0  # the highest number of a series so far
        self.admitted = 0  # the value of newest when the latest run began
        self.position = 0  # the number of calls that have left waiting
        self.last_sent = 0.0
        self.last_added = -math.inf
        self.gather_until = 0.0
        self.probed = False  # The empty batch has been sent.
        self.template_lock = threading.Lock()
        self.template: Message | None = None  # guarded by template_lock
        self.template_files = frozenset[Item]()  # those in its shared data; guarded by template_lock
        self.demand = Demand()  # guarded by template_lock
        self.notices = scheduler.notices
        self.outputs = scheduler.outputs
        self.planner = Planner(self.outputs.declared, code.cwd) if code.cwd else None
        self.shared = frozenset[Item]()  # the files that the next wave needs as shared data
        self._plans: dict[Wishes | None, Plan] = {}  # for the calls that the next wave can have
        self._scheduler = scheduler

    def is_idle(self) -> bool:
        return not (self.waiting or self.retries or self.runs)

    def filling(self) -> Run | None:
        """Return the run whose input has not ended. There is at most one."""
        return next((run for run in self.runs if run.input.more), None)

    def next_is_admitted(self) -> bool:
        """Report whether a call is waiting, and belongs to the latest run."""
        return bool(self.waiting) and self.waiting[0]._series <= self.admitted

    def is_stalled(self, now: float) -> bool:
        """Report whether the samples are slow because of their calls, and not because workers are still starting."""
        if self._is_gathering(now):
            return False
        if not (self.waiting and self.template) or any(run.is_probing() for run in self.runs):
            return False
        return now - self.last_sent >= self.sizer.stall_seconds()

    def plan_wave(self) -> None:
        """Look at the files of the next calls. It releases the lock meanwhile, so further calls and retries may arrive."""
        self._plans = {}
        if not self.planner or not (calls := [call._wishes for call in self._next_calls() if call._wishes]):
            return
        examples = [self.retries[0][0], self.retries[-1][-1]] if self.retries else []
        examples += [self.waiting[0], self.waiting[-1]] if self.waiting else []
        with self._scheduler.changed.released():
            plans = self.planner.plan_wave(calls, [call._wishes for call in examples if call._wishes], WAVE_BYTES + BATCH_FILE_BYTES)
        self._plans = plans
        self.shared = plans[calls[0]].shared

    def _next_calls(self) -> Iterable[Future[Any]]:
        if self.retries:
            return itertools.chain.from_iterable(itertools.islice(self.retries, WAVE_BATCHES))
        batches = 0 if self._is_gathering(time.monotonic()) else min(self.sizer.allowed(len(self.waiting)), WAVE_BATCHES)
        return itertools.islice(self.waiting, batches * min(self.sizer.size, self._scheduler.batch_calls))

    def _file_bytes(self, call: Future[Any]) -> float:
        """Return the size of a call's files in its chunk, or infinity if it must wait for another wave."""
        if not self.planner:
            return 0
        return self._plans[call._wishes].size if call._wishes in self._plans else math.inf

    def files_of(self, batch: Batch) -> set[Item] | None:
        if not self.planner:
            return None
        plans = [self._plans[call._wishes] for call in batch] or [self._plans[None]]
        return {item for plan in plans for item in plan.own}

    def take_batches(self) -> tuple[list[Batch], int]:
        """Remove the batches of the next wave from the waiting calls, and return them with their size."""
        batches: list[Batch] = []
        size = calls = 0
        allowed = min(self.sizer.allowed(len(self.waiting)), WAVE_BATCHES)
        while self.next_is_admitted() and len(batches) < allowed and size < WAVE_BYTES and calls < WAVE_CALLS:
            if self._is_gathering(time.monotonic()):
                break
            if self._file_bytes(self.waiting[0]) == math.inf:
                break
            batch, batch_bytes = self._take_batch()
            if batch:
                batches.append(batch)
                size, calls = size + batch_bytes, calls + len(batch)
        self.sizer.sent += len(batches)
        if batches and self.waiting and not self.probed:
            self.probed = True
            batches.insert(0, [])
        return batches, size + CALL_BYTES * calls

    def add(self, calls: Batch, now: float) -> None:
        self.waiting += calls
        self.gather_until = now + GATHER_GAP if len(calls) == 1 and now - self.last_added < GATHER_GAP else 0.0
        self.last_added = now

    def _is_gathering(self, now: float) -> bool:
        is_short = len(self.waiting) < min(self.sizer.next_size(self.position), self._scheduler.batch_calls)
        return is_short and now < min(self.gather_until, self.last_sent + GATHER_SECONDS)

    def _take_batch(self) -> tuple[Batch, int]:
        batch: Batch = []
        size, setup = 0, None
        files = 0
        for _ in range(min(self.sizer.next_size(self.position), len(self.waiting), self._scheduler.batch_calls)):
            call = self.waiting[0]
            size += call._size()
            if call._setup is not setup and call._setup is not None:
                setup = call._setup
                parts = (*setup.steps, setup.initializer, setup.function)
                size += sum(len(part) if type(part) is bytes else 9 for part in parts)
            if (batch and size > BATCH_BYTES) or call._series > self.admitted:
                break
            if (added := self._file_bytes(call)) == math.inf or (batch and files + added > BATCH_FILE_BYTES):
                break
            files += int(added)
            self.taken.append(self.waiting.popleft())
            self.position += 1
            self._scheduler.waiting_calls -= 1
            self._scheduler.waiting_bytes -= call._size()
            if not call.done():
                batch.append(call)
        return batch, size + files

    def take_retries(self) -> tuple[list[Batch], int]:
        """Like take_batches. A batch is divided if its calls now have too many files."""
        batches: list[Batch] = []
        size = 0
        while self.retries and len(batches) < WAVE_BATCHES and size < WAVE_BYTES and self._file_bytes(self.retries[0][0]) < math.inf:
            batch = self.retries[0]
            totals = itertools.accumulate(map(self._file_bytes, batch))
            count = max(len(list(itertools.takewhile(lambda total: total <= BATCH_FILE_BYTES, totals))), 1)
            self.taken += self.retries.popleft()[:count]
            if batch[count:]:
                self.retries.appendleft(batch[count:])
            batches.append(batch[:count])
            size += sum(call._size() + CALL_BYTES + int(self._file_bytes(call)) for call in batches[-1])
        return batches, size

    def started(self, fuel: int) -> None:
        with self._scheduler.changed:
            self.sizer.overhead = fuel
            self.last_sent = time.monotonic()

    def measured(self, samples: list[Sample]) -> None:
        with self._scheduler.changed:
            self.sizer.observe(samples)
            self._scheduler.changed.notify_all()

    def retry(self, batches: list[Batch]) -> None:
        with self._scheduler.changed:
            if not self._scheduler.cancelled:
                self.retries += batches
                self._scheduler.changed.notify_all()
                return
        cancel_each(itertools.chain(*batches))  # cancel_all has missed them, because they were neither open nor waiting.

    def grow(self, template: Message, stop: Stop) -> bool:
        """Give later runs more memory than the template has, if that is possible."""
        memory = self._scheduler.runtime.more_memory(self.code.runtime, template, stop)
        if memory:
            self._change_demand(lambda old: dataclasses.replace(old, memory_bytes=max(old.memory_bytes, memory)))
        return bool(memory)

    def use_small_pages(self, cause: str) -> None:
        """Make later runs return their outputs in pages that suit every worker, and tell the user the cause."""
        if self._change_demand(lambda old: dataclasses.replace(old, small_pages=True)):
            log.warning("a call of %s is computed again for each %d MiB of its result, because %s", self.code.name, WHOLE_BYTES >> 20, cause)

    def _change_demand(self, change: Callable[[Demand], Demand]) -> bool:
        with self.template_lock:
            if change(self.demand) == self.demand:
                return False
            self.demand = change(self.demand)
            self.template = None
        with self._scheduler.changed:
            if run := self.filling():  # A pipeline has only one template.
                run.input.end()
        return True

    def corrected(self, pipeline: str, chunk: int, call: str) -> None:
        with self._scheduler.changed:
            first = not self._scheduler.corrections
            self._scheduler.corrections.setdefault((pipeline, chunk), call)
        if first:
            log.warning("%s", self._scheduler.correction())


class Scheduler:
    """Its dispatcher thread runs only while there are calls. Futures are never settled under its lock, because they run callbacks."""

    def __init__(
        self,
        channel: Channel,
        runtime: Runtime,
        options: Options,
        packages: Installed,
        seeds: Seeds,
        hold: float,
        batch_calls: int,
        outputs: Outputs,
    ) -> None:
        self.outputs = outputs
        self.batch_calls = batch_calls  # the most calls in a batch
        self.notices = Notices(packages.refusals)
        weakref.finalize(self, self.notices.show)  # A program may neither read its futures nor shut down.
        self._channel = channel
        self.runtime = runtime
        self._options = options
        self._packages = packages
        self._seeds = seeds
        self._hold = hold
        self._pid = os.getpid()
        self._local = threading.local()
        self.changed = Changes()  # It guards the fields below, and the lanes.
        self.corrections: dict[tuple[str, int], str] = {}  # by pipeline and chunk, the first call whose wrong outcome was read
        self.waiting_calls = 0
        self.waiting_bytes = 0
        self._lanes: dict[Code, Lane] = {}
        self._runs: set[Run] = set()
        self.cancelled = False  # cancel_all was called.
        self._dispatching = False
        self._closed = False

    def add(self, code: Code, calls: Batch, more: More) -> None:
        """Queue calls. This blocks while too many are waiting, except in a callback, on which the others may depend.

        The calls belong to one series, to which more applies until end_series is called.
        """
        with self.changed:
            if not self._in_callback():
                _signals.wait_for(self.changed, lambda: self.waiting_calls < MAX_WAITING_CALLS and self.waiting_bytes < MAX_WAITING_BYTES)
            if self._closed:
                raise RuntimeError("cannot schedule new futures after shutdown")
            lane = self._lane(code)
            if not lane.waiting:
                self.changed.notify_all()
            lane.add(calls, time.monotonic())
            lane.newest = max(lane.newest, calls[0]._series)
            if more is not More.NEVER:
                lane.expected[calls[0]._series] = more
            self.waiting_calls += len(calls)
            self.waiting_bytes += sum(map(Future._size, calls))
            if not self._dispatching:
                threading.Thread(target=self._dispatch, name="shardy-dispatcher", daemon=True).start()
                self._dispatching = True
                atexit.register(self._cancel_at_exit)
                _termination.actions.get()[self] = lambda _: self._cancel_at_exit()
                _termination.update()

    def end_series(self, series: int) -> None:
        """Stop waiting for further calls of a series."""
        with self.changed:
            for lane in self._lanes.values():
                if lane.expected.pop(series, None):
                    self.changed.notify_all()

    def await_checks(self, series: int, timeout: float | None) -> None:
        """Wait until no pipeline can correct the outcomes that a series has received."""
        with self.changed:
            runs = {run for run in self._runs if series in run.provisional}
            for run in runs:
                run.input.end()  # Another series could keep it open for ever.
            if not _signals.wait_for(self.changed, lambda: runs.isdisjoint(self._runs), timeout):
                raise concurrent.futures.TimeoutError("the referee is still checking the results")

    def correction(self) -> CorrectedError:
        """Return the error that names the corrections."""
        with self.changed:
            chunks = list(self.corrections)
            names = [f"{self.corrections[pipeline, chunk]} in chunk {chunk} of pipeline {pipeline}" for pipeline, chunk in chunks[:NAMED_CORRECTIONS]]
        if len(chunks) > len(names):
            names.append(f"and {len(chunks) - len(names)} more")
        message = f"results were read before their batches were found to be wrong: {', '.join(names)}"
        return CorrectedError(message + "; read the futures again, or repeat the calls with Executor(hold=math.inf)", chunks=chunks)

    def close(self) -> None:
        with self.changed:
            self._closed = True

    def cancel_all(self) -> None:
        with self.changed:
            self.cancelled = True
            lanes = self._lanes.values()
            calls = [call for lane in lanes for batch in (lane.waiting, *lane.retries) for call in batch]
            runs = list(self._runs)
            calls += [call for run in runs for batch in run.open.values() for call in batch]
        cancel_each(calls)
        for run in runs:
            run.cancel()
        with self.changed:
            self.changed.notify_all()

    def join(self, cancelled: bool) -> None:
        """Wait until all calls are done and their pipelines have ended. After cancel_all, the wait is limited."""
        if self._in_callback():
            raise RuntimeError("a future's callback cannot wait for its executor: pass wait=False")
        with self.changed:
            ended = _signals.wait_for(self.changed, lambda: not self._dispatching, STOP_SECONDS if cancelled else None)
        if not ended:
            log.warning('cancelled calls may still be running; find their pipelines with "shardy pipeline list"')

    def _in_callback(self) -> bool:
        return hasattr(self._local, "run")

    def _cancel_at_exit(self) -> None:
        """Cancel the remaining calls. Finishing them would need new threads, which Python does not start at exit."""
        if os.getpid() != self._pid:  # The child of a fork inherits the handler, but the calls are its parent's.
            return
        with self.changed:
            pending = any(lane.waiting or lane.retries or any(run.open for run in lane.runs) for lane in self._lanes.values())
        if pending and self.outputs.declared.outputs and not self.cancelled:
            log.warning("the program has ended before its calls, whose files are not written: use a with block, or call shutdown")
        self.cancel_all()
        self.join(cancelled=True)

    def _lane(self, code: Code) -> Lane:
        lane = self._lanes.get(code)
        if lane is None:
            if len(self._lanes) >= MAX_LANES and (idle := next((key for key, old in self._lanes.items() if old.is_idle()), None)):
                del self._lanes[idle]
            lane = self._lanes[code] = Lane(self, code, self.runtime.fuel_limit)
        return lane

    def _dispatch(self) -> None:
        self._local.run = None  # The callbacks of the calls that fail here run in this thread.
        while True:
            time.sleep(LINGER)
            try:
                self._send_and_wait()
            except BaseException as error:
                self._fail_unsent(error)
            with self.changed:
                if self._is_idle():
                    self._dispatching = False
                    atexit.unregister(self._cancel_at_exit)
                    del _termination.actions.get()[self]
                    self.changed.notify_all()
                    return

    def _is_idle(self) -> bool:
        return all(lane.is_idle() for lane in self._lanes.values())

    def _send_and_wait(self) -> None:
        with self.changed:
            count = self.changed.count
            gathering = any(lane.gather_until > time.monotonic() for lane in self._lanes.values())
            for lane in list(self._lanes.values()):
                self._send_waves(lane)
            if self.changed.count == count and not self._is_idle():
                self.changed.wait(GATHER_GAP if gathering else STALL)
            stalled = [lane for lane in self._lanes.values() if lane.is_stalled(time.monotonic())]
        if stalled:
            self._relieve(stalled)

    def _fail_unsent(self, error: BaseException) -> None:
        """Give the dispatcher's error to the calls that no run has. The runs complete with the input that they have."""
        with self.changed:
            calls: Batch = []
            for lane in self._lanes.values():
                calls += itertools.chain(lane.taken, lane.waiting, *lane.retries)
                lane.taken.clear()
                lane.waiting.clear()
                lane.retries.clear()
            for run in self._runs:
                run.input.end()
            self.waiting_calls = 0
            self.waiting_bytes = 0
            self.changed.notify_all()
        for call in calls:
            call._settle(None, None, error)
            self.outputs.note_failure(call)

    def _relieve(self, lanes: list[Lane]) -> None:
        capacity = 0
        with contextlib.suppress(Error, TimeoutError):  # The runs report an outage.
            tiers = self._channel.call("SystemService/GetStatus", {}, stop=Stop(CANCEL_TIMEOUT)).get("workers", ())
            capacity = BATCHES_PER_WORKER * sum(tier.get("connected", 0) for tier in tiers)
        with self.changed:
            for lane in lanes:
                lane.last_sent = time.monotonic()
                lane.sizer.stalled(sum(run.computing() for run in lane.runs), capacity)

    def _send_waves(self, lane: Lane) -> None:
        if all(run.is_blocked() or not run.is_measuring() for run in lane.runs):
            lane.sizer.sent = min(lane.sizer.sent, 0)  # A run that has failed, was cancelled or is blocked reports no samples.
        while True:
            if lane.filling() or not self._is_full():
                lane.plan_wave()
            run = lane.filling()
            if run and (run.shared != lane.shared or not self._continues(lane, run)):
                run.input.end()
                run = None
            if not run:
                if not lane.waiting:
                    lane.expected.clear()  # A series may have been abandoned. The next calls of any other announce it again.
                if self._is_full():
                    return
                lane.admitted = lane.newest
            position = lane.position
            retried = bool(lane.retries)
            batches, size = lane.take_retries() if retried else lane.take_batches()
            if batches:
                files = list(map(lane.files_of, batches))
                run = run or self._start_run(lane)
                run.add(batches, files, size, retried)
                lane.last_sent = time.monotonic()
            elif lane.position == position:  # Otherwise cancelled calls were removed, which may end the input.
                return
            lane.taken.clear()
            self.changed.notify_all()

    def _is_full(self) -> bool:
        return len(self._runs) >= MAX_RUNS or sum(run.bytes for run in self._runs) >= MAX_RUNNING_BYTES

    def _continues(self, lane: Lane, run: Run) -> bool:
        """Decide whether a run's input stays open. It ends early, because the referee takes a smaller sample until then."""
        now = time.monotonic()
        if run.bytes >= RUN_BYTES or run.chunks >= RUN_BATCHES or run.is_blocked() or now - run.added_at > OPEN_SECONDS:
            return False
        if lane.retries or lane.waiting:
            return bool(lane.retries) or lane.next_is_admitted()
        expected = {more for series, more in lane.expected.items() if series <= lane.admitted}
        if run.computing():
            return bool(expected) or run.expects_retries()
        hold = math.inf if self._options.max_wrong_per_million else self._hold
        return any(now < open_until(more, run.added_at, run.answered_at, hold) for more in expected)

    def _start_run(self, lane: Lane) -> Run:
        shipped = self._packages.files(lane.code.installed).keys() | dict(lane.code.files).keys()
        shipped |= lane.code.installed
        run = Run(self._channel, lane, self.changed, shipped, self.runtime.fuel_limit, self.runtime.totals)
        threading.Thread(target=self._follow, args=(lane, run), name="shardy-run", daemon=True).start()
        lane.runs.add(run)
        self._runs.add(run)
        return run

    def _follow(self, lane: Lane, run: Run) -> None:
        self._local.run = run
        try:
            self._compute(lane, run)
        except BaseException as error:
            run.fail(error)
        finally:
            run.finish()
            with self.changed:
                lane.runs.remove(run)
                self._runs.remove(run)
                self.changed.notify_all()

    def _compute(self, lane: Lane, run: Run) -> None:
        """Compute a run. Calls take effect only on delivery, so it is repeated if the orchestrator has lost the pipeline or its code."""
        template = None
        for attempt in range(MAX_RECOVERIES + 1):
            try:
                with lane.template_lock:
                    if attempt and lane.template is template:  # Otherwise another run has replaced it.
                        lane.template = None
                        self.runtime.refresh()
                    template = lane.template
                    if template is None or lane.template_files != run.shared:
                        packages = self._packages.files(lane.code.installed)
                        given = shared_files(lane.code, self.outputs.declared, run.shared)
                        template = self.runtime.template(lane.code, packages, given, self._seeds, lane.demand, run.stop)
                    lane.template = template
                    lane.template_files = run.shared
                spec = pipeline_spec(self._options, template) | {"name": self._options.name or lane.code.name[-60:]}
                run.compute(spec, self._hold, wait_for_check=self._options.wait_for_check)
                return
            except APIError as error:
                if error.reason not in LOST or attempt == MAX_RECOVERIES:
                    raise
                cause = error if error.reason == "RESTORED" else "the orchestrator no longer has their code or data"
                log.warning("submitting the open calls of %s again: %s", lane.code.name, cause)
