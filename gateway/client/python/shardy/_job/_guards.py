"""Runs in the job, and rewrites a module so that _imports can abandon its statements one by one.

_imports also defines the built-in names that the new code uses, such as __statement__.
"""

import ast
from collections.abc import Iterator
from typing import Any

from ._checks import add_checks
from ._missing import ImportPlan

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

guarded: list[ast.stmt] = []  # The new code names these statements by their indexes.


def rewrite(tree: ast.Module, plan: ImportPlan) -> None:
    if plan.missing:
        _replace_imports(tree, plan.missing)
    add_checks(list(ast.walk(tree)))
    _guard_attributes(tree.body)
    tree.body = list(map(_guard, tree.body))


def may_store(node: ast.stmt) -> bool:
    """Report whether a statement can store a placeholder elsewhere than in variables and attributes, which the client replaces."""
    if isinstance(node, FUNCTIONS):
        return bool(node.decorator_list or node.args.defaults or node.args.kw_defaults)
    if isinstance(node, ast.ClassDef):
        return bool(node.decorator_list) or "NamedTuple" in map(_callee, node.bases)
    parts = list(ast.walk(node))
    has_call = any(isinstance(part, ast.Call) and _callee(part) != "__unavailable__" for part in parts)
    return has_call or any(isinstance(part, (ast.ClassDef, ast.Lambda, *FUNCTIONS)) for part in parts)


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


def variables_of(node: ast.stmt) -> tuple[list[str], list[str]]:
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
    if _callee(node.value) == "field" or any(name.startswith("__") for name in variables_of(node)[0]):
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
    if isinstance(node, FUNCTIONS) and may_store(node):
        check = _parse_at(node, f"if {len(guarded)} in __stored__: __called__({len(guarded)})")
        node.body.insert(ast.get_docstring(node, clean=False) is not None, check)
    guard = _parse_at(node, f"with __statement__({len(guarded)}): pass")
    guarded.append(node)
    vars(guard)["body"] = [node]
    return guard


def _parse_at(place: ast.stmt, text: str) -> ast.stmt:
    return ast.parse("\n" * (place.lineno - 1) + text).body[0]
