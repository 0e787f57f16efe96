"""Runs Python functions as verified jobs."""

import collections
import concurrent.futures
import dataclasses
import functools
import itertools
import operator
import os
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from types import TracebackType
from typing import Any, ParamSpec, TypeVar, get_args

from .._analysis._choice import RUNTIME_OF
from .._analysis._installed import Installed
from .._analysis._packages import read_packages
from .._functions._calls import Function, Preparer, Setup
from .._functions._disclosure import Mode, Preview
from .._pipelines import _termination
from .._pipelines._client import Client
from .._pipelines._hold import HOLD_SECONDS, check_hold
from .._pipelines._options import Options
from .._pipelines._report import Report
from .._process import PerProcess
from ._batching import MAX_SIZE
from ._declared import Declared, Paths
from ._file_plan import Wishes
from ._future import ITEM_BITS, Future, cancel_each
from ._outputs import Outputs
from ._runtime import Runtime
from ._scheduler import More, Scheduler
from ._seeds import Default, choose_seeds

P = ParamSpec("P")
T = TypeVar("T")

SLICE_BYTES = 32 << 20


class Executor(concurrent.futures.Executor):
    """Runs functions on a deployment's workers, in batches whose results are verified.

    It takes the arguments of ProcessPoolExecutor, so a number in the place of client is max_workers. That and
    mp_context have no effect. initializer runs before each batch, and max_tasks_per_child limits a batch's calls.

    inputs lists the files and directories that calls may read, and outputs those that they may change. Calls use their
    usual paths. Workers can read all of inputs, and the names and sizes in outputs.

    client defaults to Client(). packages lists packages beyond those that the code imports, each as an installed name,
    a directory or a wheel. memory_bytes fixes the memory of a job. seed selects the random numbers of all calls. By
    default they differ between the executors of a process, and with None also between runs.
    Outcomes wait for the referee's checks. hold limits that wait, in seconds, while their pipeline is still computing and has
    neither a bound nor a caught worker.

    A value that looks like a credential is withheld unless the code needs it. credentials says what happens then:
    "warn" raises a CredentialWarning before the upload, and "refuse" a TransferError. "send" withholds nothing.
    """

    def __init__(
        self,
        client: Client | int | None = None,
        mp_context: object = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        *,
        max_workers: int | None = None,
        max_tasks_per_child: int | None = None,
        inputs: Paths = (),
        outputs: Paths = (),
        packages: Sequence[str | os.PathLike[str]] = (),
        options: Options | None = None,
        memory_bytes: int = 0,
        seed: int | Default | None = Default.SEED,
        hold: float = HOLD_SECONDS,
        credentials: Mode = "warn",
    ) -> None:
        if credentials not in get_args(Mode):  # The value is not shown, because it may be a real credential.
            raise ValueError("credentials must be 'warn', 'refuse' or 'send'; pass a token to shardy.Client")
        check_hold(hold)
        if client is not None and not isinstance(client, Client):
            if max_workers is not None or not hasattr(client, "__index__"):
                raise TypeError(f"the first argument is {client!r}: pass a shardy.Client, or max_workers once")
            max_workers = client
            client = None
        for name, count in (("max_workers", max_workers), ("max_tasks_per_child", max_tasks_per_child)):
            if count is not None and operator.index(count) < 1:
                raise ValueError(f"{name} is {count}: want None or at least 1")
        if initializer is not None and not callable(initializer):
            raise TypeError(f"initializer is {initializer!r}: pass a function")
        if isinstance(packages, str | os.PathLike):
            raise TypeError(f"packages is {packages!r}: pass a list")
        if seed not in (None, Default.SEED) and (type(seed) is not int or seed < 0):
            raise ValueError(f"seed is {seed!r}: want None or an integer that is not negative")
        declared = Declared(inputs, outputs, credentials)
        self._has_files = bool(declared.roots)
        self._client, self._owns_client = client or Client(), client is None
        channel = self._client._channel
        runtime = Runtime(channel, options or Options(), memory_bytes)
        listed = read_packages([name for name in packages if name not in RUNTIME_OF], runtime.provides)
        installed = Installed(runtime.provides, listed, runtime.catalog, runtime.choose)
        for module in RUNTIME_OF.intersection(packages):
            installed.request(module)
        initialize = None if initializer is None else functools.partial(initializer, *initargs)
        calls = max_tasks_per_child or MAX_SIZE
        self._max_workers = max_workers or os.cpu_count() or 1  # Programs read this attribute of ProcessPoolExecutor.
        self._scheduler = PerProcess(
            lambda: Scheduler(channel, runtime, options or Options(), installed, choose_seeds(seed), hold, calls, Outputs(declared))
        )
        self._totals = runtime.totals
        self._submissions = itertools.count()
        self._lock = PerProcess(threading.RLock)  # It guards the fields below.
        self._preparer = PerProcess(lambda: Preparer(runtime.provides, installed, initialize, credentials))
        self._last_setup: Setup | None = None
        _termination.update(expected=True)  # Another thread may submit the calls.

    def __enter__(self) -> "Executor":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        """Wait for all calls, or cancel them if the block has raised an exception."""
        self._shutdown(wait=True, cancel=error is not None)
        if error is None or (isinstance(error, SystemExit) and not error.code):
            self._check_corrections()
            self._scheduler.get().outputs.raise_unnoticed()

    @property
    def report(self) -> Report:
        """The sums over all pipelines so far. max_wrong_per_million and caught_workers are the highest of any one pipeline."""
        return self._totals.report()

    @property
    def statement(self) -> str:
        """The report in words. Its chunks are batches of calls."""
        return self._totals.statement()

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Schedule fn(*args, **kwargs). Raise TransferError if the function or an argument cannot be sent."""
        return self._submit(fn, args, kwargs, series=None)

    def _submit(self, fn: Callable[..., T], args: tuple[Any, ...], kwargs: dict[str, Any], series: int | None) -> Future[T]:
        """Schedule a call, alone or in a series whose later calls wait for results."""
        with self._lock.get():
            function = Function(self._preparer.get(), fn)
            future: Future[T] = Future(args, kwargs, function.argument(args, kwargs), next(self._submissions) << ITEM_BITS)
        if series is not None:
            future._series = series
        self._queue(function, [future], More.NEVER if series is None else More.AFTER_RESULTS)
        return future

    def preview(self, fn: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> Preview:
        """Return all that submit would send for the same arguments, and send none of it."""
        with self._lock.get():
            function = Function(self._preparer.get(), fn)
            function.argument(args, kwargs)
            return function.preview()

    def submit_all(self, fn: Callable[..., T], *iterables: Iterable[Any]) -> list[Future[T]]:
        """Schedule the calls of map(fn, *iterables), and return their futures. The function is captured only once."""
        futures: list[Future[T]] = []
        try:
            for part in self._slices(fn, iterables, MAX_SIZE, More.AT_ONCE):
                futures += part
        except BaseException:
            cancel_each(futures)
            raise
        return futures

    def map(
        self, fn: Callable[..., T], *iterables: Iterable[Any], timeout: float | None = None, chunksize: int = 1, buffersize: int | None = None
    ) -> Generator[T, None, None]:
        """Yield the results of fn for the items in order. Closing the iterator, or an exception from it, cancels the other calls.

        All items are read at once unless buffersize limits the calls whose results have not been yielded. chunksize has no effect,
        because the executor chooses the size of batches. The last result waits for the end of the referee's checks.
        """
        deadline = None if timeout is None else time.monotonic() + timeout
        if buffersize is None:
            return self._results(collections.deque(self.submit_all(fn, *iterables)), iter(()), 0, deadline)
        if buffersize < 1:
            raise ValueError(f"buffersize is {buffersize}: want None or at least 1")
        step = min(-(-buffersize // 2), MAX_SIZE)
        slices = self._slices(fn, iterables, step, More.AFTER_RESULTS if buffersize > 1 else More.NEVER)
        return self._results(collections.deque(next(slices, ())), slices, buffersize - step, deadline)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuse further calls. cancel_futures cancels all that are not done. Raise CorrectedError if a delivered result was wrong."""
        self._shutdown(wait, cancel_futures)
        self._check_corrections()
        if wait:
            self._scheduler.get().outputs.raise_unnoticed()

    def _shutdown(self, wait: bool, cancel: bool) -> None:
        self._scheduler.get().close()
        if cancel:
            self._scheduler.get().cancel_all()
        if not wait:
            return
        try:
            self._scheduler.get().join(cancel)
        except KeyboardInterrupt:
            self._scheduler.get().cancel_all()
            raise
        _termination.update()
        if self._owns_client:
            self._client.close()
        self._scheduler.get().notices.show()

    def _check_corrections(self) -> None:
        if self._scheduler.get().corrections:
            raise self._scheduler.get().correction()

    def _slices(self, fn: Callable[..., T], iterables: Sequence[Iterable[Any]], size: int, more: More) -> Iterator[list[Future[T]]]:
        """Queue the calls in slices, so that workers start while later items are read, and yield the futures of each."""
        if not iterables:
            raise TypeError("map needs at least one iterable")
        with self._lock.get():
            function = Function(self._preparer.get(), fn)
        futures: list[Future[T]] = []
        held = 0
        series = next(self._submissions)
        for ordinal, args in enumerate(zip(*iterables, strict=False), series << ITEM_BITS):
            with self._lock.get():
                argument = function.argument(args, {})
            futures.append(Future(args, {}, argument, ordinal))
            held += len(argument) if type(argument) is bytes else 0
            if len(futures) == size or held >= SLICE_BYTES or function.is_full():
                self._queue(function, futures, more)
                if function.is_full():
                    with self._lock.get():
                        function = Function(self._preparer.get(), fn)
                yield futures
                futures, held = [], 0
        if futures:
            self._queue(function, futures, More.NEVER)
        self._scheduler.get().end_series(series)
        if futures:
            yield futures

    def _queue(self, function: Function, futures: list[Future[Any]], more: More) -> None:
        with self._lock.get():
            setup, last = function.setup(), self._last_setup
            if self._has_files:
                setup = dataclasses.replace(setup, code=dataclasses.replace(setup.code, cwd=os.getcwd()))
            # Equal setups and equal code become one object, so that a loop of submit keeps one copy of a large value.
            if last and setup.code == last.code:
                setup = dataclasses.replace(setup, code=last.code)
            self._last_setup = setup = last if last and setup == last else setup
        notices = self._scheduler.get().notices
        for future in futures:
            future._setup = setup
            future._notices = notices
            if self._has_files:
                future._wishes = Wishes((future.item, future.keywords), future._size())
        self._scheduler.get().add(setup.code, futures, more)

    def _results(
        self, futures: collections.deque[Future[T]], slices: Iterator[list[Future[T]]], refill_at: int, deadline: float | None
    ) -> Generator[T, None, None]:
        try:
            while True:
                while len(futures) <= refill_at and (more := next(slices, None)):
                    futures += more
                if not futures:
                    break
                # A caller such as zip never asks for a value after the last one, so this is the last chance to raise an error.
                if len(futures) == 1:
                    futures[0]._wait(_remaining(deadline))
                    self._scheduler.get().await_checks(futures[0]._series, _remaining(deadline))
                    self._check_corrections()
                value = futures[0].result(_remaining(deadline))
                futures.popleft()
                self._check_corrections()
                yield value
        finally:
            cancel_each(futures)


def _remaining(deadline: float | None) -> float | None:
    return None if deadline is None else deadline - time.monotonic()
