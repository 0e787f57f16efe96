"""Runs in the job, and imports those modules of the user that need a package or a variable which only the client has.

The import of such a package yields a placeholder. A top-level statement that uses one is abandoned, and all that it
would have defined becomes a placeholder too. The client then sends the values of the variables that the function needs,
as it does for any module. There is a warning unless _job_effects rules out other effects. Placeholders are never in
sys.modules, so libraries do not take them for the real package.
"""

import ast
import builtins
import sys
import types
from collections import Counter
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader
from typing import Any

from ._job_checks import add_checks
from ._job_effects import FUNCTIONS, add_functions, is_contained, is_container
from ._job_missing import Unavailable, statements, traced, unset
from ._job_withheld import uses

_guarded: list[ast.stmt] = []
# The paths of the placeholders among a function's defaults, by its index in _guarded, until its first call.
_defaults: dict[int, list[str]] = {}
# The reasons for the constants from the client, and for the classes with an abandoned attribute, by name.
_substituted: dict[str, str] = {}


class Importer:
    """Finds the modules that have a plan. _modules.Plan describes its elements."""

    def __init__(self) -> None:
        self._loaders: dict[str, _Loader] = {}
        self.plans: dict[str, Any] = {}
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
            if missing := {key: rest for key, *rest in importer.plans[fullname][0]}:
                _replace_imports(tree, missing)
            nodes = list(ast.walk(tree))
            add_checks(nodes)
            add_functions(self.path, nodes)
            _guard_attributes(tree.body)
            tree.body = list(map(_guard, tree.body))
            self._code = compile(tree, self.path, "exec", dont_inherit=True)
        return self._code


class _Statement:
    """Surrounds the statement that has an index in _guarded."""

    def __init__(self, index: int) -> None:
        self._index = index
        self._node = _guarded[index]
        self._unset = dict(unset)
        self._references = _count_references()

    def __enter__(self) -> None:
        statements.append("")

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        frame = sys._getframe(1)
        reason = statements.pop() or self._missing_variable(error) or self._follows_substitute(error, frame)
        if not reason:
            if paths := list(_count_references() - self._references):
                self._note_stored(paths)
            return False
        module = frame.f_globals["__spec__"].name
        _, _, is_loaded, _ = importer.plans[module]
        if not is_loaded:  # The client has no values that make up for the statement's effects.
            uses.note("statement", module)
        if not is_contained(self._node, frame):
            uses.note("effects", f"line {frame.f_lineno} of {module}")
        variables = frame.f_locals
        stored, loaded = _names(self._node)
        unfinished = [name for name in loaded if is_container(variables.get(name))]
        for name in (*stored, *unfinished):
            variables[name] = _substitute(frame, name, reason, origin=(self._node, frame.f_globals))
        return True

    def _note_stored(self, paths: list[str]) -> None:
        """Note the placeholders that the statement has stored, except in variables and attributes, which the client replaces."""
        node = self._node
        if isinstance(node, FUNCTIONS):
            _defaults[self._index] = paths
            return
        if isinstance(node, ast.ClassDef) and not node.decorator_list and "NamedTuple" not in map(_callee, node.bases):
            return
        if any(isinstance(part, (ast.Call, ast.ClassDef, ast.Lambda, *FUNCTIONS)) for part in ast.walk(node)):
            for path in paths:
                uses.note("stored", path)

    def _follows_substitute(self, error: BaseException | None, frame: types.FrameType) -> str:
        """Explain an error in code that may be meant for the client's machine, as that after "if USE_GPU" is, or return ""."""
        names = [frame.f_code.co_name, *_names(self._node)[1]] if isinstance(error, Exception) else []
        return next(filter(None, map(_substituted.get, names)), "")

    def _missing_variable(self, error: BaseException | None) -> str:
        """Explain an error that follows the lack of one of the client's environment variables, or return "".

        If an earlier statement has read the variable, its warning stays. Missing files and modules have their own advice.
        """
        if not isinstance(error, Exception | SystemExit) or isinstance(error, FileNotFoundError | ImportError):
            return ""
        names = [name for name in unset if any(name in plan[1] for plan in importer.plans.values())]
        for name in names:
            if name not in self._unset and unset.pop(name) == 1:
                uses.retract("environment", name)
        return f"it depends on the environment variable {names[-1]}: pass the value as an argument" if names else ""


def _note_defaults(index: int) -> None:
    for path in _defaults.pop(index):
        uses.note("stored", path)


def _count_references() -> Counter[str]:
    counts = Counter[str]()
    for placeholder in traced.values():
        counts[placeholder._path] += sys.getrefcount(placeholder)
    return counts


def _substitute(frame: types.FrameType, name: str, reason: str, is_definition: bool = False, origin: object = None) -> object:
    """Return the client's constant for a variable of a module or a class, or else a placeholder."""
    module = frame.f_globals["__spec__"].name
    keys = [name] if frame.f_locals is frame.f_globals else [*frame.f_locals["__qualname__"].split("."), name]
    constants = dict(importer.plans[module][-1])
    if len(keys) > 1 or name in constants:
        _substituted[keys[0]] = reason
    shown = ".".join((module, *keys)) if origin else name
    return constants.get(".".join(keys), Unavailable(shown, reason, is_definition, origin, "\t".join((module, *keys))))


def _imported(name: str, reason: str, is_definition: bool) -> object:
    return _substitute(sys._getframe(1), name, reason, is_definition)


def _replace_imports(node: ast.AST, missing: dict[str, Any]) -> None:
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        if children := getattr(node, field, None):
            children[:] = [new for child in children for new in _replacements(child, missing)]


def _replacements(node: ast.stmt, missing: dict[str, Any]) -> Iterator[ast.stmt]:
    if not isinstance(node, ast.Import | ast.ImportFrom):
        if not isinstance(node, FUNCTIONS):  # A function's caller may have a fallback for the ImportError.
            _replace_imports(node, missing)
        yield node
        return
    for alias in node.names:
        key = alias.name
        single: ast.stmt = ast.Import([alias])
        if isinstance(node, ast.ImportFrom):
            key = f"{'.' * node.level}{node.module or ''}:{alias.name}"
            single = ast.ImportFrom(node.module, [alias], node.level)
        if key not in missing:
            yield ast.copy_location(single, node)
            continue
        reason, exported = missing[key]
        for name in exported if alias.name == "*" else [_bound_name(alias)]:
            yield _parse_at(node, f"{name} = __unavailable__({name!r}, {reason!r}, {isinstance(node, ast.Import)})")


def _bound_name(alias: ast.alias) -> str:
    return alias.asname or alias.name.partition(".")[0]


def _names(node: ast.stmt) -> tuple[list[str], list[str]]:
    """Return the variables that a statement sets, and those that it reads."""
    stored = []
    loaded: list[str] = []
    pending: list[ast.AST] = [node]
    for part in pending:
        if isinstance(part, (*FUNCTIONS, ast.ClassDef)):
            stored.append(part.name)
        elif isinstance(part, ast.alias):
            stored.append(_bound_name(part))
        elif isinstance(part, ast.Name):
            (stored if isinstance(part.ctx, ast.Store) else loaded).append(part.id)
        elif not isinstance(part, ast.comprehension):  # Its variables are its own.
            pending += ast.iter_child_nodes(part)
    return stored, loaded


def _guard_attributes(body: list[ast.stmt]) -> None:
    """Guard the assignments in plain classes and dataclasses one by one. Other classes may interpret their attributes."""
    plain = {"object"}
    for node in body:
        if isinstance(node, ast.ClassDef) and not node.keywords and plain.issuperset(map(ast.unparse, node.bases)):
            has_hook = any(getattr(child, "name", "") == "__init_subclass__" for child in node.body)
            if not has_hook and all(_callee(decorator) == "dataclass" for decorator in node.decorator_list):
                plain.add(node.name)
                node.body = [new for child in node.body for new in _guard_attribute(child)]


def _guard_attribute(node: ast.stmt) -> list[ast.stmt]:
    if not isinstance(node, ast.Assign | ast.AnnAssign) or not node.value or isinstance(node.value, ast.Constant):
        return [node]
    if _callee(node.value) == "field" or any(name.startswith("__") for name in _names(node)[0]):
        return [node]
    if isinstance(node, ast.Assign):
        return [_guard(node)]
    # A dataclass needs the annotation even if the assignment is abandoned.
    assignment = ast.copy_location(ast.Assign([node.target], node.value), node)
    node.value = None
    return [_guard(assignment), node]


def _callee(node: ast.expr) -> str:
    """Return the last name of a function that is called or used as a decorator."""
    function = node.func if isinstance(node, ast.Call) else node
    return getattr(function, "attr", "") or getattr(function, "id", "")


def _guard(node: ast.stmt) -> ast.stmt:
    # Docstrings and imports from __future__ must stay first.
    if isinstance(node, ast.Import | ast.ImportFrom) or (type(node) is ast.Expr and type(node.value) is ast.Constant):
        return node
    if isinstance(node, ast.ClassDef):  # One method's decorator does not make the others unusable.
        node.body = [_guard(child) if isinstance(child, FUNCTIONS) else child for child in node.body]
    if isinstance(node, FUNCTIONS) and (node.decorator_list or node.args.defaults or node.args.kw_defaults):
        check = _parse_at(node, f"if {len(_guarded)} in __stored__: __called__({len(_guarded)})")
        node.body.insert(ast.get_docstring(node, clean=False) is not None, check)
    guard = _parse_at(node, f"with __statement__({len(_guarded)}): pass")
    _guarded.append(node)
    vars(guard)["body"] = [node]
    return guard


def _parse_at(place: ast.stmt, text: str) -> ast.stmt:
    return ast.parse("\n" * (place.lineno - 1) + text).body[0]


importer = Importer()
