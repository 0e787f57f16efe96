"""Decides whether code visibly uses a credential, as json.dumps(CONFIG) does, or only stores it and passes it on.

It follows the credential from expression to expression, and takes every branch. A library is assumed to use all that it
receives. If a use is missed, the placeholder fails the call.
"""

import ast
import collections
import functools
from collections.abc import Iterable, Iterator

from .._analysis._reach import reach
from .._analysis._syntax import CONSTRUCTORS, FUNCTIONS, Node, Texts, around, in_main_block, name_of, nodes_of, scope_of

MAX_DEPTH = 12  # A loop could otherwise wrap a value for ever.
SELF = -1  # the position of a method's first parameter

LOOKUPS = ("get", "getenv", "pop")  # They may return their second argument.
_RECORDS = ("dict", "SimpleNamespace", "Namespace", "OrderedDict", "replace", "field", *LOOKUPS)  # They store their keywords.
_COPIES = ("copy", "deepcopy", "dict", "list", "tuple", "vars", "asdict", "replace", "reversed", "sorted", "iter", "keys")
_INSPECTIONS = ("len", "isinstance", "type", "id", "bool", "hasattr", "callable", "super", "setattr")

Path = tuple[str | int | None, ...]  # the keys, attributes and indexes that lead from a value to the credential; None is any
Holder = tuple[Node, Path]  # an expression whose value has the credential
USED: list[Holder] = [(None, ())]


def contained(node: Node) -> Path | None:
    """Return the path from the parent's value to that of a node, if the parent merely contains it."""
    match parent := node.parent:
        case ast.Dict(keys=keys) if node.field == "values":
            return (_key(keys[node.index]),) if keys[node.index] else ()
        case ast.List() | ast.Tuple():
            return () if isinstance(node, ast.Starred) else (node.index,)
        case ast.ListComp() | ast.GeneratorExp() | ast.DictComp() if node.field != "key":
            return (None,)
        case ast.Call() if node.field == "keywords" and node.arg and name_of(parent) in _RECORDS:
            return () if node.arg == "default" else (node.arg,)
        case ast.Call() if (node.field, node.index) == ("args", 1) and name_of(parent) in LOOKUPS:
            return ()
        case ast.BinOp(op=ast.Add() | ast.BitOr()) | ast.BoolOp() | ast.IfExp() | ast.keyword() | ast.JoinedStr() | ast.FormattedValue():
            return ()
    return None


def _key(node: Node) -> str | int | None:
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str | int) else None


def parameter_of(definition: Node, slot: int | str) -> str:
    """Return the parameter or the field that takes the argument with a position or a keyword, or ""."""
    if isinstance(definition, ast.ClassDef):
        names = keywords = [name_of(field.target) for field in definition.body if isinstance(field, ast.AnnAssign)]
    else:
        names = [one.arg for one in definition.args.posonlyargs + definition.args.args]
        keywords = names + [one.arg for one in definition.args.kwonlyargs]
    if isinstance(slot, str):
        return slot if slot in keywords else ""
    is_method = names[:1] in (["self"], ["cls"]) or getattr(definition, "name", "") in CONSTRUCTORS
    return dict(enumerate(names, SELF if is_method else 0)).get(slot, "")


def default_of(node: Node) -> str:
    """Return the parameter of which a node is the default."""
    parameters = node.parent.kwonlyargs if node.field == "kw_defaults" else node.parent.posonlyargs + node.parent.args
    return str(parameters[node.index - len(getattr(node.parent, node.field))].arg)


def names_of(definition: Node) -> list[str]:
    """Return the names by which a definition is called."""
    name = getattr(definition, "name", "<lambda>" if isinstance(definition, ast.Lambda) else "")
    return [name, *(one.name for one in around(definition) if isinstance(one, ast.ClassDef) and name in CONSTRUCTORS)]


class Flow:
    """The code that runs in a job. named has the call's own words, and indirect the variables that hold the user's functions."""

    def __init__(self, sources: Texts, named: frozenset[str], indirect: frozenset[str]) -> None:
        self.trees = [nodes_of(text) for _, text in sources]
        self.named = named
        self.definitions: dict[str, list[Node]] = collections.defaultdict(list)  # by name, and all of them under ""
        self._indirect = indirect
        nodes = [node for tree in self.trees for node in tree[1:]]
        conditions: dict[Node, list[str]] = {node: [] for node in nodes if in_main_block(node)}
        for node in nodes:
            for name in ("", *names_of(node)) if isinstance(node, (*FUNCTIONS, ast.ClassDef, ast.Lambda)) else ():
                self.definitions[name].append(node)
            # Python calls special methods without their names, and "_" wraps the source of a nested function.
            if isinstance(node, FUNCTIONS) and (node.name in CONSTRUCTORS or not node.name.endswith("_")):
                conditions.update(dict.fromkeys(node.body, names_of(node)))
        self.running = reach((tree[0] for tree in self.trees), named, conditions)
        self.words = frozenset(word for word in self.running if type(word) is str)
        self._reads: dict[tuple[Node, str], list[Node]] = collections.defaultdict(list)  # by scope and name
        for node in self.running.intersection(nodes):
            if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
                self._reads[scope_of(node), name_of(node)].append(node)
            elif isinstance(node, ast.alias) and node.asname:
                self._reads[None, node.name].append(node)
            elif isinstance(node, ast.Call) and name_of(node) == "getattr" and node.args[1:]:
                self._reads[None, str(_key(node.args[1]))].append(node)

    def follow(self, start: Iterable[Holder], is_selectable: bool = False) -> set[Holder]:
        """Return all holders, which include USED after a use. With is_selectable, a computed key may be the credential's."""
        pending = list(start)
        found = set()
        for node, path in pending:
            if (node, path) not in found and len(path) <= MAX_DEPTH:
                found.add((node, path))
                pending += self._next(node, path, is_selectable) if node in self.running else ()
        return found

    def reads(self, name: str, path: Path, scope: Node = None) -> list[Holder]:
        """Return the reads of a function's variable, or else those of all globals and attributes with that name."""
        return [(node, path) for node in self._reads.get((scope, name), ())]

    def passed(self, callee: str, slot: int | str, path: Path) -> Iterator[Holder]:
        for definition in self.definitions.get(callee, ()):
            if isinstance(definition, ast.ClassDef):
                yield from self.reads(parameter_of(definition, slot), path)
            elif name := parameter_of(definition, slot):
                yield from self.reads(name, path, definition)
            elif rest := definition.args.kwarg if isinstance(slot, str) else definition.args.vararg:
                yield from self.reads(rest.arg, (None if isinstance(slot, int) and definition.args.args else slot, *path), definition)

    def _next(self, node: Node, path: Path, is_selectable: bool) -> Iterable[Holder]:
        parent = node.parent
        if node.field == "test" or isinstance(getattr(parent, "op", None), ast.Not):
            return ()  # A placeholder is true, as its text is.
        if (keys := contained(node)) is not None:
            return USED if path and isinstance(parent, ast.FormattedValue) else [(parent, keys + path)]
        match node.parent:
            case ast.ImportFrom():
                return self.reads(node.asname, path)
            case ast.Assign() | ast.AnnAssign() | ast.AugAssign() | ast.NamedExpr():
                stored = [one for target in getattr(parent, "targets", None) or [parent.target] for one in self._assign(target, path)]
                return [*stored, (parent, path)] if isinstance(parent, ast.NamedExpr) else stored
            case ast.arguments():
                return self.reads(default_of(node), path, parent.parent)
            case ast.Call() if node.field != "func":
                return self._argument(node, path, is_selectable)
            case _ if not path:
                return USED
            case ast.Attribute(attr="values" | "items" | "_asdict") | ast.BinOp(op=ast.Mod()) | ast.Compare(ops=[ast.Eq() | ast.NotEq()]):
                return USED
            case ast.Attribute(attr="__dict__") | ast.Starred():
                return [(parent, path)]
            case ast.Attribute(attr=name) if parent.field == "func":
                if name in (*LOOKUPS, "setdefault") and parent.parent.args:
                    return [*_select(parent.parent, parent.parent.args[0], path, is_selectable), *self.passed(name, SELF, path)]
                return [(parent.parent, path)] if name in _COPIES else self.passed(name, SELF, path)
            case ast.Attribute(attr=name, ctx=ast.Load()) if name == path[0]:
                return [(parent, path[1:])]
            case ast.Subscript(slice=key, ctx=ast.Load()):
                return [(parent, (None, *path[1:]))] if isinstance(key, ast.Slice) else _select(parent, key, path, is_selectable)
            case ast.For(target=target) | ast.comprehension(target=target):
                items = self._assign(target, path[1:])
                if not isinstance(path[0], str):
                    return items
                # A loop over a dict yields its keys, each of which may then select an entry.
                return [(key.parent, rest) for key, rest in items if key and (key.field == "slice" or name_of(key.parent) in (*LOOKUPS, "getattr"))]
            case ast.Return():
                function = next(one for one in around(node) if isinstance(one, FUNCTIONS) or not hasattr(one.parent, "parent"))
                return [(read.parent if read.field == "func" else read, path) for read, _ in self.reads(names_of(function)[0], ())]
        return ()

    def _argument(self, node: Node, path: Path, is_selectable: bool) -> Iterable[Holder]:
        call = node.parent
        name = name_of(call)
        slot = node.arg if node.field == "keywords" else node.index
        if slot is None:  # f(**CONFIG)
            return USED
        if isinstance(node, ast.Starred):
            slot += path[0] if isinstance(path[0], int) else 0
            path = path[1:]
        if name and (name in self.definitions or (path and (name in self._indirect or scope_of(call.func)))):
            return self.passed(name if name in self.definitions else "", slot, path)
        if not path:
            return USED
        if name in _COPIES:
            return [(call, path if isinstance(path[0], str) else (None, *path[1:]))]
        if name in ("enumerate", "zip"):
            return () if isinstance(path[0], str) else [(call, (None, slot if name == "zip" else 1, *path[1:]))]
        if name == "getattr" and call.args[1:]:
            return _select(call, call.args[1], path, is_selectable)
        return () if name in _INSPECTIONS else USED

    def _assign(self, target: Node, path: Path) -> list[Holder]:
        match target:
            case ast.Subscript(value=owner, slice=key):
                return USED if name_of(owner) == "environ" else self._assign(owner, (_key(key), *path))
            case ast.Tuple(elts=items) | ast.List(elts=items):
                return [one for at, item in enumerate(items) if path[0] in (at, None) for one in self._assign(item, path[1:])] if path else USED
        return self.reads(name_of(target), path, scope_of(target))


flow_of = functools.lru_cache(maxsize=8)(Flow)


def _select(result: Node, key: Node, path: Path, is_selectable: bool) -> list[Holder]:
    is_match = path[0] in (_key(key), None) if isinstance(key, ast.Constant) else is_selectable or len(path) > 1
    return [(result, path[1:])] if is_match else []
