"""Turns calls into the data that jobs receive. It needs no connection."""

import functools
import reprlib
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ._capture import Capture
from ._codec import EncodeError, encode
from ._errors import TransferError
from ._modules import Modules
from ._packages import Files
from ._source import Source

MAX_SMALL_STEP = 4 << 10  # A larger step is shared data, so that it is not repeated in every chunk.
MAX_SMALL_STEPS = 64 << 10
MAX_ARGUMENT_STEPS = 256
MAX_ARGUMENT_BYTES = 15 << 20


@dataclass(frozen=True)
class Code:
    """The shared data of a function's jobs. Calls with equal code can be in one batch, and are expected to cost about the same."""

    name: str
    sources: tuple[Source, ...]
    large_steps: tuple[bytes, ...]
    files: tuple[tuple[str, bytes], ...]  # the user's own modules
    generators: frozenset[str]  # the modules whose random numbers are seeded before each call


@dataclass(frozen=True)
class Setup:
    """A function with the values that it referred to when it was submitted."""

    code: Code
    steps: tuple[bytes | int, ...]
    function: bytes
    classes: Mapping[int, type] = field(hash=False)  # the classes that a result may name, by step


class Preparer:
    """Prepares the functions of one executor."""

    def __init__(self, provided: Collection[str], packages: Files) -> None:
        self.modules = Modules(provided, packages)
        self.has_numpy = "numpy" in provided
        self.package_generators = frozenset[str]().union(*(_generators(data) for name, data in packages.items() if name.endswith(".py")))


class Function:
    """One submitted function. Encoding arguments can extend its setup, because they may contain functions and classes."""

    def __init__(self, preparer: Preparer, function: Callable[..., object]) -> None:
        self._preparer = preparer
        self._files: Files = {}
        self._generators = preparer.package_generators
        self._capture = Capture(self._require, preparer.modules.is_importable)
        self._setup: Setup | None = None
        self.name = _name(function)
        if not callable(function):
            raise TypeError(f"{reprlib.repr(function)} is not callable: pass a function")
        try:
            self._function = self._capture.encode(function)
        except (EncodeError, RecursionError) as error:
            raise TransferError(f"{self.name} cannot run in a job: {error}") from None
        self._own_steps = len(self._capture.steps)

    def is_full(self) -> bool:
        """Report whether further arguments need a new Function, because every batch runs the steps of all earlier ones."""
        return len(self._capture.steps) > 2 * self._own_steps + MAX_ARGUMENT_STEPS

    def argument(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> int | float | bytes:
        """Encode the arguments of a call. A single number stands for itself, which is much faster to decode."""
        if len(args) == 1 and not kwargs:
            only = args[0]
            if type(only) is float or (type(only) is int and only.bit_length() < 64):
                return only
        try:
            data = self._capture.encode((args, kwargs), copy_instances=True)
            if len(data) > MAX_ARGUMENT_BYTES:
                raise EncodeError(f"they have {len(data)} bytes, and the limit is {MAX_ARGUMENT_BYTES}; divide them, or bind them with functools.partial")
            self._check_arrays([data])
        except (EncodeError, RecursionError) as error:
            raise TransferError(f"the arguments of {call_text(self.name, args, kwargs)} cannot be sent: {error}") from None
        return data

    def setup(self) -> Setup:
        """Return the setup for the arguments that were encoded so far."""
        capture = self._capture
        if self._setup is None or len(self._setup.steps) != len(capture.steps):
            try:
                self._check_arrays([self._function, *capture.steps])
            except EncodeError as error:
                raise TransferError(f"{self.name} cannot run in a job: {error}") from None
            steps, large = _divide(capture.steps)
            code = Code(self.name, tuple(capture.sources), large, tuple(sorted(self._files.items())), self._generators)
            self._setup = Setup(code, steps, self._function, dict(capture.classes))
        return self._setup

    def _require(self, module: str, required: bool) -> None:
        files = self._preparer.modules.files_for(module, required)
        self._generators = self._generators.union(_generators(module.encode()), *map(_cached_generators, files.values()))
        self._files.update(files)

    def _check_arrays(self, encodings: Sequence[bytes]) -> None:
        if not self._preparer.has_numpy and "numpy" in sys.modules and any(_ARRAY in data for data in encodings):
            raise EncodeError("the job's interpreter lacks numpy, which a NumPy array or scalar needs; convert it with tolist()")


# Every encoding of a NumPy value begins with these bytes.
_ARRAY = b"ct\x05\0\0\0" + encode("ndarray")


def _generators(source: bytes) -> frozenset[str]:
    """Return the generators that a module's source or name may use. Seeding one takes longer than a trivial call."""
    if b"numpy" in source:
        return frozenset({"random", "numpy.random"})
    return frozenset({"random"} if b"random" in source or b"statistics" in source else ())


# The user's modules are examined at every submission. Packages are examined once, and the cache would keep their sources alive.
_cached_generators = functools.lru_cache(maxsize=1024)(_generators)


def _divide(steps: Sequence[bytes]) -> tuple[tuple[bytes | int, ...], tuple[bytes, ...]]:
    """Replace the large steps with their indexes, and return both lists."""
    small: list[bytes | int] = []
    large: list[bytes] = []
    size = 0
    for step in steps:
        if len(step) > MAX_SMALL_STEP or size > MAX_SMALL_STEPS:
            small.append(len(large))
            large.append(step)
        else:
            small.append(step)
            size += len(step)
    return tuple(small), tuple(large)


def _name(function: Any) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    return str(getattr(function, "__qualname__", type(function).__qualname__))


def call_text(name: str, args: Sequence[object], kwargs: Mapping[str, object]) -> str:
    """Return a short text such as simulate(7, steps=10)."""
    return f"{name}({', '.join([*map(_short, args), *(f'{key}={_short(value)}' for key, value in kwargs.items())])})"


def _short(value: object) -> str:
    try:
        return reprlib.repr(value)
    except ValueError:  # The value has an integer with too many digits to print.
        return f"<{type(value).__name__}>"
