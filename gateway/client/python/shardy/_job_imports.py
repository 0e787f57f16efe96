"""Runs in the job, and imports those modules of the user that need a package or a variable which only the client has.

The import of such a package yields a placeholder. A top-level statement that uses one is abandoned, and all that it
would have defined becomes a placeholder too. The client then sends the values of the variables that the function needs,
as it does for any module. A statement that may have other effects causes a warning. Placeholders are never in
sys.modules, so libraries do not take them for the real package.
"""

import ast
import builtins
import dis
import itertools
import sys
import types
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader
from typing import Any

from ._job_missing import Unavailable, statements
from ._job_withheld import uses

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_STORES = frozenset({"STORE_ATTR", "STORE_GLOBAL", "STORE_SUBSCR"})
_REPORTING_METHODS = ("debug", "error", "exit", "info", "warn", "warning")
# The decorators and the base classes of these modules register nothing.
_PURE_MODULES = ("abc", "contextlib", "dataclasses", "enum", "functools", "typing")


class Importer:
    """Finds the modules that have a plan. _modules.Plan describes its elements."""

    def __init__(self) -> None:
        self._loaders: dict[str, _Loader] = {}
        self.plans: dict[str, Any] = {}
        vars(builtins).update(__unavailable__=Unavailable, __available__=_available, __statement__=_Statement)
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
            _check_tests(tree)
            tree.body = list(map(_guard, tree.body))
            self._code = compile(tree, self.path, "exec", dont_inherit=True)
        return self._code


class _Statement:
    """Surrounds a statement, which sets the variables named in stored, reads those in loaded, and acts on changed."""

    def __init__(self, stored: list[str], loaded: list[str], changed: list[str]) -> None:
        self._stored = stored
        self._loaded = loaded
        self._changed = changed

    def __enter__(self) -> None:
        statements.append("")

    def __exit__(self, kind: object, error: BaseException | None, traceback: types.TracebackType | None) -> bool:
        frame = sys._getframe(1)
        module = frame.f_globals["__spec__"].name
        _, environment, is_loaded = importer.plans[module]
        reason = statements.pop() or _missing_variable(error, environment)
        if not reason:
            return False
        if not is_loaded:  # The client has no values that make up for the statement's effects.
            uses.note("statement", module)
        variables = frame.f_locals
        unfinished = [name for name in self._loaded if _is_container(variables.get(name))]
        for name in (*self._stored, *unfinished):
            variables[name] = Unavailable(f"{module}.{name}", reason)
        if _skips_effects(traceback) or any(_keeps_state(frame.f_globals.get(name)) for name in self._changed):
            uses.note("effects", f"line {frame.f_lineno} of {module}")
        return True


def _keeps_state(value: Any) -> bool:
    if value is None or type(value) is Unavailable:
        return False
    return getattr(value, "__name__" if type(value) is types.ModuleType else "__module__", "") not in _PURE_MODULES


def _skips_effects(traceback: types.TracebackType | None) -> bool:
    """Report whether an interrupted function of the user had yet to store a value outside its frame, or to make a call for its effect."""
    while traceback and (traceback := traceback.tb_next):
        frame = traceback.tb_frame
        if frame.f_globals.get("__name__") in importer.plans:
            rest = [step.opname for step in dis.get_instructions(frame.f_code) if step.offset > traceback.tb_lasti]
            if not _STORES.isdisjoint(rest) or any(a.startswith("CALL") and b == "POP_TOP" for a, b in itertools.pairwise(rest)):
                return True
    return False


def _available(value: object) -> object:
    return value._use() if type(value) is Unavailable else value


def _check_tests(tree: ast.Module) -> None:
    """Make tests such as "is None" count as uses. For speed, only globals and parameters with defaults are checked."""
    names = {name for node in tree.body for name in _names(node)[0]}

    def checked(value: ast.expr) -> ast.expr:
        if _root(value) not in names:
            return value
        return ast.fix_missing_locations(ast.copy_location(ast.Call(ast.Name("__available__", ast.Load()), [value], []), value))

    for node in ast.walk(tree):
        match node:
            case ast.arguments():
                parameters = reversed(node.posonlyargs + node.args + node.kwonlyargs)
                pairs = zip(parameters, reversed([*node.defaults, *node.kw_defaults]), strict=False)
                names.update(parameter.arg for parameter, default in pairs if not isinstance(default, ast.Constant | None))
            case ast.Compare(ops=[ast.Is() | ast.IsNot()], comparators=[ast.Constant()]):
                node.left = checked(node.left)
            case ast.Call(func=ast.Name(id="callable" | "getattr" | "hasattr" | "isinstance" | "type"), args=[first, *_]):
                node.args[0] = checked(first)


def _root(node: ast.expr) -> str:
    """Return the variable with which an expression such as a.b[0]() begins, or ""."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node.id if isinstance(node, ast.Name) else ""


def _missing_variable(error: BaseException | None, names: tuple[str, ...]) -> str:
    """Explain an error that results from the lack of one of the client's environment variables, or return ""."""
    if not isinstance(error, KeyError) or not error.args or error.args[0] not in names:
        return ""
    uses.retract("environment", error.args[0])
    return f"it depends on the environment variable {error.args[0]}: pass the value as an argument"


def _is_container(value: object) -> bool:
    return issubclass(type(value), dict | list | set | bytearray) or hasattr(type(value), "__array__")


def _replace_imports(node: ast.AST, missing: dict[str, Any]) -> None:
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        if children := getattr(node, field, None):
            children[:] = [new for child in children for new in _replacements(child, missing)]


def _replacements(node: ast.stmt, missing: dict[str, Any]) -> Iterator[ast.stmt]:
    if not isinstance(node, ast.Import | ast.ImportFrom):
        if not isinstance(node, _FUNCTIONS):  # A function's caller may have a fallback for the ImportError.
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
            yield _parse_at(node, f"{name} = __unavailable__({name!r}, {reason!r})")


def _bound_name(alias: ast.alias) -> str:
    return alias.asname or alias.name.partition(".")[0]


def _acted_on(node: ast.AST) -> list[ast.expr]:
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            return node.decorator_list
        case ast.ClassDef():
            return node.decorator_list + node.bases
        case ast.Attribute(ctx=ast.Store()) | ast.Subscript(ctx=ast.Store()):
            return [node]
        case ast.Expr(value=ast.Call(func=function)) if getattr(function, "attr", "") not in _REPORTING_METHODS:
            return [function]
        case ast.Call(func=ast.Name(id="setattr"), args=[owner, *_]):
            return [owner]
        case ast.Call(func=ast.Name()) if any(isinstance(argument, ast.Call) for argument in node.args):
            return [node.func]  # It never runs if its argument fails.
    return []


def _names(node: ast.stmt) -> tuple[list[str], list[str], list[str]]:
    """Return the arguments of _Statement."""
    stored = []
    loaded: list[str] = []
    changed: list[str] = []
    pending: list[ast.AST] = [node]
    for part in pending:
        changed += map(_root, _acted_on(part))
        if isinstance(part, (*_FUNCTIONS, ast.ClassDef)):
            stored.append(part.name)
        elif isinstance(part, ast.alias):
            stored.append(_bound_name(part))
        elif isinstance(part, ast.Name):
            (stored if isinstance(part.ctx, ast.Store) else loaded).append(part.id)
        elif not isinstance(part, ast.comprehension):  # Its variables are its own.
            pending += ast.iter_child_nodes(part)
    return stored, loaded, changed


def _guard(node: ast.stmt) -> ast.stmt:
    # Docstrings and imports from __future__ must stay first.
    if isinstance(node, ast.Import | ast.ImportFrom) or (type(node) is ast.Expr and type(node.value) is ast.Constant):
        return node
    if isinstance(node, ast.ClassDef):  # One method's decorator does not make the others unusable.
        node.body = [_guard(child) if isinstance(child, _FUNCTIONS) else child for child in node.body]
    guard = _parse_at(node, f"with __statement__{_names(node)}: pass")
    vars(guard)["body"] = [node]
    return guard


def _parse_at(place: ast.stmt, text: str) -> ast.stmt:
    return ast.parse("\n" * (place.lineno - 1) + text).body[0]


importer = Importer()
