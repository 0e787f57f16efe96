"""Offers the interface of multiprocessing.Pool on top of an Executor."""

import collections
import concurrent.futures
import itertools
import multiprocessing
import os
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sized
from types import TracebackType
from typing import Any, Generic, TypeVar

from .._execution._executor import Executor, _remaining
from .._execution._future import Future
from .._execution._scheduler import More
from .._pipelines import _signals
from .._pipelines._report import Report
from .._process import require_process
from ._serial import Serial, when_done

T = TypeVar("T")

MAX_UNREAD = 1 << 14  # imap reads this many items ahead of its results, because its input may be endless.

Callback = Callable[[Any], object] | None

_TERMINATED = "the pool was terminated before the result arrived: read it within the with block, or call close and join"


class Pool:
    """Replaces multiprocessing.Pool. Further keywords are those of Executor.

    processes, context and chunksize have no effect. Callbacks run one at a time, in a thread of the pool.
    """

    def __init__(
        self,
        processes: int | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        maxtasksperchild: int | None = None,
        context: object = None,
        **arguments: Any,
    ) -> None:
        _require_positive("processes", processes)
        _require_positive("maxtasksperchild", maxtasksperchild)
        arguments = {"max_workers": processes, "max_tasks_per_child": maxtasksperchild, **arguments}
        self._executor = Executor(initializer=initializer, initargs=initargs, **arguments)
        self._processes = self._executor._max_workers  # Programs read this attribute of multiprocessing.Pool.
        self._callbacks = Serial()
        self._changed = threading.Condition()  # It guards the fields below, and those of the results and iterators.
        self._open: set[Future[Any]] = set()
        self._busy: set[Any] = set()  # the results that are not ready, and the iterators that are reading items
        self._error: BaseException | None = None  # the first from a callback, until it is raised
        self._closed = False
        self._joining = False
        self._terminated = False

    def __enter__(self) -> "Pool":
        self._require_running()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if error is None or (isinstance(error, SystemExit) and not error.code):
            self.terminate()
            return
        self._stop()
        self._executor.__exit__(kind, error, traceback)

    @property
    def report(self) -> Report:
        return self._executor.report

    @property
    def statement(self) -> str:
        return self._executor.statement

    def apply(self, func: Callable[..., T], args: Iterable[Any] = (), kwds: Mapping[str, Any] | None = None) -> T:
        return self.apply_async(func, args, kwds).get()

    def apply_async(
        self,
        func: Callable[..., T],
        args: Iterable[Any] = (),
        kwds: Mapping[str, Any] | None = None,
        callback: Callback = None,
        error_callback: Callback = None,
    ) -> "AsyncResult[T]":
        self._require_running()
        calls = self._track([self._executor.submit(func, *args, **(kwds or {}))])
        return AsyncResult(self, calls, callback, error_callback, is_map=False)

    def map(self, func: Callable[[Any], T], iterable: Iterable[Any], chunksize: int | None = None) -> list[T]:
        return self.map_async(func, iterable, chunksize).get()

    def map_async(
        self,
        func: Callable[[Any], T],
        iterable: Iterable[Any],
        chunksize: int | None = None,
        callback: Callback = None,
        error_callback: Callback = None,
    ) -> "AsyncResult[list[T]]":
        return self.starmap_async(func, zip(iterable), chunksize, callback, error_callback)

    def starmap(self, func: Callable[..., T], iterable: Iterable[Iterable[Any]], chunksize: int | None = None) -> list[T]:
        return self.starmap_async(func, iterable, chunksize).get()

    def starmap_async(
        self,
        func: Callable[..., T],
        iterable: Iterable[Iterable[Any]],
        chunksize: int | None = None,
        callback: Callback = None,
        error_callback: Callback = None,
    ) -> "AsyncResult[list[T]]":
        self._require_running()
        calls: list[Future[T]] = []
        for width, rows in itertools.groupby([tuple(row) for row in iterable], len):
            if width:
                calls += self._track(self._executor.submit_all(func, *zip(*rows, strict=True)))
            else:
                calls += self._track([self._executor.submit(func) for _ in rows])
        return AsyncResult(self, calls, callback, error_callback, is_map=True)

    def imap(self, func: Callable[[Any], T], iterable: Iterable[Any], chunksize: int = 1) -> "IMapIterator[T]":
        _require_positive("chunksize", chunksize)
        return IMapIterator(self, func, iterable, ordered=True)

    def imap_unordered(self, func: Callable[[Any], T], iterable: Iterable[Any], chunksize: int = 1) -> "IMapIterator[T]":
        _require_positive("chunksize", chunksize)
        return IMapIterator(self, func, iterable, ordered=False)

    def close(self) -> None:
        """Refuse further calls."""
        with self._changed:
            self._closed = True

    def terminate(self) -> None:
        """Cancel the calls that are not done. If all are done, wait for the referee's checks, as join does."""
        self._shutdown(cancel=self._stop())

    def join(self) -> None:
        """Wait for all calls, callbacks and checks. Raise CorrectedError if a result that was read has been replaced."""
        if self._callbacks.is_current():
            raise RuntimeError("a callback cannot wait for its pool: call join in the main thread")
        with self._changed:
            if not self._closed:
                raise ValueError("Pool is still running: call close or terminate before join")
            self._joining = True
            self._changed.notify_all()
            for holder in self._busy:
                require_process(holder._pid)
            _signals.wait_for(self._changed, lambda: not self._busy or self._terminated)
        self._shutdown(cancel=False)

    def _require_running(self) -> None:
        if self._closed:
            raise ValueError("Pool not running")

    def _track(self, calls: list[Future[T]]) -> list[Future[T]]:
        with self._changed:
            self._open.update(calls)
            terminated = self._terminated
        for call in calls:
            call.add_done_callback(self._untrack)
            if terminated:
                call.cancel()
        return calls

    def _untrack(self, call: Any) -> None:
        with self._changed:
            self._open.remove(call)

    def _release(self, holder: object) -> None:
        with self._changed:
            self._busy.remove(holder)
            self._changed.notify_all()

    def _stop(self) -> bool:
        """Wake all that wait for results, and report whether some calls are not done."""
        with self._changed:
            self._closed = True
            self._terminated = True
            self._changed.notify_all()
            return not all(call.done() for call in self._open)

    def _shutdown(self, cancel: bool) -> None:
        self._executor.shutdown(cancel_futures=cancel)
        self._callbacks.join()
        self._check()

    def _check(self) -> None:
        self._executor._check_corrections()
        with self._changed:
            error = self._error
            self._error = None
        if error:
            raise error

    def _wait(self, pid: int, condition: Callable[[], object], timeout: float | None) -> bool:
        with self._changed:
            if not condition():
                require_process(pid)
            _signals.wait_for(self._changed, lambda: condition() or self._terminated, timeout)
            return bool(condition())

    def _require(self, pid: int, condition: Callable[[], object], timeout: float | None) -> None:
        if not self._wait(pid, condition, timeout):
            raise multiprocessing.TimeoutError(_TERMINATED) if self._terminated else multiprocessing.TimeoutError()


class AsyncResult(Generic[T]):
    """The outcome of a call or a map. That of a map is ready only after the referee's checks."""

    def __init__(self, pool: Pool, calls: list[Future[Any]], callback: Callback, error_callback: Callback, *, is_map: bool) -> None:
        self._pool = pool
        self._pid = os.getpid()
        self._calls = calls
        self._callback = callback
        self._error_callback = error_callback
        self._is_map = is_map
        if calls:  # As in multiprocessing, an empty map is ready at once, and runs no callback.
            with pool._changed:
                pool._busy.add(self)
            # A map waits for its checks in a thread of its own, so that it does not delay other callbacks.
            when_done(calls, lambda: Serial().add(self._await_checks) if is_map else self._deliver())

    def ready(self) -> bool:
        return self not in self._pool._busy

    def successful(self) -> bool:
        if not self.ready():
            raise ValueError("the result is not ready: call wait first")
        return self._failure() is None

    def wait(self, timeout: float | None = None) -> None:
        self._pool._wait(self._pid, self.ready, timeout)

    def get(self, timeout: float | None = None) -> T:
        self._pool._require(self._pid, self.ready, timeout)
        self._pool._check()
        return self._value()

    def _value(self) -> T:
        value: Any = [call.result() for call in self._calls] if self._is_map else self._calls[0].result()
        return value  # type: ignore[no-any-return]

    def _failure(self) -> BaseException | None:
        return next((error for call in self._calls if (error := call.exception()) is not None), None)

    def _await_checks(self) -> None:
        for series in {call._series for call in self._calls}:
            self._pool._executor._scheduler.get().await_checks(series, None)
        self._deliver()

    def _deliver(self) -> None:
        if self._pool._terminated:
            return
        if self._callback or self._error_callback:
            self._pool._callbacks.add(self._call_back)
        else:
            self._pool._release(self)

    def _call_back(self) -> None:
        if self._pool._terminated:
            return
        try:
            failure = self._failure()
            if failure is None and self._callback:
                self._callback(self._value())
            elif failure is not None and self._error_callback:
                self._error_callback(failure)
        except BaseException as error:  # It may also be a warning that the program has made an exception.
            with self._pool._changed:
                self._pool._error = self._pool._error or error
        self._pool._release(self)


class IMapIterator(Generic[T]):
    """Yields the results of imap. Unlike a generator, it continues after it has raised the exception of a call."""

    def __init__(self, pool: Pool, func: Callable[[Any], T], items: Iterable[Any], *, ordered: bool) -> None:
        pool._require_running()
        self._pool = pool
        self._pid = os.getpid()
        self._ordered = ordered
        self._queue: collections.deque[Future[T]] = collections.deque()  # Without an order, calls join when they are done.
        self._unread = 0
        self._series = -1
        self._error: BaseException | None = None  # It has ended the input, and follows the results.
        if isinstance(items, Sized) and len(items) <= MAX_UNREAD:
            self._add(pool._executor.submit_all(func, items))
            return
        with pool._changed:
            pool._busy.add(self)
        threading.Thread(target=self._feed, args=(func, items), name="shardy-imap", daemon=True).start()

    def __iter__(self) -> "IMapIterator[T]":
        return self

    def __next__(self) -> T:
        return self.next()

    def next(self, timeout: float | None = None) -> T:
        pool = self._pool
        deadline = None if timeout is None else time.monotonic() + timeout
        pool._require(self._pid, self._has_outcome, timeout)
        # A caller such as zip never asks for a value after the last one, so that one waits for the checks.
        if self not in pool._busy and self._unread <= 1:
            try:
                pool._executor._scheduler.get().await_checks(self._series, _remaining(deadline))
            except concurrent.futures.TimeoutError as error:
                raise multiprocessing.TimeoutError(*error.args) from None
            pool._executor._scheduler.get().notices.show(-1)
        pool._check()
        with pool._changed:
            pool._require(self._pid, self._has_outcome, _remaining(deadline))  # Another thread may have taken it.
            if not self._queue:
                end = self._error or StopIteration()
                self._error = None
                raise end
            call = self._queue.popleft()
            self._unread -= 1
            pool._changed.notify_all()
        return call.result()

    def _has_outcome(self) -> bool:
        if self._queue:
            return self._queue[0].done() and not (self._queue[0].cancelled() and self._pool._terminated)
        return not self._unread and self not in self._pool._busy

    def _feed(self, func: Callable[[Any], T], items: Iterable[Any]) -> None:
        """Submit each item as soon as it is read, because the next one may depend on its result."""
        pool = self._pool
        try:
            for calls in pool._executor._slices(func, [items], 1, More.AFTER_RESULTS):
                self._add(calls)
                pool._wait(self._pid, lambda: self._unread < MAX_UNREAD or pool._joining, None)
                if pool._terminated:
                    return
        except BaseException as error:
            self._error = error
        pool._release(self)

    def _add(self, calls: list[Future[T]]) -> None:
        for call in self._pool._track(calls):
            with self._pool._changed:
                self._series = call._series
                self._unread += 1
                if self._ordered:
                    self._queue.append(call)
            call.add_done_callback(self._arrive)

    def _arrive(self, call: Any) -> None:
        with self._pool._changed:
            if not self._ordered:
                self._queue.append(call)
            self._pool._changed.notify_all()


def _require_positive(name: str, count: int | None) -> None:
    if count is not None and count < 1:
        raise ValueError(f"{name} is {count}: want at least 1")
