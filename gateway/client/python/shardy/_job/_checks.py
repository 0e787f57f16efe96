"""Runs in the job, and rewrites those tests in the user's code that a placeholder or a missing module cannot intercept."""

import ast
import builtins
import sys
from collections.abc import Iterator, MutableMapping
from typing import Any

from ._missing import Unavailable
from ._withheld import uses


class _Modules(MutableMapping[str, Any]):
    """Stands for sys.modules, and notes the names that it lacks."""

    def __getitem__(self, name: str) -> Any:
        if name not in sys.modules:
            uses.note("loaded", str(name))
        return sys.modules[name]

    def __setitem__(self, name: str, module: Any) -> None:
        sys.modules[name] = module

    def __delitem__(self, name: str) -> None:
        del sys.modules[name]

    def __iter__(self) -> Iterator[str]:
        uses.note("loaded", "")
        return iter(sys.modules)

    def __len__(self) -> int:
        return len(sys.modules)

    def copy(self) -> dict[str, Any]:
        return dict(self)


def _watched(value: object) -> object:
    return _Modules() if value is sys.modules else value


def _available(value: object) -> object:
    return value._use() if type(value) is Unavailable else value


def _comparable(value: object) -> object:
    """Check a value that is compared with None, True or False. A module or a function is known to be none of them."""
    return value._use() if type(value) is Unavailable and not value._is_definition else value


def _through(check: str, value: ast.expr) -> ast.expr:
    if isinstance(value, ast.Constant | ast.Starred):
        return value
    function = ast.copy_location(ast.Name(check, ast.Load()), value)
    return ast.copy_location(ast.Call(function, [value], []), value)


def _watch(node: Any) -> Any:
    match node:
        case ast.Attribute(attr="modules", ctx=ast.Load()) | ast.Name(id="modules", ctx=ast.Load()):
            return _through("__watched__", node)
    return node


def add_checks(nodes: list[ast.AST]) -> None:
    """Rewrite a tree, given as the list of its nodes."""
    for node in nodes:
        match node:
            case ast.Compare(ops=[ast.Is() | ast.IsNot(), *_]):
                check = "__comparable__" if isinstance(node.comparators[0], ast.Constant) else "__available__"
                node.left = _through(check, node.left)
                node.comparators = [_through(check, value) for value in node.comparators]
            case ast.Call(func=ast.Name(id="callable" | "getattr" | "hasattr" | "isinstance" | "type"), args=[first, *_]):
                node.args[0] = _through("__available__", first)
            case ast.Match():
                node.subject = _through("__available__", node.subject)
            case ast.Compare():
                node.comparators = list(map(_watch, node.comparators))
            case ast.Call():
                node.args = list(map(_watch, node.args))
            case ast.Subscript() | ast.Assign() | ast.Attribute(attr="copy" | "get" | "items" | "keys"):
                node.value = _watch(node.value)
            case ast.For() | ast.comprehension():
                node.iter = _watch(node.iter)


vars(builtins).update(__watched__=_watched, __available__=_available, __comparable__=_comparable)
