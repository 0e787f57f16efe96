"""Interrupts calls from another thread, or at a deadline."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator


class Stopped(Exception):
    """A call was interrupted by Stop.set."""


class Stop:
    """Ends the calls that it is passed to: with Stopped once it is set, and with TimeoutError after timeout seconds."""

    def __init__(self, timeout: float | None = None) -> None:
        self._timeout = timeout
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._event = threading.Event()
        self._lock = threading.Lock()
        self._sockets: set[socket.socket] = set()  # guarded by _lock

    def set(self) -> None:
        with self._lock:
            self._event.set()
            for sock in self._sockets:
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket.shutdown is not safe during a read.

    def is_set(self) -> bool:
        return self._event.is_set()

    def check(self) -> None:
        if self._event.is_set():
            raise Stopped
        if self._deadline is not None and time.monotonic() >= self._deadline:
            raise TimeoutError(f"the timeout of {self._timeout} seconds has expired")

    def limit(self, seconds: float) -> float:
        """Shorten a timeout so that it ends just after the deadline."""
        if self._deadline is None:
            return seconds
        return min(seconds, max(self._deadline - time.monotonic(), 0) + 0.002)

    def sleep(self, seconds: float) -> None:
        self._event.wait(self.limit(seconds))
        self.check()

    @contextlib.contextmanager
    def watching(self, sock: socket.socket) -> Iterator[None]:
        """Shut the socket down if set is called during the block."""
        with self._lock:
            self.check()
            self._sockets.add(sock)
        try:
            yield
        finally:
            with self._lock:
                self._sockets.discard(sock)
