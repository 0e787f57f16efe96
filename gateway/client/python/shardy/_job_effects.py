"""Runs in the job, and decides whether an abandoned statement is known to affect only its own variables.

That holds if it changes no existing object, and if every value that it names is inert: plain data, a placeholder, a
function of a module without state, or a definition of the user's for which the same holds. Local variables need no
check, because their values derive from those.
"""

import ast
import builtins
import os
import sys
import types
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ._job_missing import Unavailable

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

_PURE_MODULES = """abc builtins collections collections.abc contextlib dataclasses datetime decimal enum fractions
functools genericpath _io io itertools json math numpy numpy.linalg pathlib pathlib._local posixpath re typing""".split()
_MUTATORS = """__import__ __setattr__ __setitem__ add append appendleft clear copyto delattr discard exec extend fill
fill_diagonal getcontext globals insert locals pop popitem popleft put register remove reverse set_printoptions setattr
setcontext setdefault seterr sort update vars""".split()
_REPORTS = ("critical", "debug", "error", "exception", "exit", "info", "stderr", "warn", "warning")
_DATA = (Unavailable, type(None), bool, int, float, complex, str, bytes, range, type(os.environ))
_DATA_MODULES = ("datetime", "decimal", "fractions", "numpy", "pathlib", "pathlib._local", "re", "shardy._job_withheld", "typing")
_INITIALIZERS = ("__init__", "__post_init__")
_LOCAL = object()

# The bodies of the functions in modules with a plan, by file and first line.
_bodies: dict[tuple[str, int], list[ast.AST]] = {}


def add_functions(path: str, nodes: list[ast.AST]) -> None:
    for node in nodes:
        if isinstance(node, FUNCTIONS):
            line = (node.decorator_list[0] if node.decorator_list else node).lineno
            _bodies.setdefault((path, line), []).extend(node.body)
        elif isinstance(node, ast.Lambda):
            _bodies.setdefault((path, node.lineno), []).append(node.body)


def is_contained(statement: ast.stmt, frame: types.FrameType) -> bool:
    variables = frame.f_locals
    # A container that the statement names becomes a placeholder, but another reference to it would not.
    unshared = [name for name in variables if is_container(variables[name]) and sys.getrefcount(variables[name]) <= 2]
    deferred = [node for node in ast.walk(statement) if isinstance(node, FUNCTIONS)]
    return _Analysis().is_pure([statement], {**frame.f_globals, **variables}, unshared, deferred)


def is_container(value: object) -> bool:
    return issubclass(type(value), dict | list | set | bytearray) or hasattr(type(value), "__array__")


class _Analysis:
    def __init__(self) -> None:
        self._seen: dict[int, object] = {}  # by id

    def is_pure(self, body: Sequence[ast.AST], scope: Mapping[str, Any], writable: list[str], deferred: Sequence[ast.AST] = ()) -> bool:
        """writable names the variables whose objects the code may change, and deferred has functions that it only defines."""
        pending = list(body)
        module: str | None
        for node in pending:
            for target in _changed(node):
                if getattr(target, "id", "") not in writable and type(_resolve(_root(target), scope)) is not Unavailable:
                    return False
            match node:
                case ast.Global() | ast.Nonlocal() | ast.Name(ctx=ast.Del()):
                    return False
                case ast.Import(names=[ast.alias(name=module), *_]) | ast.ImportFrom(module=module):
                    if module not in _PURE_MODULES or len(node.names) > 1 or node.names[0].name in ("*", *_MUTATORS):
                        return False
                case ast.Attribute() if node.attr in _REPORTS and _is_reporter(_resolve(node.value, scope)):
                    continue
                case ast.Name(ctx=ast.Load()) | ast.Attribute() if (value := _resolve(node, scope)) is not _LOCAL:
                    if not self._is_inert(value):
                        return False
                    continue
                case ast.FunctionDef() | ast.AsyncFunctionDef() if node in deferred:
                    pending += *node.decorator_list, *node.args.defaults, *filter(None, node.args.kw_defaults)
                    continue
                case ast.ClassDef():  # A base knows its subclasses.
                    bases = [_resolve(base, scope) for base in node.bases]
                    if any(issubclass(type(base), type) and base.__module__ not in _PURE_MODULES for base in bases):
                        return False
            pending += ast.iter_child_nodes(node)
        return True

    def _is_inert(self, value: Any) -> bool:
        kind = type(value)
        if kind is Unavailable and value._origin:  # Calling an abandoned definition would have run its body.
            statement, scope = value._origin
            is_new = id(statement) not in self._seen
            self._seen[id(statement)] = statement
            return not is_new or self._is_pure_origin(statement, scope)
        if kind in _DATA or id(value) in self._seen or value is os.getenv or value is types.SimpleNamespace:
            return True
        self._seen[id(value)] = value
        if issubclass(kind, dict | list | tuple | set | frozenset) and kind.__module__ in _PURE_MODULES:
            return all(map(self._is_inert, value.items() if isinstance(value, dict) else value))
        if kind in (classmethod, staticmethod, property):
            return self._is_inert(value.fget if kind is property else value.__func__)
        if not callable(value) or kind.__name__ == "ufunc":
            return kind.__module__ in _DATA_MODULES
        module = str(getattr(value, "__module__", ""))
        if module in _PURE_MODULES or module.startswith("shardy."):
            name = getattr(value, "__qualname__", "<")  # Closures and partial functions have a state.
            return "<" not in name and name not in (*_MUTATORS, "eval")
        if isinstance(value, type):
            return all(map(self._is_inert, [kind, *value.__bases__, *_members(value)]))
        return kind is types.FunctionType and self._is_pure_function(value)

    def _is_pure_origin(self, statement: ast.stmt, scope: Mapping[str, Any]) -> bool:
        functions = [node for node in ast.walk(statement) if isinstance(node, FUNCTIONS)]
        return all(self.is_pure(node.body, scope, ["self"]) for node in functions if node is statement or node.name in _INITIALIZERS)

    def _is_pure_function(self, function: types.FunctionType) -> bool:
        code = function.__code__
        body = _bodies.get((code.co_filename, code.co_firstlineno))
        if not body or set(code.co_freevars) - {"__class__"}:
            return False
        scope = function.__globals__ | dict.fromkeys((*code.co_varnames, *code.co_cellvars), _LOCAL)
        writable = ["self"] if code.co_name in _INITIALIZERS else []
        return self._is_inert((function.__defaults__, function.__kwdefaults__)) and self.is_pure(body, scope, writable)


def _members(cls: type) -> Iterator[object]:
    """Yield the values that code can reach through a class. The generated methods of a dataclass use only its fields."""
    fields = vars(cls).get("__dataclass_fields__", {})
    for field in fields.values():
        yield from (value for value in (field.default, field.default_factory) if value is not sys.modules["dataclasses"].MISSING)
    for name, member in vars(cls).items():
        if not name.startswith("__") or (callable(member) and not (fields and _is_generated(name, member))):
            yield member


def _is_generated(name: str, method: object) -> bool:
    function = getattr(method, "__wrapped__", None) if name == "__repr__" else method
    return type(function) is types.FunctionType and function.__code__.co_filename == "<string>"


def _changed(node: ast.AST) -> Iterator[ast.expr]:
    match node:
        case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()) | ast.keyword(arg="out"):
            yield node.value
        case ast.Attribute() if node.attr in _MUTATORS:
            yield node.value
        case ast.Call(func=ast.Attribute(value=ast.Name() | ast.Attribute(), attr=name), args=[first, *_]) if name in _INITIALIZERS:
            yield first  # The initializer's self is an existing object.
        case ast.AugAssign():
            yield node.target


def _root(node: ast.expr) -> ast.expr:
    """Return the beginning of an expression such as a.b[0]()."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node


def _resolve(node: ast.expr, scope: Mapping[str, Any]) -> Any:
    """Return the value of an expression such as a.b.c, or _LOCAL if only running code could tell."""
    if isinstance(node, ast.Name):
        return scope.get(node.id, vars(builtins).get(node.id, _LOCAL))
    if not isinstance(node, ast.Attribute):
        return _LOCAL
    owner = _resolve(node.value, scope)
    value = getattr(owner, "__dict__", {}).get(node.attr, _LOCAL)
    is_method = issubclass(type(owner), type) and hasattr(type(value), "__get__")  # It can reach the whole class.
    return _LOCAL if is_method else value


def _is_reporter(value: Any) -> bool:
    return (value.__name__ if type(value) is types.ModuleType else type(value).__module__) in ("logging", "sys", "warnings")
