"""Cancels pipelines before SIGTERM or SIGHUP ends the process, unless the program handles or ignores that signal."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable

from ._process import PerProcess

SECONDS = 8.0  # An action may wait for a lock that the interrupted code holds, so the process ends after this time in any case.

actions = PerProcess[dict[object, Callable[[int], object]]](dict)  # by owner; each receives the signal


def update(expected: bool = False) -> None:
    """Have the handler only while actions exist or are expected, because native code in the main thread delays it."""
    for number in (signal.SIGTERM, getattr(signal, "SIGHUP", signal.SIGTERM)):
        if signal.getsignal(number) in (signal.SIG_DFL, _terminate):
            with contextlib.suppress(ValueError):  # Only the main thread can set a handler.
                signal.signal(number, _terminate if expected or actions.get() else signal.SIG_DFL)


def _terminate(number: int, _: object) -> None:
    if signal.getsignal(number) is not _terminate:
        return  # The program's own handler has called the previous one.
    signal.signal(number, signal.SIG_DFL)
    try:
        threading.Timer(SECONDS, os._exit, [128 + number]).start()
        for action in list(actions.get().values()):
            action(number)
    finally:
        os.kill(os.getpid(), number)
        os._exit(128 + number)  # The first process of a container ignores the signal.


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=update)
