"""Maps a function with a progress bar, as tqdm.contrib.concurrent does."""

import contextlib
import importlib
import inspect
import operator
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any, TextIO, TypeVar

from .._execution._executor import Executor
from .._pipelines._options import Options

T = TypeVar("T")

BAR_WIDTH = 20
REDRAW_SECONDS = 0.1

_EXECUTOR_ARGUMENTS = frozenset(inspect.signature(Executor).parameters)
# A disabled tqdm ignores unknown keywords. A misspelt "options" would then send private work to any worker.
_BAR_ARGUMENTS = frozenset(
    """ascii bar_format colour delay desc disable display dynamic_ncols file gui initial leave lock_args maxinterval
    mininterval miniters ncols nrows position postfix smoothing total unit unit_divisor unit_scale write_bytes""".split()
)


def process_map(
    fn: Callable[..., T],
    *iterables: Iterable[Any],
    timeout: float | None = None,
    chunksize: int = 1,
    buffersize: int | None = None,
    lock_name: str = "",
    tqdm_class: Callable[..., Any] | None = None,
    **arguments: Any,
) -> list[T]:
    """Return list(map(fn, *iterables)), and show the progress. Further keywords are those of Executor and of tqdm.

    chunksize and lock_name have no effect. Without tqdm, a plain bar is drawn.
    """
    display = {name: arguments.pop(name) for name in sorted(arguments.keys() - _EXECUTOR_ARGUMENTS)}
    for name in display:
        if name in Options.__dataclass_fields__:
            raise TypeError(f"process_map has no argument {name!r}: pass options=shardy.Options({name}=...)")
        if name not in _BAR_ARGUMENTS and not tqdm_class:
            raise TypeError(f"process_map has no argument {name!r}: it takes those of shardy.Executor and of tqdm")
    lengths = [length for items in iterables if (length := operator.length_hint(items, -1)) >= 0]
    display.setdefault("total", min(lengths, default=None))
    results: list[T] = []
    with Executor(**arguments) as executor, contextlib.closing((tqdm_class or _bar_class())(**display)) as bar:
        for result in executor.map(fn, *iterables, timeout=timeout, buffersize=buffersize):
            results.append(result)
            bar.update(1)
    return results


def _bar_class() -> Any:
    try:
        return importlib.import_module("tqdm.auto").tqdm
    except ImportError:
        return _PlainBar


class _PlainBar:
    def __init__(
        self, total: int | None, desc: str | None = None, disable: bool | None = False, file: TextIO | None = None, **_: object
    ) -> None:
        self._total = total
        self._prefix = f"{desc}: " if desc else ""
        self._file = file or sys.stderr
        self._disabled = not self._file.isatty() if disable is None else disable
        self._done = 0
        self._drawn_at = 0.0
        self._draw("")

    def update(self, count: int) -> None:
        self._done += count
        if time.monotonic() - self._drawn_at >= REDRAW_SECONDS:
            self._draw("")

    def close(self) -> None:
        self._draw("\n")

    def _draw(self, end: str) -> None:
        self._drawn_at = time.monotonic()
        text = str(self._done)
        if self._total:
            filled = "#" * min(int(BAR_WIDTH * self._done / self._total), BAR_WIDTH)
            text = f"|{filled:{BAR_WIDTH}}| {self._done}/{self._total}"
        if not self._disabled:
            print(f"\r{self._prefix}{text}", end=end, file=self._file, flush=True)
