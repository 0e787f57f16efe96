"""Finds the variables and parameters through which a call's code receives its withheld values."""

import collections
import functools
import inspect
import types
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .._analysis._definitions import defaults_of
from .._analysis._modules import is_importable, is_own
from .._analysis._secrets import is_words
from .._analysis._syntax import Texts, around
from .._values import _layout
from ._flow import MAX_DEPTH, SELF, Path, flow_of, names_of
from ._withholding import MAX_GROUP, Withholding

Arguments = Mapping[Any, Any]  # by position or keyword


def consumed(withholding: Withholding, sources: Texts, calls: Iterable[tuple[object, Arguments]]) -> Iterator[str | bytes]:
    """Yield the held texts that the code uses without their names."""
    wanted = {held.value for held in withholding.keys if not withholding.is_needed(held)}
    if not wanted:
        return
    indirect = frozenset(name for name, value in withholding.variables if callable(value) and _callee(value, {})[0])
    flow = flow_of(sources, frozenset(withholding.named), indirect)
    receivers = [_callee(*call) for call in calls] + [_callee(function, defaults_of(function)) for function in withholding.functions]
    receivers += (_callee(value, {}) for name, value in withholding.variables if name in indirect)
    places = collections.defaultdict(set)  # the texts, by callee and path; the callee of a variable is None
    texts = set()
    seen: set[object] = set()
    for callee, values in receivers + [(None, {name: value}) for name, value in withholding.variables]:
        for path, text in _texts(values, callee, seen):
            texts.add(text)
            if text in wanted:
                places[callee, path].add(text)
    called = {function.__code__.co_name for function in withholding.functions}  # Imports run before the values arrive.
    for (callee, path), found in places.items():
        start = [*flow.passed(callee, path[0] or 0, path[1:])] if callee else []
        for at, name in enumerate(path):  # A method may read an attribute although no code visibly passes the instance.
            start += flow.reads(str(name), path[at + 1 :]) if at or callee is None else ()
        start = [(node, rest) for node, rest in start if rest and any(name in called for one in around(node) for name in names_of(one))]
        is_word = all(is_words(text) and not withholding.secrets.is_private(str(path[-1]), str(text)) for text in found)
        if callee == "" or any(not rest for _, rest in flow.follow(start, is_word or path[-1] in texts)):
            yield from found


def _callee(function: Any, arguments: Arguments) -> tuple[str, Arguments]:
    """Return the name of the user's definition that a call runs, or "" for a library's, and all that it receives."""
    kind = type(function)
    if kind is functools.partial:
        shifted = {slot + len(function.args) if isinstance(slot, int) else slot: value for slot, value in arguments.items()}
        return _callee(function.func, dict(enumerate(function.args)) | function.keywords | shifted)
    if kind is types.MethodType:
        return _callee(function.__func__, {**arguments, SELF: function.__self__})
    if not issubclass(kind, type | types.FunctionType) and _callee(kind, {})[0]:
        return "__call__", {**arguments, SELF: function}
    if issubclass(kind, type | types.FunctionType) and (is_own(str(function.__module__)) or not is_importable(str(function.__module__))):
        return function.__code__.co_name if kind is types.FunctionType else function.__name__, arguments
    inner = inspect.getattr_static(function, "__wrapped__", None)
    return _callee(inner, arguments) if inner else ("", arguments)


def _texts(values: Arguments, owner: object, seen: set[object]) -> Iterator[tuple[Path, str | bytes]]:
    """Yield the texts in some values with their paths. It runs none of the user's code."""
    pending: list[tuple[Path, Any]] = [((slot,), value) for slot, value in values.items()]
    for path, value in pending:
        kind = type(value)
        visit = owner, path[0], path[-1], id(value)
        if kind in (str, bytes):
            yield path, value
        elif visit not in seen and len(path) < MAX_DEPTH and not issubclass(kind, type | types.ModuleType):
            seen.add(visit)
            members: list[tuple[Any, Any]] = [*_layout.dict_of(value).items(), *_layout.slot_values(value).items()]
            members += ((key if type(key) in (str, int) else None, item) for key, item in (dict.items(value) if issubclass(kind, dict) else ()))
            for base in {list, tuple, set, frozenset, collections.deque}.intersection(kind.__mro__):
                items = list(vars(base)["__iter__"](value))
                members += zip(getattr(kind, "_fields", ()), items, strict=False)
                members += ((at if len(items) <= MAX_GROUP else None, item) for at, item in enumerate(items))
            pending += (((*path, key), item) for key, item in members if type(item) not in (int, float))
