"""Finds the texts that code visibly uses without naming them, as json.dumps(CONFIG) and row[COLUMN] do.

It reads the source of functions, and gives each expression the client's values that it may have. It runs none of the
user's code, and takes every branch. If a use is missed, the placeholder fails the call.
"""

import ast
import contextlib
import functools
import gc
import inspect
import itertools
import sys
import types
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._codec import EncodeError
from ._definitions import defaults_of, parse
from ._modules import is_importable, is_own
from ._secrets import Secrets, is_words
from ._source import source_of

MAX_VISITS = 16  # of one function, which may be recursive

ENUMERATIONS = ("values", "items", "_asdict")
COPIES = ("copy", "deepcopy", "dict", "list", "tuple", "vars", "asdict", "replace", "reversed", "sorted", "iter")
INSPECTIONS = ("len", "isinstance", "type", "id", "bool", "hasattr", "callable", "super", "setattr")

_SEQUENCES = (list, tuple, set, frozenset)
_CODE = (type, types.ModuleType, types.FunctionType, types.BuiltinFunctionType, types.MethodType, types.FrameType)

Values = list[Any]


class Consumption:
    """Collects the texts that calls use."""

    def __init__(self, secrets: Secrets) -> None:
        self.secrets = secrets
        self.texts: set[str | bytes] = set()
        self.attributes: dict[str, Values] = {}  # those that the code assigns, whatever their owners
        self.visits: dict[types.FunctionType, int] = {}
        self._consumed: dict[int, object] = {}  # by id

    def consume(self, values: Values) -> None:
        """Note that all texts in the values are used."""
        while values:
            self.select(values)
            fresh = {id(v): v for v in values if id(v) not in self._consumed and not issubclass(type(v), _CODE)}
            self._consumed.update(fresh)
            values = [value for value in gc.get_referents(*fresh.values()) if type(value) not in (int, float)]

    def select(self, values: Values) -> None:
        """Note that those values which are texts themselves are used."""
        self.texts.update(value for value in values if type(value) in (str, bytes))

    def call(self, callee: Any, args: Sequence[Values], keywords: Mapping[str, Values]) -> Values:
        """Return the possible results of a call. A library is assumed to use all that it receives."""
        kind = type(callee)
        if kind is functools.partial:
            bound = {name: [value] for name, value in callee.keywords.items()}
            return self.call(callee.func, [*([value] for value in callee.args), *args], {**bound, **keywords})
        if kind is types.MethodType:
            owner = [[callee.__self__]] if _is_users(callee.__func__) else []
            return self.call(callee.__func__, [*owner, *args], keywords)
        if kind is types.FunctionType and _is_users(callee):
            return self._visit(callee, args, keywords)
        if issubclass(kind, type) and _is_users(callee):  # The class stands for its new instance.
            for constructor in _attributes([callee], "__init__"):
                self.call(constructor, args, keywords)
            return [callee]
        if inner := _attributes([callee], "__call__" if _is_users(kind) else "__wrapped__"):
            return self.call(inner[0], args, keywords)
        self.consume(_union([*args, *keywords.values()]))
        return []

    def _visit(self, function: types.FunctionType, args: Sequence[Values], keywords: Mapping[str, Values]) -> Values:
        self.visits[function] = self.visits.get(function, 0) + 1
        if self.visits[function] > MAX_VISITS:
            return []
        frame = _Frame(self, function.__globals__, _variables(function, args, keywords))
        with contextlib.suppress(EncodeError, SyntaxError, RecursionError):  # Generated methods have no source.
            frame.values(_syntax(source_of(function).text))
        return frame.results


class _Frame:
    """One visit of a function. The definitions within it share its variables."""

    def __init__(self, uses: Consumption, namespace: Mapping[str, Any], variables: dict[str, Values]) -> None:
        self.results: Values = []
        self._uses = uses
        self._globals = namespace
        self._variables = variables

    def values(self, node: ast.AST) -> Values:
        found = self._evaluate(node)
        self._uses.select(found)
        return found

    def _evaluate(self, node: ast.AST) -> Values:
        match node:
            case ast.Constant(value=constant):
                return [constant]
            case ast.Name(id=name):
                return self._variables.get(name, [self._globals[name]] if name in self._globals else [])
            case ast.Attribute(value=owner, attr=name):
                return _attributes(self.values(owner), name) + self._uses.attributes.get(name, [])
            case ast.Subscript(value=owner, slice=key):
                owners = self.values(owner)
                return owners if isinstance(key, ast.Slice) else _entries(owners, self.values(key), self._uses.secrets)
            case ast.Call():
                return self._call(node)
            case ast.Starred(value=inner):
                return _members(self.values(inner))
            case ast.List(elts=items) | ast.Tuple(elts=items):
                return [_union(map(self.values, items))]
            case ast.Dict(keys=keys, values=items):
                pairs = ((key, value) for key, item in zip(keys, items, strict=True) for value in self.values(item))
                return [{getattr(key, "value", None): value} if key else value for key, value in pairs]
            case ast.ListComp() | ast.SetComp() | ast.GeneratorExp() | ast.DictComp():
                for loop in node.generators:
                    self.values(loop)
                return [_union(self.values(one) for one in ast.iter_child_nodes(node) if isinstance(one, ast.expr))]
            case ast.FormattedValue(value=inner) | ast.BinOp(op=ast.Mod(), right=inner):
                self._uses.consume(self.values(inner))
            case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[right]):
                self._uses.consume(self.values(left) + self.values(right))
                return []
            case ast.arguments():  # The values of defaults are used only where the body reads them.
                return []
        self._execute(node)
        return _union(map(self.values, ast.iter_child_nodes(node)))

    def _execute(self, node: ast.AST) -> None:
        match node:
            case ast.Assign(targets=targets, value=value):
                for one in targets:
                    self._assign(one, self.values(value))
            case ast.AnnAssign() | ast.NamedExpr() if node.value:
                self._assign(node.target, self.values(node.value))
            case ast.For(target=target, iter=value) | ast.comprehension(target=target, iter=value):
                self._assign(target, _members(self.values(value)))
            case ast.Return(value=ast.expr() as value) | ast.Lambda(body=value):
                self.results += self.values(value)
            case ast.Import(names=aliases):
                for alias in aliases:
                    name = alias.name if alias.asname else alias.name.partition(".")[0]
                    self._variables[alias.asname or name] = [sys.modules.get(name)]
            case ast.ImportFrom(module=str(module), names=aliases):
                for alias in aliases:
                    self._variables[alias.asname or alias.name] = _attributes([sys.modules.get(module)], alias.name)

    def _assign(self, target: ast.AST, values: Values) -> None:
        match target:
            case ast.Name(id=name):
                self._variables[name] = _union([self._variables.get(name, []), values])
            case ast.Attribute(attr=name):
                self._uses.attributes[name] = _union([self._uses.attributes.get(name, []), values])
            case ast.Subscript(value=owner, slice=key):
                self._assign(owner, [{getattr(key, "value", None): value} for value in values])
            case ast.Tuple(elts=items):
                rows = [row for row in values if issubclass(type(row), list | tuple)]
                for at, item in enumerate(items):
                    self._assign(item, _union([row[at]] if len(row) == len(items) else row for row in rows))

    def _call(self, node: ast.Call) -> Values:
        args = [self.values(argument) for argument in node.args]
        keywords = {keyword.arg: self.values(keyword.value) for keyword in node.keywords if keyword.arg}
        spread = _union(self.values(keyword.value) for keyword in node.keywords if not keyword.arg)
        self._uses.consume(spread)
        if isinstance(node.func, ast.Attribute):
            name = node.func.attr
            owners = self.values(node.func.value)
            callees = _attributes(owners, name)
        else:
            name = getattr(node.func, "id", "")
            owners = []
            callees = self.values(node.func)
        if any(map(_is_users, callees)):
            return self._call_each(callees, args, keywords)
        if name in COPIES:
            return _union([owners, *args, *([{key: value} for value in keywords[key]] for key in keywords)])
        if name in ("get", "pop", "setdefault") and args:
            return _union([_entries(owners, args[0], self._uses.secrets), *args[1:]])
        if name == "getattr" and args[1:]:
            # A module's variable that is reached by a computed name stays withheld, and so must its copies.
            owners = [owner for owner in args[0] if type(owner) is not types.ModuleType]
            return _union(_attributes(owners, key) for key in args[1] if type(key) is str)
        if name in ("enumerate", "zip"):
            columns = args if name == "zip" else [[], *args[:1]]
            return [list(itertools.zip_longest(*map(_members, columns)))]
        if name == "keys":
            return [_members(owners)]
        if name in ENUMERATIONS:
            self._uses.consume(owners)
        return [] if name in INSPECTIONS else self._call_each(callees or [None], args, keywords)

    def _call_each(self, callees: Values, args: list[Values], keywords: dict[str, Values]) -> Values:
        """Visit a method once for all of its instances, of which a map may have thousands."""
        instances: dict[Any, Values] = {}
        results = []
        for callee in callees:
            if type(callee) is types.MethodType and _is_users(callee):
                instances.setdefault(callee.__func__, []).append(callee.__self__)
            else:
                results.append(self._uses.call(callee, args, keywords))
        results += (self._uses.call(method, [owners, *args], keywords) for method, owners in instances.items())
        return _union(results)


_syntax = functools.lru_cache(maxsize=1024)(parse)


def _is_users(definition: object) -> bool:
    if not issubclass(type(definition), type | types.FunctionType | types.MethodType):
        return False
    module = str(definition.__module__)
    return is_own(module) or not is_importable(module)


def _variables(function: Any, args: Sequence[Values], keywords: Mapping[str, Values]) -> dict[str, Values]:
    """Return the local and free variables at the start of a call."""
    code = function.__code__
    positional = code.co_varnames[: code.co_argcount]
    cells = zip(code.co_freevars, function.__closure__ or (), strict=True)
    variables: dict[str, Values] = {name: [] for name in (*code.co_varnames, *code.co_cellvars)}
    variables.update((name, gc.get_referents(cell)) for name, cell in cells)
    variables.update((name, [value]) for name, value in defaults_of(function).items())
    variables.update(zip(positional, args, strict=False))
    _, rest, further = inspect.getargs(code)
    if rest:
        variables[rest] = [_union(args[len(positional) :])]
    if further:
        variables[further] = [{name: value} for name in keywords if name not in variables for value in keywords[name]]
    return {**variables, **keywords}


def _union(groups: Iterable[Iterable[Any]]) -> Values:
    return list({id(value): value for group in groups for value in group}.values())


def _members(containers: Values) -> Values:
    return _union(base.__iter__(one) for one in containers for base in (*_SEQUENCES, dict) if base in type(one).__mro__)


def _entries(containers: Values, keys: Values, secrets: Secrets) -> Values:
    """Return the entries under the keys. An unknown key may select a container or a word, but no other text."""
    names = {key for key in keys if type(key) is str}
    found = []
    for one in containers:
        if issubclass(type(one), dict) and names:
            found += [dict.get(one, name) for name in dict.keys(one) & names]
            continue
        for key, member in dict.items(one) if issubclass(type(one), dict) else enumerate(_members([one])):
            is_word = type(member) is str and is_words(member) and not secrets.is_private(str(key), member)
            if is_word or type(member) not in (str, bytes, int, float):
                found.append(member)
    return _union([found])


def _attributes(owners: Values, name: str) -> Values:
    found = []
    for owner in owners:
        if type(owner) in (str, bytes, int, float, dict, *_SEQUENCES):
            continue
        value: Any = owner if name == "__dict__" else inspect.getattr_static(owner, name, None)
        if type(value) is staticmethod:
            value = value.__func__
        elif type(value) is classmethod:
            value = types.MethodType(value.__func__, owner)
        elif type(value) is types.FunctionType and (isinstance(owner, type) or hasattr(type(owner), name)):
            value = types.MethodType(value, owner)
        elif type(value).__name__ in ("member_descriptor", "_tuplegetter"):
            with contextlib.suppress(AttributeError, TypeError):  # The slot is empty, or the owner is its class.
                value = value.__get__(owner)
        if value is not None:
            found.append(value)
    return _union([found])
