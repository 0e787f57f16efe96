"""Describes a function, and all that it refers to, as the steps that _job._rebuild runs in the job.

A function or class that can be imported travels as its name. Another function travels as source, with the current values of its
globals, free variables and defaults. Another class travels as its bases and attributes.
"""

import collections
import contextlib
import copyreg
import dataclasses
import enum
import functools
import importlib.util
import itertools
import logging
import pathlib
import re
import sys
import types
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from .._analysis._modules import Modules, is_importable, is_own
from .._analysis._source import Source, source_of
from .._values._codec import SCALARS, EncodeError, encode, type_name
from . import _classes, _objects
from ._module_state import ModuleState
from ._objects import call
from ._withholding import ARGUMENTS, Held, Withholding, WithholdingEncoder

DEFINITIONS = "the definitions"

_CACHE_WRAPPER = type(functools.lru_cache(len))
_METHODS = (types.MethodType, types.BuiltinMethodType, types.MethodWrapperType)
_DESCRIPTORS = (types.MethodDescriptorType, types.WrapperDescriptorType, types.ClassMethodDescriptorType)


class Capture:
    """Collects the steps for the objects that it encodes.

    require is called with each module that the job may import, and whether it certainly does. A trial only finds out
    whether a value can be sent, and ignores the state of modules.
    """

    def __init__(
        self, modules: Modules, require: Callable[[str, bool], object], withholding: Withholding, *, trial: bool = False
    ) -> None:
        self.withholding = withholding
        self.steps = [b""]  # set_credentials supplies the first, so the index of any other step is true.
        self.places = [DEFINITIONS]  # for each step, the value of the user's that it holds
        self.sources: dict[Source, int] = {}
        self.classes: dict[int, Any] = {}  # by step, with the other definitions and constants that a result may name
        self.omissions: list[str] = []  # warnings about values that the job must do without
        self.modules = modules
        self._require = require
        self._known: dict[int, tuple[int, object]] = {}  # by id; the object is kept so that its id stays taken
        self._numbered: list[object] = []  # the mutable values in the steps
        # These map ids to positions in _numbered. As in a process pool, the function's bound values and its arguments
        # are copies, which share objects with each other but not with the globals.
        self._global_numbers: dict[int, int] = {}
        self._call_numbers: dict[int, int] = {}
        self._planned: set[str] = set()  # modules
        self._globals: set[tuple[int, str]] = set()
        self._exports: dict[str, dict[int, str]] = {}  # the names in a module, by the ids of their values
        self._deferred: collections.deque[Callable[[], object]] = collections.deque()
        self._postponed: collections.deque[Callable[[], object]] = collections.deque()
        self._last: collections.deque[Callable[[], object]] = collections.deque()
        self._constructions = 0  # the objects so far whose construction may run the user's code
        self._state = None if trial else ModuleState(self)
        if self._state:
            self._state.start()

    def set_credentials(self, released: Mapping[int, object], withheld_files: Collection[str], pruned_files: Collection[str]) -> None:
        # The step has only tuples, because the job would number a mutable value.
        self.steps[0] = encode(("credentials", tuple(released.items()), tuple(withheld_files), tuple(pruned_files)))

    def encode_initializer(self, initializer: object) -> bytes:
        return self._encode_shared(initializer, self._global_numbers, "the initializer")

    def encode_function(self, function: object, name: str) -> bytes:
        """Encode the function that all arguments are for. A closure's variables share objects with the arguments."""
        if self._state:
            self._state.mention([name.rpartition(".")[2]])
        if "<" in name:
            self._call_numbers = self._global_numbers
        return self._encode_shared(function, self._call_numbers, f"the values bound to {name}")

    def encode_arguments(self, value: object, spans: list[range] | None = None) -> bytes:
        """spans receives the positions of the large values in the encoding."""
        data, _ = self._encode(value, self._call_numbers, ARGUMENTS, spans)
        self._finish()
        return data

    def _encode_shared(self, value: object, numbers: dict[int, int], place: str) -> bytes:
        data, numbered = self._encode(("value", value), numbers, place)
        self._finish()
        if not numbers.keys().isdisjoint(map(id, numbered)):  # A global has turned out to share an object with it.
            data, numbered = self._encode(("value", value), numbers, place)
        return self.encode_arguments(_Reference(self._append(data, numbered, numbers, place)))

    def _encode(
        self, value: object, numbers: dict[int, int], place: str, spans: list[range] | None = None
    ) -> tuple[bytes, list[object]]:
        encoder = WithholdingEncoder(self._describe, numbers, self.withholding, place)
        data = encoder.encode(value)
        if spans is not None:
            spans += encoder.spans
        for library in encoder.libraries:
            if not self.modules.in_base_runtime(library):
                self._describe(sys.modules[library])
            if self._state:
                self._state.add_library(library)
        return data, encoder.numbered

    def _append(self, data: bytes, numbered: list[object], numbers: dict[int, int], place: str) -> int:
        numbers.update(zip(map(id, numbered), itertools.count(len(self._numbered))))
        self._numbered += numbered
        self.steps.append(data)
        self.places.append(place)
        return len(self.steps) - 1

    def _finish(self) -> None:
        # Functions and classes are created empty and filled afterwards, so that they can refer to each other.
        while queue := self._deferred or self._postponed or self._last:
            queue.popleft()()
        if self._state:
            self._state.guessing = False

    def step(self, *step: object, makes: object = None) -> int:
        """Append a step, after those for the objects in it, and return its index."""
        index = self._append(*self._encode(step, self._global_numbers, DEFINITIONS), self._global_numbers, DEFINITIONS)
        if makes is not None:
            self._known[id(makes)] = index, makes
            if _can_return(makes):
                self.classes[index] = makes
            if isinstance(makes, type):
                self._reducer(makes)
        return index

    def _reducer(self, cls: type) -> None:
        """Repeat the program's own registration with copyreg, which results and copies in the job depend on."""
        reducer = copyreg.dispatch_table.get(cls)
        module = str(getattr(reducer, "__module__", "builtins"))
        if self._state and (is_own(module) or not is_importable(module)):
            self.bind_if_possible(f"the reducer of {cls.__qualname__}", "constant", copyreg.pickle, (cls, reducer))

    def bind(self, place: str, *step: object) -> None:
        """Add a step that stores a value of the user's, once the definitions in it are complete."""

        def add(may_wait: bool) -> None:
            before = self._constructions
            with self.within(place):
                data, numbered = self._encode(step, self._global_numbers, place)
            # A method such as __setstate__ needs its own globals, which are found later and so must be stored earlier.
            if may_wait and self._constructions > before and (self._deferred or self._postponed):
                self._postponed.appendleft(lambda: add(may_wait=False))
            else:
                self._append(data, numbered, self._global_numbers, place)

        self.later(lambda: add(may_wait=True))

    def bind_if_possible(self, place: str, *step: object) -> None:
        """Bind the value at the end of the step, or warn that it cannot be sent."""
        if problem := self.problem(step[-1]):
            self.omit(place, problem)
        else:
            self.bind(place, *step)

    @staticmethod
    def by_path(value: object) -> object:
        """Mark a module whose uses are known from the code. Any other one may have all of its variables read."""
        return _KnownModule(value) if isinstance(value, types.ModuleType) else value

    def omit(self, place: str, problem: str) -> None:
        self.omissions.append(f"jobs do not receive the current value of {place}: {problem}")

    def problem(self, value: object) -> str:
        """Say why a value cannot be sent, or return ""."""
        if type(value) in SCALARS and type(value) is not int:
            return ""
        try:
            withholding = Withholding(self.withholding.secrets, enabled=False)
            Capture(self.modules, self.modules.files_for, withholding, trial=True).encode_arguments(value)
        except (EncodeError, RecursionError) as error:
            return str(error)
        return ""

    def can_import(self, module: str) -> bool:
        try:
            self.modules.files_for(module, True)
        except EncodeError:
            return False
        return is_importable(module)

    def has_name(self, value: Any) -> bool:
        """Report whether the job can import a module or a definition."""
        if isinstance(value, types.ModuleType):
            return self.can_import(value.__name__)
        return _is_named(value, value.__module__, value.__qualname__) and self.can_import(value.__module__)

    def later(self, action: Callable[[], object], *, last: bool = False) -> None:
        (self._last if last else self._deferred).append(action)

    def when_mentioned(self, words: Collection[str], action: Callable[[], object]) -> None:
        if self._state:
            self._state.when_mentioned(words, action)

    def _reach(self, value: object) -> None:
        if self._state:
            self._state.reach(value)

    @staticmethod
    @contextlib.contextmanager
    def within(place: str) -> Iterator[None]:
        """Add the place of a value to the error that refuses it."""
        try:
            yield
        except EncodeError as error:
            raise EncodeError(f"{place}: {error}") from None

    def _describe(self, value: Any) -> Any:
        if type(value) is _Reference:
            return value.step
        if type(value) is Held:
            return self.withholding.reference(value)
        if type(value) is _KnownModule:
            value = value.module
        elif self._state:
            self._state.expose(value)
        if id(value) in self._known:
            return self._known[id(value)][0]
        if isinstance(value, types.ModuleType):
            return self._module(value)
        if issubclass(type(value), type | types.FunctionType | _CACHE_WRAPPER):
            return self._definition(value)
        if isinstance(value, enum.Enum):
            is_member = value._name_ in type(value).__members__
            return call(getattr, type(value), value._name_) if is_member else call(type(value), value._value_)
        if isinstance(value, _METHODS + _DESCRIPTORS):
            return self._method(value)
        return self._numpy_function(value) or self._constant(value) or self._exported(value, type(value).__module__) or self._instance(value)

    def _module(self, module: types.ModuleType) -> int:
        if module.__name__ == "__main__":
            raise EncodeError("the module __main__ cannot be imported in a job: refer to its functions and values directly")
        self._require(module.__name__, True)
        self._plan(module.__name__)
        if not is_own(module.__name__):  # The code may not have this name, as with loads from _pickle.
            self.withholding.imported.add(module.__name__.partition(".")[0].lstrip("_"))
        self._reach(module)
        return self.step("import", module.__name__, makes=module)

    def _plan(self, module: str) -> None:
        """Add a step for the placeholders that importing a module needs."""
        plans = {name: tuple(plan) for name, plan in self.modules.plans_for(module).items() if name not in self._planned}
        if plans:
            self._planned.update(plans)
            # The job numbers the mutable values of all steps. Encoding the plans separately keeps them out of that count.
            self._append(encode(("plans", encode(plans))), [], self._global_numbers, DEFINITIONS)

    def _unavailable(self, value: Any) -> str:
        """Say why the job lacks a library's module, function or class, or return ""."""
        if isinstance(value, types.ModuleType):
            module = value.__name__
        elif type_name(value) == "numpy.ufunc" and not _is_named(value, "numpy", value.__name__):
            module = _module_with(value, value.__name__)
        else:
            module = str(getattr(value, "__module__", "")) if callable(value) else ""
        return self.modules.unavailable(module) if is_importable(module) else ""

    def _by_name(self, value: object, module_name: object, path: object) -> int | None:
        """Add a step that imports the value, if its module has it under that name."""
        if not isinstance(module_name, str) or not isinstance(path, str) or not _is_named(value, module_name, path):
            return None
        if self._state and self._state.is_created(value):
            return None
        module = sys.modules[module_name]
        self.withholding.imported.add(path.partition(".")[0])
        self._reach(value)
        if module.__name__.startswith("pathlib."):  # The private modules of this package differ between versions.
            module = pathlib
        return self.step("attribute", _KnownModule(module), path, makes=value)

    def _exported(self, value: object, origin: object) -> int | None:
        """Add a step for an object that a library exports, such as mpmath.mp. A copy would not be the one it uses."""
        if not isinstance(origin, str):
            return None
        for module in (origin.partition(".")[0], origin):
            if module not in self._exports:
                is_library = is_importable(module) and not is_own(module) and module != "builtins"
                variables = vars(sys.modules[module]) if is_library else {}
                self._exports[module] = {id(found): name for name, found in reversed(list(variables.items()))}
            name = self._exports[module].get(id(value))
            if name and not (self._state and self._state.is_replaced(module, name)):
                return self._by_name(value, module, name)
        return None

    def _constant(self, value: object) -> int | None:
        """Add a step for an object that has one identity for all calls, and that a result may refer to."""
        if isinstance(value, re.Pattern):
            return self.step("constant", re.compile, (value.pattern, value.flags), makes=value)
        if isinstance(value, logging.Logger):
            return self.step("constant", logging.getLogger, (value.name,), makes=value)
        if type(value) is not object:
            return None
        for module in filter(is_own, list(sys.modules)):
            for name, found in vars(sys.modules[module]).items():
                if found is value and self.can_import(module):
                    return self._by_name(value, module, name)
        return self.step("constant", object, (), makes=value)

    def _definition(self, value: Any) -> int:
        module = getattr(value, "__module__", None)
        if step := self._by_name(value, module, getattr(value, "__qualname__", None)) or self._exported(value, module):
            return step
        if isinstance(value, type):
            if value.__module__ == "builtins":
                name = next((name for name, kind in vars(types).items() if kind is value), None)
                if step := self._by_name(value, "types", name):
                    return step
            if reducer := copyreg.dispatch_table.get(type(value)):  # SymPy's undefined functions are such classes.
                return self.step("constant", *reducer(value)[:2], makes=value)
            with self.within(f"the class {value.__qualname__}"):
                return _classes.capture(self, value)
        if isinstance(value, types.FunctionType):
            is_dispatcher = value.__globals__ is vars(functools) and "registry" in vars(value)
            return self._dispatcher(value) if is_dispatcher else self._function(value)
        return self.step("cache", value.__wrapped__, value.cache_parameters(), makes=value)

    def _dispatcher(self, function: Any) -> int:
        step = self.step("constant", functools.singledispatch, (function.__wrapped__,), makes=function)
        for kind, implementation in function.registry.items():
            self.bind(f"an implementation of {function.__name__}", "register", function, kind, implementation)
        return step

    def _numpy_function(self, value: object) -> int | None:
        """Add a step for a function of NumPy. Most are instances of its own types, and older ufuncs name no module."""
        module = getattr(value, "__module__", "numpy") if callable(value) else None
        if not isinstance(module, str) or module.partition(".")[0] != "numpy":
            return None
        return self._by_name(value, module, getattr(value, "__name__", None))

    def _method(self, method: Any) -> Any:
        owner = getattr(method, "__objclass__", None) if isinstance(method, _DESCRIPTORS) else method.__self__
        if self._state:
            self._state.mention([method.__name__])
        # Functions such as random.gauss are methods of a hidden instance, whose state must not travel.
        for module in (getattr(method, "__module__", None), type(owner).__module__, getattr(owner, "__name__", None)):
            if step := self._by_name(method, module, method.__name__):
                return step
        if step := self._exported(method, type(owner).__module__):
            return step
        # The function of an imported class's classmethod has no name of its own, but must use its module's globals.
        is_imported = isinstance(owner, type) and self.has_name(owner) and getattr(owner, method.__name__, 0) == method
        if isinstance(method, types.MethodType) and not is_imported:
            return call(types.MethodType, method.__func__, owner)
        return call(getattr, owner, method.__name__)

    def _function(self, function: types.FunctionType) -> int:
        source = source_of(function)
        module = sys.modules.get(function.__globals__.get("__name__", ""))
        # If the job imports the function's module anyway, both must see the same globals.
        if module and is_own(module.__name__) and self._state and self._state.has_reached(module):
            namespace = _Reference(self.step("globals", _KnownModule(module)))
            self._globals.update((namespace.step, variable) for variable in source.global_names)
            self._reach(function)
        else:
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
        if self._state:
            self._state.when_called(name, functools.partial(self._state.add_code, function))
        self.when_mentioned(_classes.ANNOTATION_WORDS, lambda: _classes.capture_annotations(self, function))
        for variable in source.global_names:
            if variable in function.__globals__ and variable != "__name__":
                self._global(function, namespace, variable)
            self._submodules(function.__globals__.get(variable), source)
        for variable, cell in cells.items():
            try:
                value = cell.cell_contents
            except ValueError:
                continue  # The variable has no value yet, here as in the job.
            content = self.withholding.variable(variable, self.by_path(value), f"the closure of {name}")
            self.bind(f"the variable {variable!r} of {name}", "set", cell, {"cell_contents": content})
            self._submodules(value, source)
        attributes = {
            "__qualname__": name,
            "__name__": function.__name__,
            "__defaults__": self._defaults(function),
            "__kwdefaults__": function.__kwdefaults__,
        }
        attributes |= {key: value for key, value in vars(function).items() if not key.startswith("__")}
        self.bind(f"a default or an attribute of {name}", "set", function, attributes)
        if "__wrapped__" in vars(function):
            copied = {"__doc__": function.__doc__, "__wrapped__": vars(function)["__wrapped__"]}
            self.when_mentioned((*copied, "signature"), lambda: self.bind_if_possible(name, "set", function, copied))
        with self.within(f"an import in {name}"):
            self._imports(function, source, namespace)

    def _defaults(self, function: types.FunctionType) -> tuple[object, ...] | None:
        if not function.__defaults__:
            return function.__defaults__
        code = function.__code__
        names = itertools.chain(reversed(code.co_varnames[: code.co_argcount]), itertools.repeat(""))
        pairs = zip(names, reversed(function.__defaults__), strict=False)
        place = f"the defaults of {function.__qualname__}"
        return tuple(self.withholding.examine(name, value, place) for name, value in pairs)[::-1]

    def _global(self, function: types.FunctionType, namespace: "_Reference", variable: str) -> None:
        if (namespace.step, variable) in self._globals:
            return
        self._globals.add((namespace.step, variable))
        name = function.__qualname__
        if reason := self._unavailable(function.__globals__[variable]):
            self.step("unavailable", namespace, variable, reason)
            return
        value = self.withholding.variable(variable, function.__globals__[variable], f"the globals of {name}")
        self.bind(f"the global {variable!r} of {name}", "global", namespace, variable, self.by_path(value))

    def _submodules(self, package: object, source: Source) -> None:
        """Import the submodules that the source may reach as attributes, as in xml.etree.ElementTree."""
        if isinstance(package, types.ModuleType) and "__path__" in vars(package) and not self._unavailable(package):
            for name in sorted(source.attribute_names):
                module = vars(package).get(name)
                if isinstance(module, types.ModuleType) and module.__name__ == f"{package.__name__}.{name}":
                    self._describe(_KnownModule(module))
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
            for name in () if found.optional else (module, *(f"{module}.{member}" for member in found.names)):
                self._plan(name)

    def _instance(self, value: object) -> Any:
        parts = _objects.take_apart(value)
        if not isinstance(parts, str):
            self._constructions += _objects.runs_code(value, parts)
            return parts
        step = self._by_name(value, getattr(value, "__module__", None) or _module_with(value, parts), parts)
        if step is None:
            raise EncodeError(f"a {type_name(value)} travels as the name {parts!r}; define it in an importable module")
        return step


@dataclasses.dataclass(frozen=True)
class _Reference:
    step: int


@dataclasses.dataclass(frozen=True)
class _KnownModule:
    module: types.ModuleType


def _is_named(value: object, module: str, path: str) -> bool:
    """Report whether a fresh import of the module has the value under that name."""
    if not is_importable(module):
        return False
    if isinstance(value, types.FunctionType) and value.__globals__.get("__name__") == "__main__":
        return False  # The script has replaced the module's function with a wrapper of the same name.
    found: object = sys.modules[module]
    for name in path.split("."):
        found = getattr(found, name, None)
    return found is value or (isinstance(value, _METHODS) and found == value)


def _module_with(value: object, name: str) -> str:
    """Return the first module that has the value under a name, or "". SciPy's functions do not know theirs."""
    for module, loaded in list(sys.modules.items()):
        if type(loaded) is types.ModuleType and vars(loaded).get(name) is value and is_importable(module):
            return module
    return ""


def _can_return(value: Any) -> bool:
    """Report whether a result may refer to an object. The program may call it, so most library functions are out."""
    if isinstance(value, types.FunctionType):
        module = str(value.__module__)
        return "<" not in value.__qualname__ and (is_own(module) or not is_importable(module))
    if isinstance(value, types.BuiltinFunctionType):
        return value.__module__ == "math" or value in (abs, len, max, min, sum)
    return isinstance(value, type | re.Pattern | logging.Logger) or type_name(value) in ("object", "numpy.ufunc")
