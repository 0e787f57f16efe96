"""Provides waits that a signal interrupts, whichever thread receives it.

Python runs signal handlers in the main thread, but does not wake that thread when another one has received the signal.
On Linux, a thread that is just starting often does. A plain wait would then ignore Ctrl-C until the result arrives, so
a wait for calls or for an upload MUST return to the interpreter at intervals. A read from a socket does not, and delays
such a signal until the orchestrator's response or next heartbeat.
"""

import functools
import math
import threading
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

INTERVAL = 0.25  # the seconds for which a signal can go unnoticed


def wait_for(condition: threading.Condition, predicate: Callable[[], T], timeout: float | None = None) -> T:
    """Like condition.wait_for."""
    return predicate() or _repeat(functools.partial(condition.wait_for, predicate), timeout)


def join(thread: threading.Thread) -> None:
    while thread.is_alive():
        thread.join(INTERVAL)


class Event(threading.Event):
    def wait(self, timeout: float | None = None) -> bool:
        return _repeat(super().wait, timeout)


def _repeat(wait: Callable[[float], T], timeout: float | None) -> T:
    """Call wait with short timeouts until it returns a true value or the whole timeout has passed."""
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while (remaining := deadline - time.monotonic()) > INTERVAL:
        if result := wait(INTERVAL):
            return result
    return wait(remaining)
