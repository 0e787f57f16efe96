"""The future of one call."""

import concurrent.futures
import os
import threading
import weakref
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from .._functions._calls import Setup
from .._pipelines import _signals
from .._process import require_process
from ._file_plan import Wishes
from ._notices import Notices

T = TypeVar("T")

ITEM_BITS = 32  # An ordinal is the number of the submit or map, followed by the item's index in so many bits.


class _Waiters(list[Any]):
    """Makes concurrent.futures.wait and as_completed interruptible, and makes them fail for a call of the parent process.

    They append a waiter while they hold the locks of all its futures, so its event is still unused.
    """

    __slots__ = ("future",)
    future: "Future[Any]"  # a weak proxy

    def append(self, waiter: Any) -> None:
        self.future._require_reachable()
        if type(waiter.event) is threading.Event:
            waiter.event = _signals.Event()
        super().append(waiter)


class Future(concurrent.futures.Future[T]):
    """The result of a call. It can be cancelled until it is done, so running() is always false."""

    job: str | None = None  # the job that decided the outcome, for "shardy audit bundle"
    corrected = False  # The outcome was replaced after the call was done.
    _notices: Notices | None = None
    _wishes: Wishes | None = None  # if the executor has declared files
    _seen = False  # The outcome has been read; guarded by _condition.

    def __init__(self, item: tuple[Any, ...], keywords: dict[str, Any], argument: int | float | bytes, ordinal: int) -> None:
        super().__init__()
        self._waiters = _Waiters()
        self._waiters.future = weakref.proxy(self)
        self.item = item  # the positional arguments of the call
        self.keywords = keywords
        self._argument = argument
        self._ordinal = ordinal  # It identifies the call within its executor, and seeds its random numbers.
        self._series = ordinal >> ITEM_BITS  # The calls of a series, such as a map, share a pipeline if they can.
        self._setup: Setup | None = None
        self._on_cancel: Callable[[], None] | None = None  # set while the call is open in a run
        self._pid = os.getpid()

    def result(self, timeout: float | None = None) -> T:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self._wait(timeout)
        with self._condition:
            error = self._exception
            self._seen = True
        if self._notices:
            self._notices.show(self._ordinal)
        return error

    def _size(self) -> int:
        return len(self._argument) if type(self._argument) is bytes else 8

    def _wait(self, timeout: float | None) -> None:
        """Wait for the outcome without reading it."""
        self._require_reachable()
        with self._condition:
            _signals.wait_for(self._condition, self.done, timeout)
        super().exception(0)  # This raises CancelledError or TimeoutError.

    def _require_reachable(self) -> None:
        if self._state == "PENDING":
            require_process(self._pid)

    def cancel(self) -> bool:
        """Cancel the call unless it is done. Its pipeline is cancelled once none of its calls remain."""
        if os.getpid() != self._pid or not super().cancel():
            return False
        with self._condition:
            first = self._state == "CANCELLED"
            if first:
                self.set_running_or_notify_cancel()  # This wakes wait and as_completed.
            on_cancel = self._on_cancel
        if first and on_cancel:
            on_cancel()
        return True

    def _settle(self, job: str | None, value: Any, error: BaseException | None) -> None:
        """Deliver the outcome, unless the call was cancelled."""
        self.job, self._argument = job, 0
        try:
            if error is None:
                self.set_result(value)
            else:
                self.set_exception(error)
        except concurrent.futures.InvalidStateError:
            pass

    def _correct(self, job: str, value: Any, error: BaseException | None) -> bool:
        """Replace the outcome of a call that is done, and report whether an earlier one has been read."""
        with self._condition:
            self.job = job
            self.corrected = True
            self._result = value
            self._exception = error
            return self._seen


def cancel_each(calls: Iterable[Future[Any]]) -> None:
    for call in calls:
        call.cancel()
