"""Runs in the job. It has the placeholder for what only the client has, and recognises errors that only a job gets."""

import re
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple, NoReturn

from ._withheld import UNREACHED, WithheldError, is_support_frame, module_of, uses

MAX_CAUSES = 16

# For each module in which a missing capability fails: the kind of the note, and a pattern for the exception's text.
FAILURES = {
    "subprocess": ("process", "does not support processes"),
    "multiprocessing.context": ("process", "module 'os' has no|_multiprocessing|sem_open"),
    "concurrent.futures.process": ("process", "lacks multiprocessing"),
    "socket": ("network", "Not supported|module '_socket' has no"),
    "urllib.request": ("network", "unknown url type: https"),
    "requests.adapters": ("network", "SSL module is not available"),
    "threading": ("thread", "can't start new thread"),
    "PIL.Image": ("codec", r"(?i)coder (\w+) not available|^'\.?(webp|avif|pdf)'$"),
    "hashlib": ("digest", r"unsupported hash type (\S+)"),
    "PIL.ImageFont": ("font", "no FreeType"),
    # These two have tried the import earlier, so their exceptions do not have it as a cause.
    "bs4": ("module", r"features you requested: (lxml|html5lib)"),
    "pandas.io.parquet": ("module", r"usable engine; tried using: '(\w+)"),
}
LOOKUP_ERRORS = (ImportError, AttributeError, NameError)

_KIND_OF = {"os.system": "process", "os.fork": "process", "os.pipe": "process", "_socket.getaddrinfo": "network"}
_ANNOTATING_MODULES = ("typing", "dataclasses", "inspect")
_OPERATORS = "add sub mul matmul truediv floordiv mod divmod pow lshift rshift and xor".split()
_USES = """abs bool buffer call complex contains delitem enter exit float format fspath ge gt index instancecheck int
invert iter le len lt mro_entries neg next pos reduce_ex round setattr setitem subclasscheck""".split()

# For each top-level statement that _imports is running, the reason of a placeholder that it has used, or "".
statements: list[str] = []
# The environment variables that such statements have not found, each with the number of attempts.
unset: dict[str, int] = {}
# The placeholders for which _imports notes whether a statement stores them, by id.
traced: "weakref.WeakValueDictionary[int, Unavailable]" = weakref.WeakValueDictionary()


class ImportPlan(NamedTuple):
    """The client's instructions for importing one of the user's modules."""

    # The imports that become placeholders, as "module" or "module:member", with the reason and the names that * stands for.
    missing: dict[str, tuple[str, tuple[str, ...]]]
    variables: tuple[str, ...]  # the client's environment variables that the module names
    is_loaded: bool  # on the client
    constants: dict[str, bool | None]  # from _analysis._singletons
    changes: dict[tuple[int, bool], tuple[str, ...]]  # from _analysis._effects, by a statement's line and whether it defines a class


class UnavailableError(WithheldError):
    """A call has used a placeholder. It fails even if it catches this exception."""


class Unavailable:
    """Stands for any object. While a module is imported, it allows the operations that annotations need."""

    def __init__(self, name: str, reason: str, is_definition: bool = False, is_abandoned: bool = False, path: str = "") -> None:
        """A definition is a module, a class or a function. is_abandoned says that a statement would have set it.

        path leads to the client's value. It has a module and some attributes or keys, separated by tabs.
        """
        vars(self).update(_name=name, _reason=reason, _is_definition=is_definition, _is_abandoned=is_abandoned, _path=path)
        if path and not is_definition:
            traced[id(self)] = self

    def _use(self, /, *_: object, **__: object) -> NoReturn:
        error = UnavailableError(f"{self._name} cannot be used in a job, because {self._reason}")
        if statements:
            statements[-1] = self._reason
            raise error
        uses.note("unavailable", f"{self._name}, but {self._reason}")  # The program may discard the call's exception.
        raise uses.record(error)

    def _derive(self, key: object) -> Any:
        if not statements:
            self._use()
        path = f"{self._path}\t{key}" if self._path and type(key) in (str, int) else ""
        return Unavailable(self._name, self._reason, is_abandoned=self._is_abandoned, path=path)

    def _inspect(self, answer: Any) -> Any:
        caller = module_of(sys._getframe(2))
        return answer if statements and caller in _ANNOTATING_MODULES else self._use()

    def __getattr__(self, name: str) -> Any:
        # Python looks for optional protocols in the attributes and the annotations of a new class.
        if statements and name.startswith("_") and name not in ("__version__", "__name__", "__file__"):
            raise AttributeError(name)
        return self._derive(name)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        if is_support_frame(sys._getframe(1)):
            return Unavailable
        if statements and not self._is_abandoned:  # Any library that builds classes may examine an imported name in an annotation.
            return Unavailable
        return self._inspect(Unavailable)

    def __eq__(self, other: object) -> Any:
        return self._inspect(self is other)

    def __hash__(self) -> Any:
        return self._inspect(id(self))

    def __repr__(self) -> Any:
        return self._inspect(self._name)

    __getitem__ = __or__ = __ror__ = _derive


for _method in (*_USES, *_OPERATORS, *("r" + operator for operator in _OPERATORS)):
    setattr(Unavailable, f"__{_method}__", Unavailable._use)


def check_rejection(error: BaseException) -> None:
    """C code such as str.join rejects a placeholder without calling it. Most of its messages name the type."""
    if type(error) is TypeError and not statements and re.search(rf"\b{Unavailable.__name__}\b", str(error)):
        uses.record(UnavailableError(f"{error}. That value is a placeholder, because a job lacks its package or because {UNREACHED}"))


def missing_capability(frame: types.FrameType, error: BaseException) -> tuple[str, str] | None:
    """Return the note for an exception in one of the modules of FAILURES, unless it has an ordinary cause."""
    kind, pattern = FAILURES[frame.f_globals["__name__"]]
    if type(error).__name__ == "UnidentifiedImageError":  # Only the file's signature shows whether it is broken.
        prefix = frame.f_locals.get("prefix", b"")
        return (kind, prefix[8:12].decode()) if prefix[8:12] in (b"WEBP", b"avif", b"heic") else ("plugin", f"image {prefix.hex()}")
    match = re.search(pattern, str(error))
    if not match and kind == "codec" and type(error) is KeyError and frame.f_code.co_name == "save":
        return "plugin", f"format {error.args[0]}"
    return (kind, match[match.lastindex or 0]) if match else None


def missing_names(error: BaseException | None) -> Iterator[tuple[str, str]]:
    """Yield notes for the names whose lack has led to an exception. The client ignores those that it lacks too."""
    for _ in range(MAX_CAUSES):
        if error is None:
            return
        if isinstance(error, ImportError) and error.name:
            member = getattr(error, "name_from", None)
            yield ("attribute", f"{error.name}.{member}") if member else ("module", str(error.name))
        elif isinstance(error, AttributeError) and issubclass(type(error.obj), types.ModuleType):
            name = f"{vars(error.obj).get('__name__')}.{error.name}"
            yield _KIND_OF.get(name, "attribute"), name
        elif isinstance(error, AttributeError) and error.name:
            cls: Any = error.obj if issubclass(type(error.obj), type) else type(error.obj)
            if cls.__module__ != "builtins" and not any(error.name in vars(base) for base in cls.__mro__):
                yield "plugin", f"attribute {cls.__module__}.{cls.__name__}.{error.name}"
        elif type(error) is LookupError and (match := re.fullmatch(r"unknown encoding: (.*)", str(error))):
            yield "plugin", f"encoding {match[1]}"
        elif isinstance(error, NameError) and (match := re.search(r"'(\w+)' is not defined", str(error))):
            yield "name", match[1]
        error = error.__cause__ or error.__context__
