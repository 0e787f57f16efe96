"""Runs in the job, and imports those modules of the user that need a package or a variable which only the client has.

The import of such a package yields a placeholder. A top-level statement that uses one is abandoned, and all that it
would have defined becomes a placeholder too. The client then sends the values of the variables that the function needs,
as it does for any module. There is a warning unless the plan rules out other effects. Placeholders are never in
sys.modules, so libraries do not take them for the real package.
"""

import ast
import builtins
import sys
import types
from collections import Counter
from importlib.machinery import ModuleSpec, SourceFileLoader
from typing import Any

from ._guards import FUNCTIONS, guarded, may_store, rewrite, variables_of
from ._missing import ImportPlan, Unavailable, statements, traced, unset
from ._withheld import uses

# The paths of the placeholders among a function's defaults, by its index in guarded, until its first call.
_defaults: dict[int, list[str]] = {}
# The reasons for the constants from the client, and for the classes with an abandoned attribute, by name.
_substituted: dict[str, str] = {}


class Importer:
    """Finds the modules that have a plan."""

    def __init__(self) -> None:
        self._loaders: dict[str, _Loader] = {}
        self.plans: dict[str, ImportPlan] = {}
        vars(builtins).update(__unavailable__=_imported, __statement__=_Statement, __stored__=_defaults, __called__=_note_defaults)
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: Any = None, target: object = None) -> ModuleSpec | None:
        if name not in self.plans:
            return None
        others = (finder.find_spec(name, path) for finder in sys.meta_path if finder is not self)
        spec = next(filter(None, others), None)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = self._loaders.setdefault(name, _Loader(name, spec.loader.path))
        return spec


class _Loader(SourceFileLoader):
    _code: types.CodeType | None = None  # A batch may import the module again for each call.

    def get_code(self, fullname: str) -> types.CodeType:
        if self._code is None:
            tree = ast.parse(self.get_data(self.path), self.path)
            rewrite(tree, importer.plans[fullname])
            self._code = compile(tree, self.path, "exec", dont_inherit=True)
        return self._code


class _Statement:
    """Surrounds the statement that has an index in guarded."""

    def __init__(self, index: int) -> None:
        self._index = index
        self._node = guarded[index]
        self._unset = dict(unset)
        self._references = _count_references() if may_store(self._node) else None

    def __enter__(self) -> None:
        statements.append("")

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        frame = sys._getframe(1)
        reason = statements.pop() or self._missing_variable(error) or self._follows_substitute(error, frame)
        if not reason:
            if self._references is not None and (paths := list(_count_references() - self._references)):
                self._note_stored(paths)
            return False
        module = frame.f_globals["__spec__"].name
        if not importer.plans[module].is_loaded:  # The client has no values that make up for the statement's effects.
            uses.note("statement", module)
        variables = frame.f_locals
        changed = importer.plans[module].changes.get((self._node.lineno, isinstance(self._node, ast.ClassDef)), ())
        if not all(_is_replaced(variables, name) for name in changed):
            uses.note("effects", f"line {frame.f_lineno} of {module}")
        stored, loaded = variables_of(self._node)
        unfinished = [name for name in loaded if _is_container(variables.get(name))]
        for name in (*stored, *unfinished):
            variables[name] = _substitute(frame, name, reason, is_abandoned=True)
        return True

    def _note_stored(self, paths: list[str]) -> None:
        if isinstance(self._node, FUNCTIONS):
            _defaults[self._index] = paths
        else:
            for path in paths:
                uses.note("stored", path)

    def _follows_substitute(self, error: BaseException | None, frame: types.FrameType) -> str:
        """Explain an error in code that may be meant for the client's machine, as that after "if USE_GPU" is, or return ""."""
        names = [frame.f_code.co_name, *variables_of(self._node)[1]] if isinstance(error, Exception) else []
        return next(filter(None, map(_substituted.get, names)), "")

    def _missing_variable(self, error: BaseException | None) -> str:
        """Explain an error that follows the lack of one of the client's environment variables, or return "".

        If an earlier statement has read the variable, its warning stays. Missing files and modules have their own advice.
        """
        if not isinstance(error, Exception | SystemExit) or isinstance(error, FileNotFoundError | ImportError):
            return ""
        names = [name for name in unset if any(name in plan.variables for plan in importer.plans.values())]
        for name in names:
            if name not in self._unset and unset.pop(name) == 1:
                uses.retract("environment", name)
        return f"it depends on the environment variable {names[-1]}: pass the value as an argument" if names else ""


def _is_container(value: object) -> bool:
    return issubclass(type(value), dict | list | set | bytearray) or hasattr(type(value), "__array__")


def _is_replaced(variables: dict[str, Any], name: str) -> bool:
    """A container that an abandoned statement names becomes a placeholder, but another reference to it would not."""
    return type(variables.get(name.rstrip("."))) is Unavailable or (_is_container(variables.get(name)) and sys.getrefcount(variables[name]) <= 2)


def _note_defaults(index: int) -> None:
    for path in _defaults.pop(index):
        uses.note("stored", path)


def _count_references() -> Counter[str]:
    counts = Counter[str]()
    for placeholder in traced.values():
        counts[placeholder._path] += sys.getrefcount(placeholder)
    return counts


def _substitute(frame: types.FrameType, name: str, reason: str, is_definition: bool = False, is_abandoned: bool = False) -> object:
    """Return the client's constant for a variable of a module or a class, or else a placeholder."""
    module = frame.f_globals["__spec__"].name
    keys = [name] if frame.f_locals is frame.f_globals else [*frame.f_locals["__qualname__"].split("."), name]
    constants = importer.plans[module].constants
    if len(keys) > 1 or name in constants:
        _substituted[keys[0]] = reason
    shown = ".".join((module, *keys)) if is_abandoned else name
    return constants.get(".".join(keys), Unavailable(shown, reason, is_definition, is_abandoned, "\t".join((module, *keys))))


def _imported(name: str, reason: str, is_definition: bool) -> object:
    return _substitute(sys._getframe(1), name, reason, is_definition)


importer = Importer()
