"""The visible effects of the interpreter's finalisation, at a cost that depends only on the objects that the task has made."""

import atexit
import gc
import io
import os
import sys
from typing import Any

# The common base of all streams. Unlike the abstract class io.IOBase, it is fast in isinstance.
_STREAM = io.IOBase.__mro__[1]

_STANDARD_BUFFERS = (sys.stdout.buffer, sys.stderr.buffer)


def finalise(preloaded: set[str]) -> bool:
    """Run exit handlers and finalisers, and flush all files. Return whether standard output could be flushed."""
    atexit._run_exitfuncs()
    # The list keeps the streams open. The collector could close a file before the buffer that writes to it.
    streams: list[Any] = [item for item in gc.get_objects() if issubclass(type(item), _STREAM)]
    for name in [name for name in sys.modules if name not in preloaded]:
        del sys.modules[name]
    gc.collect()

    flushed = _flush_stdout()
    # Data moves from text streams through encoders such as GzipFile, which must be closed, to buffers.
    for stream in streams:
        if isinstance(stream, io.TextIOBase):
            _attempt(stream, "flush")
    for stream in streams:
        if type(stream).__module__ != "_io" and not isinstance(stream, io.RawIOBase):
            _attempt(stream, "close")
    # The buffers of the standard streams are part of the snapshot, and outlive a text stream that was detached from them.
    for stream in (*streams, sys.__stdout__, sys.stderr, sys.__stderr__, *_STANDARD_BUFFERS):
        _attempt(stream, "flush")
    return flushed


def _attempt(stream: Any, method: str) -> None:
    try:
        getattr(stream, method)()
    except Exception:  # The stream is closed or detached. CPython ignores such errors at exit too.
        pass


def _flush_stdout() -> bool:
    try:
        if sys.stdout is not None and not getattr(sys.stdout, "closed", False):
            sys.stdout.flush()
    except Exception as error:
        os.write(2, f"sys.stdout cannot be flushed: {error!r}\n".encode(errors="replace"))
        return False
    return True
