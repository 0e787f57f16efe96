"""Turns calls into the data that jobs receive. It needs no connection."""

import collections
import contextlib
import functools
import importlib
import logging
import os
import reprlib
import sys
import warnings
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from .._analysis._choice import BASE
from .._analysis._installed import Installed
from .._analysis._modules import Modules
from .._analysis._packages import Files, top_module
from .._analysis._secrets import Secrets, looks_secret, searchable_groups, text_of
from .._analysis._source import Source, names_in
from .._analysis._traits import own_traits, package_traits
from .._errors import CredentialWarning, PlatformWarning, TransferError, user_level
from .._job._main import SEPARATE
from .._text import listing
from .._values._codec import EncodeError, encode, encode_stored, is_bytes
from .._values._compounds import COMPOUNDS
from ._capture import Capture
from ._disclosure import Disclosure, Mode, Preview
from ._holders import Arguments
from ._repeats import MAX_ARGUMENT_BYTES, Repeats, cut
from ._withholding import ARGUMENTS, Withholding

MAX_SMALL_STEP = 4 << 10  # A larger step is shared data, so that it is not repeated in every chunk.
MAX_SMALL_STEPS = 64 << 10
MAX_NAME_STEP = 256  # A step up to this size may name a library's function, such as os.urandom.
MAX_ARGUMENT_STEPS = 256
MAX_CREDENTIALS = 4096  # in the arguments of one Function
MAX_WARNED = 4096

_VALUE_LIBRARIES = sorted({compound.module for compound in COMPOUNDS.values()} | {"pandas", "sympy"})


@dataclass(frozen=True)
class Code:
    """The shared data of a function's jobs. Calls with equal code can be in one batch, and are expected to cost about the same."""

    name: str
    sources: tuple[Source, ...]
    large_steps: tuple[bytes, ...]
    files: tuple[tuple[str, bytes], ...]  # the user's own modules
    traits: frozenset[str]
    installed: frozenset[str] = frozenset()  # the top-level modules of packages that the base runtime lacks
    log_level: int = 0
    runtime: str = BASE
    redacted: tuple[tuple[str, bytes], ...] = ()  # the files of listed packages from which credentials were removed
    cwd: str = ""  # the working directory, if the executor has declared files


@dataclass(frozen=True)
class Setup:
    """A function with the values that it referred to when it was submitted."""

    code: Code
    steps: tuple[bytes | int, ...]
    function: bytes | int
    classes: Mapping[int, Any] = field(hash=False)  # the objects that a result may name, by step or by key
    initializer: bytes | int = b""


class Preparer:
    """Prepares the functions of one executor."""

    def __init__(
        self, provided: Collection[str], installed: Installed, initializer: object = None, credentials: Mode = "warn"
    ) -> None:
        self.credentials = credentials
        self.modules = Modules(provided, installed)
        self.installed = installed
        self.initializer = initializer
        self.repeats = Repeats()
        self._warned: set[str] = set()
        self._disclosed: set[str] = set()  # the places of the credentials that the user was warned of

    def permit(self, function: str, places: Collection[str]) -> None:
        """Warn of the credentials that are about to be sent, or refuse them."""
        new = [place for place in places if place not in self._disclosed]
        if not new or self.credentials == "send":
            return
        found = f"what looks like a credential, and workers can read all that is sent: {listing(new)}"
        if self.credentials == "refuse":
            raise TransferError(f"{function} would send {found}; remove it, or pass Executor(credentials='warn')")
        remedy = "Executor(credentials='refuse') prevents such calls"
        warnings.warn(f"{function} sends {found}; {remedy}", CredentialWarning, stacklevel=user_level())
        if len(self._disclosed) < MAX_WARNED:  # A warning that is an exception must also stop the next attempt.
            self._disclosed.update(new)

    def warn_once(self, messages: Sequence[str]) -> None:
        for message in messages:
            if message not in self._warned:
                self._warned.add(message)
                warnings.warn(message, PlatformWarning, stacklevel=user_level())


class Function:
    """One submitted function. Encoding arguments can extend its setup, because they may contain functions and classes."""

    def __init__(self, preparer: Preparer, function: Callable[..., object]) -> None:
        self._preparer = preparer
        self._files: Files = {}
        self._imports: set[str] = set()  # top-level modules
        self._traits = frozenset[str]()
        self._large_arguments: dict[bytes, int] = {}  # These pieces end the large steps, and have negative indexes.
        self._arguments: list[bytes] = []  # those that were encoded since the last setup
        self._callable = function
        self._passed: list[tuple[object, Arguments]] = []  # their values, each with the function, once a value is held
        self._withholding = Withholding(_secrets_of_program(), enabled=preparer.credentials != "send")
        self._capture = Capture(preparer.modules, self._require, self._withholding)
        self.name = _name(function)
        if not callable(function):
            raise TypeError(f"{reprlib.repr(function)} is not callable: pass a function")
        try:
            self._initializer = self._capture.encode_initializer(preparer.initializer) if preparer.initializer else b""
            self._function = self._capture.encode_function(function, self.name)
        except (EncodeError, RecursionError) as error:
            raise TransferError(f"{self.name} cannot run in a job: {error}") from None
        self._own_steps = len(self._capture.steps)
        self._own_credentials = self._credentials()

    def _credentials(self) -> int:
        return len(self._withholding.keys) + len(self._withholding.sent)

    def is_full(self) -> bool:
        """Report whether further arguments need a new Function, because every batch runs the steps of all earlier ones."""
        if sum(map(len, self._large_arguments)) > MAX_ARGUMENT_BYTES // 2:
            return True
        if self._credentials() > 2 * self._own_credentials + MAX_CREDENTIALS:
            return True
        return len(self._capture.steps) > 2 * self._own_steps + MAX_ARGUMENT_STEPS

    def argument(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> int | float | bytes:
        """Encode the arguments of a call. A single number stands for itself, which is much faster to decode."""
        if len(args) == 1 and not kwargs:
            only = args[0]
            if type(only) is float or (type(only) is int and only.bit_length() < 64):
                return only
        self._withholding.named.update(kwargs)  # A keyword is passed on purpose, possibly to code that is not read.
        spans: list[range] = []
        try:
            data = self._capture.encode_arguments((args, kwargs), spans)
        except (EncodeError, RecursionError) as error:
            raise TransferError(f"the arguments of {call_text(self.name, args, kwargs)} cannot be sent: {error}") from None
        self._withholding.groups.clear()
        if spans:
            data = self._share(cut(data, spans)) or data
        self._arguments.append(data)
        if self._withholding.keys:
            self._passed.append((self._callable, dict(enumerate(args)) | dict(kwargs)))
        return data

    def setup(self) -> Setup:
        """Return the setup for the arguments that were encoded so far, after telling the user what it discloses."""
        preparer = self._preparer
        preparer.warn_once(self._capture.omissions)
        setup, disclosure = self._assemble()
        preparer.permit(self.name, disclosure.sent)
        functions = self._withholding.functions
        if disclosure.withheld and any("type" in names_in(function.__code__).loaded for function in functions):
            cause = f"{self.name} may apply type() to the placeholder for {next(iter(disclosure.withheld))}"
            preparer.warn_once([f"{cause}, which is withheld as a credential: use isinstance, or remove the value"])
        code = setup.code
        own = [name if name in disclosure.pruned_files else f"{name} (whole)" for name in (*dict(code.files), *preparer.modules.own_listed)]
        preparer.installed.announce(code.installed, code.runtime, own)
        self._import_value_types()
        self._arguments.clear()
        self._passed.clear()
        return setup

    def preview(self) -> Preview:
        setup, disclosure = self._assemble()
        code = setup.code
        installed = self._preparer.installed
        packages = sent_packages(code, installed.files(code.installed), installed.provided_by(code.runtime))
        sizes = collections.Counter[str]()
        for place, data in self._values():
            sizes[place] += len(data)
        return Preview(
            runtime=code.runtime,
            files=dict(code.files) | packages,
            sources=[(source.name, source.text) for source in code.sources],
            values=dict(+sizes),
            withheld=[*disclosure.withheld, *disclosure.removed_comments, *(f"the unreached parts of {name}" for name in disclosure.pruned_files)],
            credentials=list(disclosure.sent),
        )

    def _values(self) -> list[tuple[str, bytes]]:
        """Return the encoded values with their places. Small arguments are joined, which makes searching them fast."""
        arguments = [(ARGUMENTS, data) for data in (*searchable_groups(self._arguments), *self._large_arguments)]
        return [*zip(self._capture.places, self._capture.steps, strict=True), *arguments]

    def _assemble(self) -> tuple[Setup, Disclosure]:
        capture = self._capture
        disclosure = Disclosure(self._withholding)
        modules = {name: data for name, data in self._files.items() if not name.endswith("/")}
        calls = (self._preparer.initializer, {}), (self._callable, {}), *self._passed
        sources, files = disclosure.redact(list(capture.sources), modules, self._preparer.modules.own_listed, calls)
        capture.set_credentials(disclosure.released, disclosure.withheld_files, disclosure.pruned_files)
        (*steps, initializer, function), large = _divide([*capture.steps, self._initializer, self._function])
        try:
            code = self._code(sources, files, (*large, *reversed(self._large_arguments)))
        except EncodeError as error:
            raise TransferError(f"{self.name} cannot run in a job: {error}") from None
        disclosure.search(self._values()[1:], settings=True)  # The first step has only credentials that are accounted for.
        disclosure.search_code(sources, files, self._preparer.installed.files_with_keys(code.installed))
        setup = Setup(
            code=code,
            steps=tuple(steps),
            function=function,
            classes=capture.classes | self._withholding.restorable(),
            initializer=initializer if self._initializer else b"",
        )
        return setup, disclosure

    def _code(self, sources: tuple[Source, ...], own_files: Files, large_steps: tuple[bytes, ...]) -> Code:
        installed = frozenset(name[:-1] for name in self._files if name.endswith("/"))
        listed = self._preparer.modules.own_listed
        files = {name: data for name, data in own_files.items() if name not in listed}
        texts = [*files.values(), *(source.text.encode(errors="replace") for source in sources)]
        names = b"".join(step for step in self._capture.steps if len(step) < MAX_NAME_STEP)
        traits = self._traits.union(*map(own_traits, texts), package_traits(names))
        traits |= self._preparer.installed.traits(installed)
        return Code(
            name=self.name,
            sources=sources,
            large_steps=large_steps,
            files=tuple(sorted(files.items())),
            traits=traits,
            installed=installed,
            log_level=_log_level() if "logging" in traits else 0,
            runtime=self._preparer.installed.runtime(installed),
            redacted=tuple((name, own_files[name]) for name, data in listed.items() if own_files[name] != data),
        )

    def _share(self, pieces: list[tuple[bytes, bool]]) -> bytes:
        """Return arguments in which indexes of large steps replace some of the pieces, or b"" if none is shared."""
        indexes = self._large_arguments
        for piece in self._preparer.repeats.choose([piece for piece, _ in pieces if piece not in indexes]):
            indexes.setdefault(piece, -1 - len(indexes))
        if indexes.keys().isdisjoint(piece for piece, _ in pieces):
            return b""

        def replace(piece: bytes, is_value: bool) -> bytes | int:
            if is_value and is_bytes(piece) and piece in indexes:  # The job then needs no copy of the encoding.
                return encode_stored(-1 - indexes[piece])
            return indexes.get(piece, piece)

        return SEPARATE + encode([replace(*piece) for piece in pieces])

    def _require(self, module: str, required: bool) -> None:
        self._files.update(self._preparer.modules.files_for(module, required))
        self._traits |= own_traits(module.encode())
        self._imports.add(module.partition(".")[0])

    def _import_value_types(self) -> None:
        """Import the libraries of values that the function imports only when it runs, because a result cannot."""
        for library in _VALUE_LIBRARIES:
            top, _, submodule = library.partition(".")
            if library in sys.modules or top not in self._imports:
                continue
            if not submodule or any(submodule in source.attribute_names for source in self._capture.sources):
                with contextlib.suppress(ImportError):  # The function may return only built-in types.
                    importlib.import_module(library)


def sent_packages(code: Code, packages: Files, provided: Collection[str]) -> Files:
    """Return the files of packages as a job receives them, given the modules that its runtime provides."""
    return {name: data for name, data in (packages | dict(code.redacted)).items() if top_module(name) not in provided}


def _secrets_of_program() -> Secrets:
    """Return the credentials of the environment and of the script's globals, which a call may pass without a name."""
    secrets = Secrets(os.environ)
    for name, value in list(getattr(sys.modules.get("__main__"), "__dict__", {}).items()):
        if (text := text_of(value)) and looks_secret(name, text):
            secrets.remember(text, name)
    return secrets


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
    return str(getattr(function, "__qualname__", None) or getattr(function, "__name__", type(function).__qualname__))


def call_text(name: str, args: Sequence[object], kwargs: Mapping[str, object]) -> str:
    """Return a short text such as simulate(7, steps=10)."""
    return f"{name}({', '.join([*map(_short, args), *(f'{key}={_short(value)}' for key, value in kwargs.items())])})"


def _short(value: object) -> str:
    try:
        return reprlib.repr(value).replace("\n", " ")
    except ValueError:  # The value has an integer with too many digits to print.
        return f"<{type(value).__name__}>"


def _log_level() -> int:
    """Return the lowest level that the client's loggers accept, or 0 if the program has not configured logging."""
    loggers = [logging.root, *list(logging.root.manager.loggerDict.values())]
    real = [logger for logger in loggers if isinstance(logger, logging.Logger)]
    if all(isinstance(handler, logging.NullHandler) for logger in real for handler in logger.handlers):
        return 0
    return max(min(logger.getEffectiveLevel() for logger in real), 1)
