"""Finds in the text of a program which settings it may change, and which a job must determine for itself."""

import ast
import collections
import functools
import linecache
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from ._syntax import cached_nodes, origin_of, variables_of

_MUTATORS = frozenset("add append clear discard extend insert pop remove setdefault update".split())
_SETTER = re.compile("set|config|register|enable|disable|use")
_COMPUTED_ASSIGNMENT = re.compile(r"setattr\((?!self\b)|\b(exec|globals|patch[\w.]*)\(|((?<!self)\.__dict__|vars\([\w.]*\))(\.update|\[)")
_UNSEEDED = re.compile(r"[\w.]*\b(Random|default_rng|RandomState)\(\)")


@dataclass
class Changes:
    assigned: set[str] = field(default_factory=set)  # the attributes that are assigned, on whatever object
    assigned_outside: set[str] = field(default_factory=set)  # those of them that are assigned on another object than self
    assigns_any: bool = False  # The text may also assign attributes or globals whose names it computes.
    set_once: set[str] = field(default_factory=set)  # the globals and class attributes that only one statement sets
    # For each imported package, the dotted names below it that the program will "assign", "mutate" or "call".
    paths: dict[str, list[tuple[str, str]]] = field(default_factory=dict)
    # The globals that are definitions, or depend on optional imports, on the file's location or on entropy.
    computed: set[str] = field(default_factory=set)
    located: set[str] = field(default_factory=set)  # those of them that depend on the file's location
    labels: set[str] = field(default_factory=set)  # the strings that are the first argument of a call


def changes_in_file(path: str) -> Changes:
    return changes_in(("".join(linecache.getlines(path)),))


@functools.lru_cache(maxsize=256)
def changes_in(texts: tuple[str, ...]) -> Changes:
    """Examine a file, or the cells of a notebook."""
    tree = ast.Module(body=[node for text in texts for node in cached_nodes(text)[0].body], type_ignores=[])
    nodes = list(ast.walk(tree))
    imported = _imported(nodes)
    computed, located = _computed(tree)
    changes = Changes(computed=computed | located, located=located, set_once=_set_once(tree.body))
    changes.assigns_any = any(map(_COMPUTED_ASSIGNMENT.search, texts))
    for node in nodes:
        match node:
            case ast.Global():
                changes.computed -= set(node.names)
                changes.set_once -= set(node.names)
            case ast.Call(args=[ast.Constant(value=str(label)), *_]):
                changes.labels.add(label)
        for action, target in _actions(node):
            path = ast.unparse(target).partition("[")[0]
            root, dot, rest = path.partition(".")
            if action == "assign":
                changes.assigned.add(path.rpartition(".")[2])
                if root != "self" or "." in rest:
                    changes.assigned_outside.add(path.rpartition(".")[2])
            if root in imported:
                package = imported[root].partition(".")[0]
                changes.paths.setdefault(package, []).append((action, imported[root] + dot + rest))
    return changes


def _imported(nodes: list[ast.AST]) -> dict[str, str]:
    return {name: ".".join(origin_of(node)) for node in nodes if isinstance(node, ast.alias) for name in variables_of(node)}


def _actions(node: ast.AST) -> Iterator[tuple[str, ast.expr]]:
    match node:
        case ast.Attribute(ctx=ast.Store()):
            yield "assign", node
        case ast.Call(func=ast.Name(id="setattr"), args=[owner, ast.Constant(value=str(name)), _]):
            yield "assign", ast.Attribute(value=owner, attr=name)
        case ast.Call(func=ast.Attribute(value=owner, attr="seed")):
            yield "assign", owner
        case ast.Subscript(ctx=ast.Store() | ast.Del()):
            yield "mutate", node.value
        case ast.Call(func=ast.Attribute(value=owner, attr=name)) if name in _MUTATORS:
            yield "mutate", owner
        case ast.Call(func=ast.Attribute(attr=name) | ast.Name(id=name)) if _SETTER.match(name):
            yield "call", node.func


def _set_once(body: list[ast.stmt]) -> set[str]:
    counts = collections.Counter[str]()
    for statement in body:
        if isinstance(statement, ast.ClassDef):
            counts.update(f"{statement.name}.{name}" for name in _set_once(statement.body))
        elif not isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            names = set(variables_of(statement))
            counts.update(names.union(counts) if "*" in names else names)
    return {name for name, count in counts.items() if count == 1}


def _computed(tree: ast.Module) -> tuple[set[str], set[str]]:
    computed: set[str] = set()
    located = {"__file__", "__path__", "resources"}
    for statement in tree.body:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            computed.add(statement.name)
            continue
        nodes = list(ast.walk(statement))
        names = [node for node in nodes if isinstance(node, ast.Name)]
        stored = {name.id for name in names if isinstance(name.ctx, ast.Store)}
        if isinstance(statement, ast.Try) and (imported := _imported(nodes)):
            computed.update(stored, imported)
        elif isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
            if any(name.id in located for name in names):
                located |= stored
            elif isinstance(statement.value, ast.Call) and _UNSEEDED.fullmatch(ast.unparse(statement.value)):
                computed |= stored
    return computed, located
