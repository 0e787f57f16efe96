"""Builds the objects in a result. Workers may collude, so a result can name only classes that the program has chosen.

No module is imported, and no constructor, __setstate__ or property runs. Only a key's __hash__ and __eq__ do.
"""

import argparse
import collections
import enum
import errno
import functools
import importlib
import inspect
import sys
import types
from collections.abc import Collection, Mapping
from typing import Any

from .._analysis._modules import is_importable, is_own
from .._analysis._source import Source
from .._job._state import is_a
from .._text import escape, escape_lines
from .._values import _expressions, _layout
from .._values._codec import SCALARS, DecodeError, Reader, has_types
from .._values._compounds import COMPOUNDS

# A function may import these modules only in its job, and a result cannot cause an import.
for _module in sorted({compound.module for compound in COMPOUNDS.values()} & sys.stdlib_module_names):
    importlib.import_module(_module)

_RUNTIME_PACKAGES = sys.stdlib_module_names | {"numpy", "PIL"}
_ABSTRACT_MODULES = ("abc", "builtins", "collections", "collections.abc", "numbers", "typing")
_DATA_CLASSES = {
    *SCALARS,
    *(complex, list, tuple, set, frozenset, dict, types.SimpleNamespace, *argparse.Namespace.__mro__[:-1]),
    *(getattr(collections, name) for name in collections.__all__ if name != "namedtuple"),
}
# These classes only hold data, and programs get them from functions without ever naming them.
_PACKAGE_CONTAINERS = {"mpmath": ("matrix",), "networkx": ("Graph", "DiGraph", "MultiGraph", "MultiDiGraph")}
# Raising these would end the client's iterators, or would look like an event of the client itself.
_CONTROL_ERRORS = (StopIteration, StopAsyncIteration)
_CONTROL_PACKAGES = ("asyncio", "concurrent", "shardy")


def is_catchable(cls: Any) -> bool:
    """Report whether the client may raise an exception of a class."""
    if not isinstance(cls, type) or not issubclass(cls, Exception) or issubclass(cls, _CONTROL_ERRORS):
        return False
    if hasattr(cls, "__del__") or hasattr(cls, "__getattr__") or cls.__module__.partition(".")[0] in _CONTROL_PACKAGES:
        return False
    return _layout.base_of(cls) is not None  # type: ignore[arg-type]


def is_users(definition: Any) -> bool:
    module = str(definition.__module__)
    return is_own(module) or not (is_importable(module) or module.partition(".")[0] in _RUNTIME_PACKAGES)


class ResultReader(Reader):
    """sent has the definitions and constants of the call by step, and shipped the names of its files and packages."""

    def __init__(self, sent: Mapping[int, Any], sources: Collection[Source], shipped: Collection[str]) -> None:
        self._sent = sent
        self._sources = sources
        self._shipped = shipped
        self._accepted: set[type] = set()
        self._attributes: set[tuple[type, str]] = set()  # those that were accepted

    def find(self, name: Any) -> Any:
        """Return what was sent as a step, or a definition in a module that both sides have loaded, or None."""
        if type(name) is int:
            return self._sent.get(name)
        if not has_types(name, str, str):
            return None
        module, path = name
        if name == ("builtins", "NoneType"):
            return type(None)
        file = module.replace(".", "/")
        is_shipped = f"{file}.py" in self._shipped or f"{file}/__init__.py" in self._shipped
        top = module.partition(".")[0]
        found: Any = sys.modules.get(module) if is_shipped or top in self._shipped or top in _RUNTIME_PACKAGES else None
        if name == ("re", "PatternError"):  # Older versions have only the other name.
            path = "error"
        for part in path.split("."):
            if issubclass(type(found), types.ModuleType):  # Reading any attribute of a lazy module would load it.
                found = _layout.dict_of(found).get(part)
            else:
                found = vars(found).get(part) if issubclass(type(found), type) else None
        home = str(found.__module__) if issubclass(type(found), type) else ""
        return found if home and module in (home, home.partition(".")[0]) else None

    def resolve(self, reference: Any) -> Any:
        if type(reference) is not tuple or type(reference[0]) is not str:
            raise DecodeError("the result has a malformed object")
        form, name, content = reference
        if form == "value":
            return content
        if form == "expression":
            return self._expression(content)
        found = self._require(name)
        if form == "member" and isinstance(found, enum.EnumMeta):
            return _member(found, content)
        if form != "name":
            raise DecodeError("the result has a malformed object")
        # The program may call a class that it finds in a result, as a defaultdict does.
        if isinstance(found, type) and not (is_users(found) or found in _DATA_CLASSES or is_catchable(found)):
            if found.__name__ not in ("Decimal", "Fraction") and not _is_numpy_number(found):
                raise DecodeError(f"the result has the class {found.__qualname__} as a value: return its name")
        return found

    def create(self, head: Any) -> Any:
        if type(head) is not tuple:
            raise DecodeError("the result has a malformed object")
        name, content = head
        cls = self._require(name)
        if cls not in self._accepted:
            if problem := self._problem(cls):
                raise DecodeError(f"the result has an object of the class {cls.__qualname__}, {problem}")
            self._accepted.add(cls)
        made = _layout.create(cls, content)
        if _is_named_tuple(cls) and len(content) != len(cls._fields):
            raise DecodeError(f"the result has a {cls.__qualname__} with the wrong number of fields")
        return made

    def set_attribute(self, target: Any, name: Any, value: Any) -> None:
        cls = type(target)
        if type(name) is not str:
            raise DecodeError("the result has a malformed attribute")
        if isinstance(target, BaseException) and name == "__notes__":  # A traceback prints them.
            if type(value) is not list or len(value) > 64 or any(type(note) is not str for note in value):
                raise DecodeError("the result has malformed notes")
            value = [escape_lines(note[:1024]) for note in value]
        elif isinstance(target, OSError) and name == "errno" and type(value) is str:
            value = vars(errno).get(value, errno.EIO)
            args = vars(BaseException)["args"]  # A subclass may have a property of this name.
            match args.__get__(target):
                case (int(), str(text)):
                    args.__set__(target, (value, text))
        elif isinstance(target, SyntaxError | ImportError) and name in ("msg", "name") and type(value) is str:
            value = escape(value)
        elif (cls, name) not in self._attributes and not _is_declared(cls, name, value):
            _check_attribute(cls, name)
            self._attributes.add((cls, name))
        _layout.set_attribute(target, name, value)

    def adapt(self, compound: Any) -> Any:
        """From mpmath 1.4 on, a number that returns from a process pool is rounded to the receiver's precision."""
        is_rounded = is_a(compound, "mpmath", "mpf") and "__reduce__" in _layout.pickling_hooks(type(compound))
        return +compound if is_rounded else compound

    def _expression(self, tree: Any) -> Any:
        if "sympy" not in self._shipped and "sympy/__init__.py" not in self._shipped:
            raise DecodeError("the result has an expression of SymPy, which the function does not use")
        self.library("sympy")
        try:
            return _expressions.build(tree)
        except Exception as error:  # SymPy has its own exception classes.
            raise DecodeError(f"an expression cannot be built: {str(error)[:200]!a}") from None

    def _require(self, name: Any) -> Any:
        found = self.find(name)
        if found is not None:
            return found
        is_text = type(name) is tuple and all(type(part) is str for part in name)
        what = escape(".".join(name)[:200]) if is_text else "a function or an object of a library"
        raise DecodeError(f"the result refers to {what}, which is not a class that was both imported and sent")

    def _problem(self, cls: Any) -> str:
        if not isinstance(cls, type) or isinstance(cls, enum.EnumMeta) or _layout.base_of(cls) is None:
            return "which is not a plain class: return its data"
        if hasattr(cls, "__del__"):
            return "whose __del__ would run with a worker's data: return its data"
        if is_catchable(cls) or _is_named_tuple(cls):
            return ""
        for base in cls.__mro__:
            if is_users(base) or base in _DATA_CLASSES or (base is not cls and base.__module__ in _ABSTRACT_MODULES):
                continue
            # The attributes of the runtime's classes differ between versions, and __new__ may keep instances unique.
            if base.__module__.partition(".")[0] in _RUNTIME_PACKAGES or _interns(base):
                return "which only its library can build: return its data, or its text"
        if is_users(cls) or cls in _DATA_CLASSES or hasattr(cls, "__dataclass_fields__") or self._is_chosen(cls):
            return ""
        return f"which the function does not mention: return its data, or use the name {cls.__name__} in the function"

    def _is_chosen(self, cls: type) -> bool:
        if cls.__name__ in _PACKAGE_CONTAINERS.get(cls.__module__.partition(".")[0], ()):
            return True
        return cls in self._sent.values() or any(cls.__name__ in source.attribute_names for source in self._sources)


def _interns(cls: Any) -> bool:
    # The __new__ of a graph only selects a backend.
    return "__new__" in vars(cls) and _layout.base_of(cls) is object and not cls.__module__.startswith("networkx.")


def _is_named_tuple(cls: type) -> bool:
    return issubclass(cls, tuple) and hasattr(cls, "_fields")


def _is_numpy_number(cls: type) -> bool:
    return "numpy" in sys.modules and issubclass(cls, sys.modules["numpy"].number)


def _is_declared(cls: type, name: str, value: object) -> bool:
    """Report whether a class has the type of a plain value under its name, as DEAP's individuals do for fitness."""
    return not name.startswith("_") and not callable(value) and vars(cls).get(name) is type(value)


def _check_attribute(cls: type, name: str) -> None:
    """Refuse an attribute that hides a method, or that other code would trust, such as __array_interface__."""
    if name in getattr(cls, "__dataclass_fields__", ()) or name in ("__name__", "__doc__", "__networkx_cache__"):
        return
    existing = inspect.getattr_static(cls, name, None)
    if name.startswith("__") or callable(existing) or isinstance(existing, classmethod):
        raise DecodeError(f"the result replaces the attribute {escape(name[:200])} of the class {cls.__qualname__}")


def _member(cls: Any, state: Any) -> Any:
    if not issubclass(cls, enum.Flag):
        return cls.__members__[str.__str__(state)]
    defined = functools.reduce(int.__or__, (member._value_ for member in cls.__members__.values()), 0)
    if type(state) is not int or state & ~defined:
        raise DecodeError(f"the result has flags that {cls.__qualname__} does not define")
    return cls(state)
