"""Cancels pipelines before SIGTERM or SIGHUP ends the process, unless the program handles or ignores that signal."""

import contextlib
import os
import signal
import socket
import threading
from collections.abc import Callable

from .._process import PerProcess

SECONDS = 8.0  # An action may wait for a lock that the interrupted code holds, so the process ends after this time in any case.

actions = PerProcess[dict[object, Callable[[int], object]]](dict)  # by owner; each receives the signal
_wakeups: list[socket.socket] = []  # the socket to which Python writes the numbers of signals, while the handler is set


def update(expected: bool = False) -> None:
    """Have the handler only while actions exist or are expected, because native code in the main thread delays it."""
    is_needed = expected or bool(actions.get())
    with contextlib.suppress(ValueError):  # Only the main thread can set a handler.
        for number in (signal.SIGTERM, getattr(signal, "SIGHUP", signal.SIGTERM)):
            if signal.getsignal(number) in (signal.SIG_DFL, _terminate):
                signal.signal(number, _terminate if is_needed else signal.SIG_DFL)
        if hasattr(signal, "pthread_kill") and threading.current_thread() is threading.main_thread() and is_needed != bool(_wakeups):
            change = _start_waking if is_needed else _stop_waking
            change()


def _start_waking() -> None:
    """Make the handler run even if another thread receives the signal while the main one waits, as in Thread.join."""
    reader, writer = socket.socketpair()  # Under gevent, reading a pipe would block all threads.
    reader.setblocking(True)  # The program may have set a default timeout.
    writer.setblocking(False)
    _wakeups.append(writer)
    if (previous := signal.set_wakeup_fd(writer.fileno())) >= 0:
        signal.set_wakeup_fd(previous)  # It belongs to an event loop, which wakes by itself.
    threading.Thread(target=_wake_main_thread, args=(reader,), name="shardy-signals", daemon=True).start()
    if signal.getsignal(signal.SIGURG) is signal.SIG_DFL:
        signal.signal(signal.SIGURG, lambda *_: None)  # An ignored signal would not interrupt a wait.


def _stop_waking() -> None:
    writer = _wakeups.pop()
    if (current := signal.set_wakeup_fd(-1)) != writer.fileno():
        signal.set_wakeup_fd(current)
    writer.close()


def _wake_main_thread(reader: socket.socket) -> None:
    with reader:
        while number := reader.recv(1):
            if signal.getsignal(number[0]) is _terminate:
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGURG)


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
