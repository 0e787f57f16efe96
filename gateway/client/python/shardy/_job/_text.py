"""Runs in the job, and collects the text that calls print or log."""

import io
import os
import sys
from typing import Any

MAX_PRINTED = 1 << 20  # bytes for each call
PIECE_COST = 32  # A piece counts as this many bytes beyond its text, which bounds their number.

# A piece is a stream's name, 0 and text, or a logger's name, a level and a message.
Piece = tuple[str, int, bytes]


class Printed:
    """Replaces the standard streams. With a log_level, it also stands in for the client's log handlers."""

    def __init__(self, log_level: int) -> None:
        self.truncated = False
        self._pieces: list[tuple[str, int, bytearray]] = []
        self._left = MAX_PRINTED
        for name in ("stdout", "stderr"):
            stream = io.TextIOWrapper(_Sink(self, name), "utf-8", "backslashreplace", write_through=True)
            setattr(sys, name, stream)
            setattr(sys, f"__{name}__", stream)
        if log_level:
            self._handle_logs(log_level)

    def add(self, name: str, level: int, data: bytes) -> None:
        if self._left > 0 and (level or not self._pieces or self._pieces[-1][:2] != (name, 0)):
            self._pieces.append((name, level, bytearray()))
            self._left -= PIECE_COST
        if self._left > 0:
            self._pieces[-1][2].extend(data[: self._left])
        self._left -= len(data)
        self.truncated |= self._left < 0

    def take(self) -> list[Piece]:
        """Return the text since the last call of this method."""
        if not self._pieces:
            return []
        pieces = [(name, level, bytes(data)) for name, level, data in self._pieces]
        self._pieces.clear()
        self._left = MAX_PRINTED
        return pieces

    def _handle_logs(self, level: int) -> None:
        import logging  # The import takes longer than a small batch.

        add = self.add

        class Handler(logging.Handler):
            def emit(self, record: logging.LogRecord) -> None:
                add(record.name, record.levelno, self.format(record).encode(errors="backslashreplace"))

        logging.root.setLevel(level)
        logging.root.addHandler(Handler())


class _Sink(io.RawIOBase):
    def __init__(self, printed: Printed, name: str) -> None:
        self._printed = printed
        self.name = name

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 2

    def write(self, data: Any) -> int:
        self._printed.add(self.name, 0, bytes(data))
        return os.write(2, data)  # A job that traps has no output, but its error shows this copy.
