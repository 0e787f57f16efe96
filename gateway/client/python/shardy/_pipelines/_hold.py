"""Holds a pipeline's results back while the referee's checks may still replace them."""

import contextlib
import itertools
import os
import queue
import sys
import threading
import time
from collections.abc import Callable, Generator, Iterator

from .._api._channel import Channel
from .._api._stop import Stop, Stopped
from .._api._wire import Message
from .._errors import CorrectedError
from ._order import HeldResults
from ._progress import Progress, read_progress
from ._results import Result, ResultReader, result_messages
from ._unchecked import Unchecked

HOLD_SECONDS = 3.0
TICK_SECONDS = 0.1
STATUS_SECONDS = 0.5  # the least time between two requests for the status
STATUS_SHARE = 0.05  # The status of a large pipeline is costly, so requests take at most this share of the time.
MAX_QUEUED = 4  # messages, of about 1 MiB at most


def check_hold(seconds: float) -> None:
    if not seconds >= 0:
        raise ValueError(f"hold is {seconds}: want a number of seconds that is not negative")


def may_release(status: Progress, quiet: bool) -> bool:
    """Decide whether results that have waited long enough are delivered before the end. quiet says that all of them have."""
    if status.state != "running" or status.max_wrong_per_million:
        return False
    computed = status.settled == status.chunks
    if status.report and status.report.caught_workers:
        return status.more_chunks and computed and quiet  # The input's producer may be waiting for the results.
    return status.more_chunks or not computed


class Hold:
    """Reads results for a caller that cannot take them back. It delivers them at the pipeline's end, or as may_release allows.

    feedback says that the input may not end until results are delivered. Without unchecked, the end follows the first check.
    """

    def __init__(
        self, channel: Channel, pipeline: str, seconds: float, stop: Stop, *, feedback: bool = False, unchecked: Unchecked | None = None
    ) -> None:
        self.unchecked = unchecked or Unchecked(pipeline, accepted=False)
        self._feedback = feedback
        self._channel = channel
        self._pipeline = pipeline
        self._seconds = seconds
        self._stop = stop
        self._held = HeldResults()
        self._due: dict[int, float] = {}  # for each held chunk, the time from which it may be delivered, in ascending order
        self._delivered: set[int] = set()
        self._next_status = 0.0
        self.status = read_progress(channel, pipeline, stop)

    def early(
        self, arrived: Callable[[Result], None] = lambda _: None, tick: Callable[[], None] = lambda: None
    ) -> Generator[Result, None, None]:
        """Follow the pipeline to its end, and yield the results that cannot wait for that, and their corrections.

        arrived sees each result before it is held. tick is called regularly, and may end the wait with an exception.
        """
        while True:
            try:
                yield from self._follow(arrived, tick)
                break
            except CorrectedError:  # The pipeline has returned to an earlier stage.
                if self._delivered:
                    raise
                self._held = HeldResults()
                self._due.clear()
        self.status = read_progress(self._channel, self._pipeline, self._stop)
        self.unchecked.check(self.status)

    def rest(self) -> Iterator[Result]:
        """Yield the other results by chunk. Omit the outputs if a requested bound was not established."""
        unproven = self.status.max_wrong_per_million and self.status.state != "completed"
        for chunk in sorted(self._due):
            result = self._held.take(chunk)
            if not (unproven and result.ok):
                yield result

    def _follow(self, arrived: Callable[[Result], None], tick: Callable[[], None]) -> Iterator[Result]:
        at_once = self.status.state == "running" and not self.status.max_wrong_per_million and not (self._seconds and self.status.report)
        with contextlib.closing(_watch_with_ticks(self._channel, self._pipeline, self._stop, self.unchecked)) as results:
            for result in results:
                tick()
                if result:
                    arrived(result)
                    if at_once or result.chunk in self._delivered:
                        self._delivered.add(result.chunk)
                        yield result
                    else:
                        self._held.put(result)
                        self._due.pop(result.chunk, None)
                        self._due[result.chunk] = time.monotonic() + self._seconds
                yield from self._release()

    def _release(self) -> Iterator[Result]:
        now = time.monotonic()
        if now < self._next_status or self.status.state != "running" or self.status.max_wrong_per_million:
            return
        self._next_status = now + TICK_SECONDS
        if not self._due or now < next(iter(self._due.values())):
            return
        self.status = read_progress(self._channel, self._pipeline, self._stop)
        pause = max(STATUS_SECONDS, (time.monotonic() - now) / STATUS_SHARE)
        if may_release(self.status, quiet=self._feedback and now >= next(reversed(self._due.values()))):
            for chunk in list(itertools.takewhile(lambda chunk: self._due[chunk] <= now, self._due)):
                del self._due[chunk]
                self._delivered.add(chunk)
                yield self._held.take(chunk)
        self._next_status = time.monotonic() + pause


def _watch_with_ticks(channel: Channel, pipeline: str, stop: Stop, unchecked: Unchecked) -> Generator[Result | None, None, None]:
    """Like watch, but also yield None while no result arrives."""
    reader = ResultReader(channel)
    receiver = _Receiver(channel, pipeline, 0, unchecked)
    try:
        while (message := receiver.get(stop)) is not None:
            yield from reader.read(message)
            yield None
            if receiver.pid != os.getpid():  # The child of a fork lacks the thread.
                receiver = _Receiver(channel, pipeline, reader.cursor, unchecked)
    finally:
        receiver.close()


class _Receiver:
    """Reads a pipeline's messages in a thread, because a read from a socket cannot be continued after a timeout."""

    def __init__(self, channel: Channel, pipeline: str, cursor: int, unchecked: Unchecked) -> None:
        self.pid = os.getpid()
        self._items: queue.Queue[Message | BaseException | None] = queue.Queue(MAX_QUEUED)
        self._closed = Stop()
        messages = result_messages(channel, pipeline, cursor, self._closed, unchecked)
        threading.Thread(target=self._run, args=(messages,), name="shardy-results", daemon=True).start()

    def get(self, stop: Stop) -> Message | None:
        """Return the next message, an empty one after TICK_SECONDS, or None at the end."""
        stop.check()
        try:
            item = self._items.get(timeout=stop.limit(TICK_SECONDS))
        except queue.Empty:
            return {}
        if isinstance(item, BaseException):
            raise item
        return item

    def close(self) -> None:
        # The child of a fork shares the socket with its parent. At exit, the thread may have been stopped while it held a lock.
        if not sys.is_finalizing() and os.getpid() == self.pid:
            self._closed.set()

    def _run(self, messages: Generator[Message, None, None]) -> None:
        with contextlib.suppress(Stopped), contextlib.closing(messages):
            try:
                for message in messages:
                    self._put(message)
                self._put(None)
            except BaseException as error:
                self._put(error)

    def _put(self, item: Message | BaseException | None) -> None:
        while True:
            self._closed.check()
            with contextlib.suppress(queue.Full):
                return self._items.put(item, timeout=TICK_SECONDS)
