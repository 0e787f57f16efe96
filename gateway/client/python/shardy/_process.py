"""Separates the state of a process from that of its forks."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")


def require_process(pid: int) -> None:
    """Refuse to wait in the child of a fork, which lacks the thread that would deliver an outcome."""
    if os.getpid() != pid:
        raise RuntimeError(f"process {pid} submitted this call before a fork: wait for its result there")


class PerProcess(Generic[T]):
    """A value that each process makes for itself on first use. It is safe for concurrent use.

    The child of a fork shares its parent's sockets, lacks its other threads, and inherits the locks that those held.
    This class compares process IDs, because a server that forks in C may not run the hooks of os.register_at_fork.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[int, T] = {}  # The values of ancestors stay, so that a child does not finalise them.

    def get(self) -> T:
        pid = os.getpid()
        if pid in self._values:
            return self._values[pid]
        return self._values.setdefault(pid, self._make())
