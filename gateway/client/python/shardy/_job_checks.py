"""Runs in the job, and rewrites those tests in the user's code that a placeholder or a missing module cannot intercept."""

import ast
import builtins
import sys
from collections.abc import Iterable, Iterator, MutableMapping
from typing import Any

from ._job_missing import Unavailable
from ._job_withheld import uses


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


class SingletonChecks(ast.NodeTransformer):
    """Checks the names that _singletons has found wherever a module reads them, so that no library gets their placeholders.

    Functions need no checks of members, because a placeholder has none for them.
    """

    def __init__(self, variables: Iterable[str], members: Iterable[str]) -> None:
        self._variables = set(variables)
        self._members = set(members)
        self._in_function = False
        self._exempt: set[object] = set()  # whole subtrees
        self._unchecked: set[object] = set()  # the expressions whose values are only called, asked for a member or given an alias

    def visit(self, node: Any) -> Any:
        if node in self._exempt or isinstance(node, ast.arg | ast.pattern | ast.Constant):
            return node
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() if not self._in_function:
                self._allow_defaults(node.args)
                self._in_function = True
                node.body = list(map(self.visit, node.body)) if self._variables else node.body
                self._in_function = False
                self._exempt.update(node.body, [node.returns])
            case ast.Attribute(value=owner) | ast.Subscript(value=owner) | ast.Call(func=owner):
                self._unchecked.add(owner)
            case ast.AnnAssign():
                self._exempt.add(node.annotation)
            case ast.ClassDef(bases=[], keywords=[], decorator_list=[]):
                self._allow_attributes(node.body)
        self.generic_visit(node)
        return _through("__comparable__", node) if node not in self._unchecked and self._may_be_singleton(node) else node

    def _allow_defaults(self, args: ast.arguments) -> None:
        positional = zip(reversed(args.posonlyargs + args.args), reversed(args.defaults), strict=False)
        for parameter, default in (*positional, *zip(args.kwonlyargs, args.kw_defaults, strict=True)):
            self._allow_alias(parameter.arg, default)

    def _allow_attributes(self, body: list[ast.stmt]) -> None:
        for statement in body:
            match statement:
                case ast.Assign(targets=[ast.Name(id=alias)]):
                    self._allow_alias(alias, statement.value)

    def _allow_alias(self, alias: str, value: ast.expr | None) -> None:
        """Check another name in the place of a value, so that the function or the class which stores it stays usable."""
        if value and self._may_be_singleton(value):
            self._unchecked.add(value)
            self._variables.add(alias)

    def _may_be_singleton(self, node: ast.AST) -> bool:
        match node:
            case ast.Name(ctx=ast.Load()):
                return node.id in self._variables
            case ast.Attribute(ctx=ast.Load()):
                return node.attr in (self._variables if self._in_function else self._members)
            case ast.Subscript(ctx=ast.Load(), slice=ast.Constant(value=str(key))) if key.isidentifier():
                return key in self._members and not self._in_function
            case ast.Subscript(ctx=ast.Load()):
                return not self._in_function
        return False


vars(builtins).update(__watched__=_watched, __available__=_available, __comparable__=_comparable)
