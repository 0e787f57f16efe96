"""Describes a function, and all that it refers to, as the steps that _rebuild runs in the job.

A function or class that can be imported travels as its name. Another function travels as source, with the current values of its
globals, free variables and defaults. Another class travels as its bases and attributes.
"""

import collections
import contextlib
import dataclasses
import enum
import functools
import importlib.util
import io
import logging
import operator
import pathlib
import re
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any

from . import _classes
from ._codec import EncodeError, encode, type_name
from ._source import Source, source_of

_CACHE_WRAPPER = type(functools.lru_cache(len))
_METHODS = (types.MethodType, types.BuiltinMethodType, types.MethodWrapperType)
_DESCRIPTORS = (types.MethodDescriptorType, types.WrapperDescriptorType, types.ClassMethodDescriptorType)


class Capture:
    """Collects the steps for the objects that it encodes.

    require is called with each module that the job may import, and whether it certainly does. is_importable reports whether the
    definitions in a module travel by name.
    """

    def __init__(self, require: Callable[[str, bool], None], is_importable: Callable[[str], bool]) -> None:
        self.steps: list[bytes] = []
        self.sources: dict[Source, int] = {}
        self.classes: dict[int, type] = {}  # by step
        self._require = require
        self._is_importable = is_importable
        self._known: dict[int, tuple[int, object]] = {}  # the step of each object, by its id; the object is kept so that its id stays taken
        self._globals: set[tuple[int, str]] = set()
        self._deferred: collections.deque[Callable[[], object]] = collections.deque()
        self._last: collections.deque[Callable[[], object]] = collections.deque()

    def encode(self, value: object, *, copy_instances: bool = False) -> bytes:
        """Encode a value. With copy_instances, its instances are part of the encoding and get no steps."""
        data = encode(value, self._describe_copy if copy_instances else self._describe)
        # Functions and classes are created empty and filled afterwards, so that they can refer to each other.
        while queue := self._deferred or self._last:
            queue.popleft()()
        return data

    def step(self, *step: object, makes: object = None) -> int:
        """Append a step, after those for the objects in it, and return its index."""
        self.steps.append(encode(step, self._describe))
        index = len(self.steps) - 1
        if makes is not None:
            self._known[id(makes)] = index, makes
            if isinstance(makes, type):
                self.classes[index] = makes
        return index

    def later(self, action: Callable[[], object], *, last: bool = False) -> None:
        (self._last if last else self._deferred).append(action)

    @staticmethod
    @contextlib.contextmanager
    def within(place: str) -> Iterator[None]:
        """Add the place of a value to the error that refuses it."""
        try:
            yield
        except EncodeError as error:
            raise EncodeError(f"{place}: {error}") from None

    def _describe_copy(self, value: Any) -> Any:
        return self._describe(value, copy=True)

    def _describe(self, value: Any, copy: bool = False) -> Any:
        if type(value) is _Reference:
            return value.step
        if id(value) in self._known:
            return self._known[id(value)][0]
        if isinstance(value, types.ModuleType):
            return self._module(value)
        if isinstance(value, type | types.FunctionType | _CACHE_WRAPPER):
            return self._definition(value)
        if isinstance(value, enum.Enum):
            return (getattr, (type(value), value._name_), {}) if value._name_ in type(value).__members__ else (type(value), (value._value_,), {})
        if isinstance(value, _METHODS + _DESCRIPTORS):
            return self._method(value)
        if (step := self._numpy_function(value)) is not None:
            return step
        return _recipe(value) or self._instance(value, copy)

    def _module(self, module: types.ModuleType) -> int:
        if module.__name__ == "__main__":
            raise EncodeError("the module __main__ cannot be imported in a job: refer to its functions and values directly")
        self._require(module.__name__, True)
        return self.step("import", module.__name__, makes=module)

    def _by_name(self, value: object, module_name: object, path: object) -> int | None:
        """Add a step that imports the value, if its module has it under that name."""
        module = sys.modules.get(module_name) if isinstance(module_name, str) else None
        if module is None or not isinstance(path, str) or not self._is_importable(module.__name__):
            return None
        found: object = module
        for name in path.split("."):
            found = getattr(found, name, None)
        if found is not value and not (isinstance(value, _METHODS) and found == value):
            return None
        if module.__name__.startswith("pathlib."):  # The private modules of this package differ between versions.
            module = pathlib
        return self.step("attribute", module, path, makes=value)

    def _definition(self, value: Any) -> int:
        if (step := self._by_name(value, getattr(value, "__module__", None), getattr(value, "__qualname__", None))) is not None:
            return step
        if isinstance(value, type):
            if value.__module__ == "builtins":
                name = next((name for name, kind in vars(types).items() if kind is value), None)
                if (step := self._by_name(value, "types", name)) is not None:
                    return step
            with self.within(f"the class {value.__qualname__}"):
                return _classes.capture(self, value)
        if isinstance(value, types.FunctionType):
            return self._function(value)
        return self.step("cache", value.__wrapped__, value.cache_parameters(), makes=value)

    def _numpy_function(self, value: object) -> int | None:
        """Add a step for a function of NumPy. Most are instances of its own types, and older ufuncs name no module."""
        module = getattr(value, "__module__", "numpy") if callable(value) else None
        if not isinstance(module, str) or module.partition(".")[0] != "numpy":
            return None
        return self._by_name(value, module, getattr(value, "__name__", None))

    def _method(self, method: Any) -> Any:
        owner = getattr(method, "__objclass__", None) if isinstance(method, _DESCRIPTORS) else method.__self__
        # Functions such as random.gauss are methods of a hidden instance, whose state must not travel.
        for module in (getattr(method, "__module__", None), type(owner).__module__, getattr(owner, "__name__", None)):
            if (step := self._by_name(method, module, method.__name__)) is not None:
                return step
        if isinstance(method, types.MethodType):
            return types.MethodType, (method.__func__, owner), {}
        return getattr, (owner, method.__name__), {}

    def _function(self, function: types.FunctionType) -> int:
        source = source_of(function)
        namespace = self._place(function.__globals__, "namespace")
        cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
        new_cells = {name: cell for name, cell in cells.items() if id(cell) not in self._known}
        places = {name: self._place(cell, "cell") for name, cell in cells.items()}
        step = self.step("function", self.sources.setdefault(source, len(self.sources)), namespace, places, makes=function)
        self.later(lambda: self._fill_function(function, source, namespace, new_cells))
        return step

    def _place(self, holder: object, kind: str) -> "_Reference":
        """Return the namespace or the cell that stands for holder. Functions that share one here share it in the job."""
        return _Reference(self._known[id(holder)][0] if id(holder) in self._known else self.step(kind, makes=holder))

    def _fill_function(self, function: types.FunctionType, source: Source, namespace: "_Reference", cells: dict[str, types.CellType]) -> None:
        name = function.__qualname__
        for variable in source.global_names:
            if variable in function.__globals__ and variable != "__name__" and (namespace.step, variable) not in self._globals:
                self._globals.add((namespace.step, variable))
                with self.within(f"the global {variable!r} of {name}"):
                    self.step("global", namespace, variable, function.__globals__[variable])
            self._submodules(function.__globals__.get(variable), source)
        for variable, cell in cells.items():
            try:
                value = cell.cell_contents
            except ValueError:
                continue  # The variable has no value yet, here as in the job.
            with self.within(f"the variable {variable!r} of {name}"):
                self.step("set", cell, {"cell_contents": value})
            self._submodules(value, source)
        attributes = {"__qualname__": name, "__name__": function.__name__, "__defaults__": function.__defaults__, "__kwdefaults__": function.__kwdefaults__}
        with self.within(f"a default or an attribute of {name}"):
            self.step("set", function, attributes | {key: value for key, value in vars(function).items() if not key.startswith("__")})
        with self.within(f"an import in {name}"):
            self._imports(function, source, namespace)

    def _submodules(self, package: object, source: Source) -> None:
        """Import the submodules that the source may reach as attributes, as in xml.etree.ElementTree."""
        if isinstance(package, types.ModuleType) and "__path__" in vars(package):
            for name in sorted(source.attribute_names):
                module = vars(package).get(name)
                if isinstance(module, types.ModuleType) and module.__name__ == f"{package.__name__}.{name}":
                    self._describe(module)
                    self._submodules(module, source)

    def _imports(self, function: types.FunctionType, source: Source, namespace: "_Reference") -> None:
        for found in source.imports:
            module = found.module
            if module.startswith("."):
                package = function.__globals__.get("__package__")
                if not package:
                    raise EncodeError(f"the relative import of {module} is outside of a package: use an absolute import")
                module = importlib.util.resolve_name(module, package)
                self.step("global", namespace, "__package__", package)
            self._require(module, found.required)
            for name in found.names:
                self._require(f"{module}.{name}", False)

    def _instance(self, value: object, copy: bool) -> Any:
        kind = type(value)
        if isinstance(value, tuple) and hasattr(kind, "_fields"):
            return tuple.__new__, (kind, tuple(value)), {}
        state = _classes.state_of(value)
        if state is None:
            what = "an open file" if isinstance(value, io.IOBase) else f"a value of type {type_name(value)}"
            raise EncodeError(f"{what} cannot be sent; create it inside the function, or pass its data instead")
        if copy or dataclasses.is_dataclass(kind):
            return object.__new__, (kind,), state
        # The instance has a step of its own, so that all references lead to one object. Its state may refer to it.
        step = self.step("value", _Call(object.__new__, kind), makes=value)
        for name, attribute in state.items():
            with self.within(f"the attribute {name!r} of a {kind.__qualname__}"):
                self.step("value", _Call(object.__setattr__, value, name, attribute))
        return step


@dataclasses.dataclass(frozen=True)
class _Reference:
    step: int


class _Call:
    def __init__(self, function: Callable[..., object], *arguments: object) -> None:
        self.recipe: Any = function, arguments, {}


def _recipe(value: Any) -> Any:
    """Return the function, the arguments, the state and any keywords with which the job makes an object of a library, or None."""
    kind = type(value)
    if kind is _Call:
        return value.recipe
    if kind is functools.partial:
        return kind, (value.func, *value.args), {}, value.keywords
    if kind is re.Pattern:
        return re.compile, (value.pattern, value.flags), {}
    if isinstance(value, logging.Logger):
        return logging.getLogger, (value.name,), {}
    if kind is slice:
        return slice, (value.start, value.stop, value.step), {}
    if kind is collections.defaultdict:
        return kind, (value.default_factory, dict(value)), {}
    if kind is types.SimpleNamespace:
        return kind, (), vars(value)
    if kind in (operator.itemgetter, operator.attrgetter, operator.methodcaller):
        return *value.__reduce__(), {}
    if kind is staticmethod or kind is classmethod:
        return kind, (value.__func__,), {}
    if kind is property:
        return kind, (value.fget, value.fset, value.fdel), {}
    if kind is functools.cached_property:
        return kind, (value.func,), {}
    if kind is pathlib.PurePosixPath or kind is pathlib.PureWindowsPath:
        return kind, (str(value),), {}
    if (numpy := sys.modules.get("numpy")) and isinstance(value, numpy.dtype) and value.kind != "V":
        return numpy.dtype, (value.str,), {}
    if value is Ellipsis or value is NotImplemented:
        return kind, (), {}
    return None
