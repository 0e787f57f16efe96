"""Runs callbacks outside of the threads that follow pipelines, so that they may wait for their executor."""

import collections
import concurrent.futures
import itertools
import threading
from collections.abc import Callable, Sequence
from typing import Any

from .._pipelines import _signals


class Serial:
    """Runs actions in order, in a thread that exists only while there are some. An action must not raise an exception.

    Each action stands for a submitted call, so the caller's limit on those bounds the queue.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()  # It guards the fields below.
        self._actions: collections.deque[Callable[[], object]] = collections.deque()
        self._thread: threading.Thread | None = None

    def add(self, action: Callable[[], object]) -> None:
        with self._changed:
            if not self._thread:
                thread = threading.Thread(target=self._run, name="shardy-callbacks", daemon=True)
                try:
                    thread.start()
                except RuntimeError:
                    if threading.main_thread().is_alive():
                        raise
                    return  # The interpreter is exiting, and has cancelled the calls.
                self._thread = thread
            self._actions.append(action)

    def is_current(self) -> bool:
        return self._thread is threading.current_thread()

    def join(self) -> None:
        """Wait for all actions, unless one of them is the caller."""
        with self._changed:
            _signals.wait_for(self._changed, lambda: not self._thread or self.is_current())

    def _run(self) -> None:
        while True:
            with self._changed:
                if not self._actions:
                    self._thread = None
                    self._changed.notify_all()
                    return
                action = self._actions.popleft()
            action()


def when_done(calls: Sequence[concurrent.futures.Future[Any]], action: Callable[[], object]) -> None:
    """Run the action in the thread that ends the last of the calls."""
    finished = itertools.count(1)
    pending = [action]  # Futures keep their callbacks, so the action would otherwise form a cycle with large values.
    count = len(calls)

    def finish(_: object) -> None:
        if next(finished) == count:
            pending.pop()()

    for call in calls:
        call.add_done_callback(finish)
