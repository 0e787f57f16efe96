"""Sends the state that a fresh import in the job would lack.

The client cannot tell which values have changed since a module was imported. For the user's own modules it therefore
sends every variable that the function's code uses, and no other, because the others may be secret. For a library it
sends what the text of the program changes, and the settings in _job._library_state.

Some uses cannot be decided from the code: getattr may receive any name, and a library may call any method. These are
followed last, as guesses. A guess sends a placeholder for a possible credential, which fails the call that uses it.
"""

import enum
import functools
import importlib.util
import linecache
import re
import sys
import types
from collections.abc import Callable, Collection, Iterable
from typing import Any

from .._analysis._changes import Changes, changes_in, changes_in_file
from .._analysis._modules import is_importable, is_own
from .._analysis._packages import module_name
from .._analysis._secrets import text_of
from .._analysis._singletons import is_singleton
from .._analysis._source import names_in, notebook_cells
from .._analysis._syntax import CONSTRUCTORS
from .._job._library_state import LIBRARY_SETTINGS
from .._values import _layout
from ._steps import Steps
from ._withholding import Held

_COMPUTED_ACCESS = ("getattr", "vars", "__dict__", "attrgetter", "getmembers", "eval", "exec")
_COMPUTED_IMPORT = ("__import__", "import_module", "modules")
_PROCESS_MODULES = ("os", "sys", "logging", "tempfile", "multiprocessing", "random", "shardy")
_EDITED = (
    "its file has changed or redefines it, and they import the present text: restart the program, or reload its module"
    " and those that import from it; if the file defines it twice, rename the definition that is not in use"
)
_ABSENT = object()


class ModuleState:
    """Follows the code that one Capture sends, and adds the steps for the settings that it needs."""

    def __init__(self, capture: Steps) -> None:
        self._capture = capture
        self.guessing = False  # All certain uses in the value that is being encoded have been followed.
        self._mentioned: set[str] = set()
        self._named = capture.withholding.named
        self._secrets = capture.withholding.secrets
        self._exposed: set[str] = set()
        self._waiting: dict[str, list[Callable[[], object]]] = {}  # by the word that starts them
        self._reached: dict[int, object] = {}  # by id
        self._sent: set[tuple[int, str]] = set()  # the id of an owner, and an attribute
        self._libraries: list[str] = []
        self._files: dict[str, Changes] = {"": changes_in(notebook_cells())}
        self._read(getattr(sys.modules.get("__main__"), "__file__", None) or "")

    def start(self) -> None:
        """Add the settings that can affect any function."""
        self.add_library("decimal")
        self.add_library("sys")
        self.add_library("warnings")

    def is_assigned(self, name: str) -> bool:
        return any(name in changes.assigned for changes in self._files.values())

    def is_replaced(self, module: str, name: str) -> bool:
        """Report whether the program gives a library's variable another value."""
        paths = (path for changes in self._files.values() for path in changes.paths.get(module.partition(".")[0], ()))
        return (id(sys.modules[module]), name) in self._sent or ("assign", f"{module}.{name}") in paths

    def is_created(self, value: object) -> bool:
        """Report whether the program has had a module make a class, as in creator.create("Individual", list)."""
        if not isinstance(value, type) or not any(value.__name__ in found.labels for found in self._files.values()):
            return False
        if not is_importable(value.__module__) or self._capture.modules.in_base_runtime(value.__module__):
            return False
        source = _source_around(value)
        return bool(source) and "import *" not in source and value.__name__ not in re.findall(r"\w+", source)

    def has_reached(self, module: object) -> bool:
        return id(module) in self._reached

    def when_mentioned(self, words: Collection[str], action: Callable[[], object]) -> None:
        """Run the action once if any code that the job can reach mentions one of the words."""
        pending = [action]

        def once() -> None:
            if pending:
                self._capture.later(pending.pop())

        for word in words:
            if word in self._mentioned:
                once()
            else:
                self._waiting.setdefault(word, []).append(once)

    def mention(self, words: Iterable[str]) -> None:
        for word in words:
            self._mentioned.add(word)
            for action in self._waiting.pop(word, ()):
                action()

    def when_called(self, method: str, action: Callable[[], object]) -> None:
        """Run the action for a function with that qualified name: as a guess if it is a method that no code names."""
        owner, _, name = method.rpartition(".")
        if not owner or method.endswith(">") or owner.endswith(">") or (name[:2] == "__" and name not in CONSTRUCTORS):
            action()
            return
        once = functools.cache(action)
        self.when_mentioned((name, owner.rpartition(".")[2]) if name in CONSTRUCTORS else (name,), once)
        self._guess(once)

    def _guess(self, action: Callable[..., object], *args: object) -> None:
        def run() -> None:
            self.guessing = True
            action(*args)

        self._capture.later(run, last=True)

    def add_code(self, function: types.FunctionType) -> None:
        """Take note of a function that runs in the job, however it gets there."""
        names = names_in(function.__code__)
        self.mention(names.words)
        is_generated = function.__code__.co_filename == "<string>"  # The methods of a dataclass name all its fields.
        if not self.guessing and not is_generated:
            self._capture.withholding.functions[function] = None
            self._named.update(names.words, names.keys, {function.__code__.co_name}.difference(CONSTRUCTORS))
        home = str(function.__globals__.get("__name__"))
        if is_own(home) or not is_importable(home):
            self._read(function.__code__.co_filename)
        for name in names.imports:
            self._follow_import(_absolute(name, function))
        for name, *attributes in names.import_paths:
            self._use(sys.modules.get(_absolute(name, function)), attributes)
        cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
        for name, *attributes in names.paths:
            if name in cells:
                self._use(None if cells[name] == types.CellType() else cells[name].cell_contents, attributes)
            elif is_own(home) and self.has_reached(sys.modules[home]):
                self._use(sys.modules[home], [name, *attributes])
            else:
                self._use(function.__globals__.get(name), attributes)

    def _follow_import(self, name: str) -> None:
        """A module that only the job imports has no code here, so any word in its source may be a use."""
        if name in sys.modules or not name:
            self.reach(sys.modules.get(name))
            return
        for file, source in self._capture.modules.files_for(name, False).items():
            if module := sys.modules.get(module_name(file)):
                self.expose(module)
            else:
                self._guess(self.mention, re.findall(r"\w+", source.decode(errors="replace")))

    def _use(self, owner: Any, attributes: Iterable[str]) -> None:
        """Send the variables along a path such as package.settings.RATE."""
        for name in attributes:
            if not isinstance(owner, types.ModuleType):
                return
            if not is_own(owner.__name__):
                value = _layout.dict_of(owner).get(name)
                if self.is_created(value):
                    self._send(owner, name, value)
                owner = value
                continue
            self.reach(owner)
            if name not in vars(owner):
                self.reach(vars(owner).get("__getattr__"))
                self._follow_import(f"{owner.__name__}.{name}" if "__path__" in vars(owner) else "")
            self._send_variable(owner, name)
            owner = vars(owner).get(name)
        self.expose(owner)

    def expose(self, module: Any) -> None:
        """Note a module that is used as a value, after which any attribute in the code may be one of its variables."""
        if not _is_own_module(module) or module.__name__ in self._exposed:
            return
        self._exposed.add(module.__name__)
        self._capture.withholding.imported.add("*" + module.__name__.rpartition(".")[2])
        self.reach(module)
        for name in list(vars(module)):
            self.when_mentioned((name, *_COMPUTED_ACCESS), functools.partial(self._guess, self._use, module, [name]))

    def reach(self, value: Any) -> None:
        """Follow a module, a class or a function that the job gets from an import."""
        if id(value) in self._reached or value is None:
            return
        if isinstance(value, types.ModuleType) and not self._capture.can_import(value.__name__):
            return
        self._reached[id(value)] = value
        self._capture.later(lambda: self._follow(value))

    def _follow(self, value: Any) -> None:
        if isinstance(value, types.ModuleType):
            self._follow_module(value)
        elif isinstance(value, type):
            self._follow_class(value)
        elif isinstance(value, types.FunctionType):
            self._follow_function(value)
        elif isinstance(value, property):
            self._reach_code((value.fget, value.fset, value.fdel))
        elif isinstance(value, classmethod | staticmethod | types.MethodType):
            self.reach(value.__func__)
        elif isinstance(value, functools.partial):
            self._reach_code((value.func, *value.args))
        else:  # A decorator's instance has the function among its attributes.
            self._reach_code((type(value), *_layout.dict_of(value).values()))

    def _reach_code(self, values: Iterable[Any]) -> None:
        for value in values:
            self.expose(value)
            if _is_code(value):
                self.reach(value)

    def _follow_module(self, module: types.ModuleType) -> None:
        if not is_own(module.__name__):
            self.add_library(module.__name__)
            return
        self.reach(sys.modules.get(module.__name__.rpartition(".")[0]))
        self.when_mentioned(_COMPUTED_IMPORT, functools.partial(self.expose, module))

    def _follow_class(self, cls: type) -> None:
        self.reach(sys.modules.get(cls.__module__))
        if not is_own(cls.__module__):
            return
        self._reach_code(cls.__bases__)
        for name, value in list(vars(cls).items()):
            if _is_from_script(value) or (callable(value) and self.is_assigned(name)):
                self._send(cls, name, value)
            elif _is_code(value):
                self.when_called(f"{cls.__name__}.{name}", functools.partial(self.reach, value))
            elif not (name[0] == name[-1] == "_" or name == "_abc_impl" or isinstance(cls, enum.EnumMeta)):
                send = functools.partial(self._send, cls, name, value)
                self.when_mentioned((name,), send)
                self.when_mentioned(_COMPUTED_ACCESS, functools.partial(self._guess, send))

    def _follow_function(self, function: types.FunctionType) -> None:
        self.reach(vars(function).get("__wrapped__"))
        module = sys.modules.get(function.__globals__.get("__name__", ""))
        self.reach(module)
        if module is functools and "registry" in vars(function) and self._capture.has_name(function):
            for kind, implementation in vars(function)["registry"].items():
                if _is_from_script(implementation):
                    self._capture.bind(function.__qualname__, "register", function, kind, implementation)
                else:
                    self.reach(implementation)
        if module is None or not is_own(module.__name__):
            return
        self.add_code(function)
        if self.has_reached(module) and self._capture.modules.is_edited(module.__name__, function):
            self._capture.omit(f"{module.__name__}.{function.__qualname__}", _EDITED)
        if not {"globals", "eval", "exec"}.isdisjoint(names_in(function.__code__).loaded):
            for name in list(vars(module)):
                self._guess(self._use, module, [name])
        self._reach_code(cell.cell_contents for cell in function.__closure__ or () if cell != types.CellType())
        for name, value in list(vars(function).items()):
            if not name.startswith("__") and not callable(value):
                self._send(function, name, value)
        # A default may be the same object as a variable of the module, which is replaced.
        variables = {id(value) for value in vars(module).values() if _is_mutable(value)}
        keywords = function.__kwdefaults__ or {}
        for name, values in (("__defaults__", function.__defaults__ or ()), ("__kwdefaults__", keywords.values())):
            self._reach_code(values)
            if not variables.isdisjoint(map(id, values)):
                self._send(function, name, getattr(function, name))

    def _send_variable(self, module: types.ModuleType, name: str) -> None:
        value = vars(module).get(name, _ABSENT)
        if value is _ABSENT or name.startswith("__") or not self._capture.can_import(module.__name__):
            return
        changes = self._read(vars(module).get("__file__") or "")
        # Settings that were read from a file beside the module can have been changed like any others.
        is_setting = isinstance(value, dict | list | set) or (name in changes.located and is_singleton(value))
        computed = name in changes.computed and not is_setting
        is_default = computed or isinstance(value, types.ModuleType) or type(value) is object
        if is_default and not self.is_assigned(name) and not _is_from_script(value):
            self.reach(value)
        else:
            self._send(module, name, value)

    def _send(self, owner: Any, name: str, value: object) -> None:
        if (id(owner), name) in self._sent or not self._capture.has_name(owner):
            return
        place = f"{owner.__name__}.{name}"
        step = "setting", self._capture.by_path(owner), name, False
        if self.guessing and self._secrets.is_suspect(name, value, _source_around(owner)):
            self._capture.bind(place, *step, Held(value, place, (), self._secrets.is_credential(name, text_of(value))))
            return
        self._sent.add((id(owner), name))
        if problem := self._capture.problem(value):
            # The job's import makes its own lock or connection, but other settings may be stored beside one.
            is_setting = isinstance(value, dict | list) or is_own(type(value).__module__) or self.is_assigned(name)
            if is_setting or _is_from_script(value):
                self._capture.omit(place, problem)
            self.reach(value)
        else:
            self._capture.bind(place, *step, self._capture.withholding.variable(name, value, owner.__name__))

    def add_library(self, module: str) -> None:
        top = module.partition(".")[0]
        if top in self._libraries or top not in sys.modules or is_own(top) or not self._capture.can_import(top):
            return
        self._libraries.append(top)
        if top not in sys.stdlib_module_names and top not in ("numpy", "shardy"):
            self.mention(["fields"])  # The package may inspect dataclasses.
        for changes in list(self._files.values()):
            self._apply(changes, top)
        if top == "pandas":
            self._add_accessors(sys.modules[top])
        if setting := LIBRARY_SETTINGS.get(top):
            value = setting.read(sys.modules[top])
            send = functools.partial(self._capture.bind, f"the settings of {top}", "library", top, value)
            if value == setting.default:  # The job must still undo the changes of each call.
                self.when_mentioned(setting.words.split(), send)
            else:
                send()

    def _add_accessors(self, pandas: Any) -> None:
        for cls in (pandas.DataFrame, pandas.Series, pandas.Index):
            for name in sorted(cls._accessors & vars(cls).keys()):
                accessor = getattr(cls, name)
                if not accessor.__module__.startswith("pandas."):
                    step = f"the accessor {name}", "accessor", cls.__name__, name, accessor
                    self.when_mentioned((name,), functools.partial(self._capture.bind_if_possible, *step))

    def _read(self, filename: str) -> Changes:
        if filename not in self._files:
            self._files[filename] = changes_in_file(filename)
            for library in self._libraries:
                self._apply(self._files[filename], library)
        return self._files[filename]

    def _apply(self, changes: Changes, library: str) -> None:
        for action, path in () if library in _PROCESS_MODULES else changes.paths.get(library, ()):
            if action == "assign" or library not in (*sys.stdlib_module_names, "numpy", "PIL"):
                self._capture.later(functools.partial(self._send_path, action, path))

    def _send_path(self, action: str, path: str) -> None:
        module, _, rest = path.partition(".")
        while "." in rest and f"{module}.{rest.partition('.')[0]}" in sys.modules:
            name, _, rest = rest.partition(".")
            module += "." + name
        root: Any = sys.modules.get(module)
        value: Any = functools.reduce(lambda owner, name: getattr(owner, name, _ABSENT), rest.split("."), root)
        if value is _ABSENT or isinstance(value, types.ModuleType) or (id(root), rest) in self._sent:
            return
        if action == "call":
            self._send_effects(value, path)
        elif action == "assign" or isinstance(value, dict | list | set):
            self._sent.add((id(root), rest))
            step = "setting", root, rest, action == "mutate"
            owner, _, name = path.rpartition(".")
            if problem := self._capture.problem((root, value)):
                self._capture.omit(path, problem)
            elif self._secrets.is_suspect(rest, value, ""):
                held = Held(value, path, (name,), self._secrets.is_credential(name, text_of(value)))
                self._capture.bind(path, *step, held)
            else:
                self._capture.bind(path, *step, self._capture.withholding.examine(name, value, owner))

    def _send_effects(self, setter: object, path: str) -> None:
        """Send the variables that a library's function, such as set_precision, changes directly."""
        if isinstance(setter, types.MethodType):
            for name in names_in(setter.__code__).words:
                if name in _layout.dict_of(setter.__self__) and not _layout.pickling_hooks(type(setter.__self__)):
                    self._send_path("assign", f"{path.rpartition('.')[0]}.{name}")
        elif isinstance(setter, types.FunctionType):
            names = names_in(setter.__code__)
            for name in (*names.stored, *names.loaded):
                self._send_path("assign" if name in names.stored else "mutate", f"{setter.__module__}.{name}")


def _absolute(module: str, function: types.FunctionType) -> str:
    """Return the name of a module that a function imports, or "" if that import fails."""
    try:
        return importlib.util.resolve_name(module, function.__globals__.get("__package__"))
    except ImportError:
        return ""


def _source_around(owner: Any) -> str:
    module = owner if isinstance(owner, types.ModuleType) else sys.modules[owner.__module__]
    return "".join(linecache.getlines(vars(module).get("__file__") or ""))


def _is_own_module(value: object) -> bool:
    return isinstance(value, types.ModuleType) and is_own(value.__name__)


def _is_code(value: object) -> bool:
    return callable(value) or hasattr(type(value), "__get__")


def _is_mutable(value: object) -> bool:
    return not callable(value) and (isinstance(value, dict | list | set) or type(value).__module__ != "builtins")


def _is_from_script(value: object) -> bool:
    return isinstance(value, types.FunctionType) and value.__globals__.get("__name__") in ("__main__", "__mp_main__")
