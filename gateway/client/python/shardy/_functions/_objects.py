"""Takes instances apart on their way to a job. A class decides what is sent as it does for pickle.

The head of the parts is a function with its arguments, or a class with its content.
"""

import collections
import copyreg
import decimal
import functools
import io
import struct
import types
import typing
import warnings
from typing import Any

from .._values import _layout
from .._values._codec import EncodeError, type_name
from .._values._layout import Parts

# The objects of these modules stand for resources of this process, even if they can be pickled.
_LOCAL_MODULES = frozenset(
    "asyncio concurrent logging os shardy socket ssl subprocess tempfile threading".split()
)
_NOT_SHARED = (
    "because calls share nothing with the client or with each other: pass a plain copy of what the function reads, "
    "return what it would store, and omit locks"
)
_STATE_HOOKS = {"__getstate__", "__setstate__"}


def call(function: object, /, *args: object, **keywords: object) -> Parts:
    return Parts((function, args, tuple(keywords.items())))


def take_apart(value: Any) -> Parts | str:
    """Return the parts of an instance, or the name that it has in its module."""
    kind: Any = type(value)
    if kind not in copyreg.dispatch_table and (recipe := _recipe(value)):
        return recipe
    hooks = _layout.pickling_hooks(kind)
    is_file = isinstance(value, io.IOBase) and not isinstance(value, io.StringIO | io.BytesIO) and not hooks
    what = "an open file" if is_file else f"a value of type {type_name(value)}"
    refusal = f"{what} cannot be sent; create it inside the function, or pass its data instead"
    if kind.__module__.partition(".")[0] in ("multiprocessing", "queue", "_queue"):
        raise EncodeError(f"{what} cannot be sent, {_NOT_SHARED}")
    if is_file or (kind.__module__.partition(".")[0] in _LOCAL_MODULES and not isinstance(value, tuple)):
        raise EncodeError(refusal)
    try:
        return _by_layout(value, hooks) if _layout.base_of(kind) and hooks <= _STATE_HOOKS else _by_reduction(value)
    except Exception as error:  # A class can refuse to be pickled with any exception.
        raise EncodeError(f"{refusal} ({type(error).__name__}: {error})") from None


def runs_code(value: object, parts: Parts) -> bool:
    """Report whether building an instance may call functions that need their globals."""
    return len(parts.head) == 3 or parts.state is not None or isinstance(type(value).__hash__, types.FunctionType)


def _by_layout(value: Any, hooks: set[str]) -> Parts:
    parts = _layout.take_apart(value)
    parts.head = type(value), parts.head
    if not hooks:
        return parts
    parts.attributes = {"default_factory": value.default_factory} if isinstance(value, collections.defaultdict) else {}
    if "__getstate__" in hooks:
        state = value.__getstate__()
    else:
        state = dict(_layout.dict_of(value)) or None
        if slots := _layout.slot_values(value):
            state = state, slots
    parts.state = state, (), (), None
    return parts


def _by_reduction(value: Any) -> Parts | str:
    if type(value).__module__ == "itertools":  # Their reductions are deprecated, but the job still accepts them.
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)
            reduced = _layout.reduce(value)
    else:
        reduced = _layout.reduce(value)
    if isinstance(reduced, str):
        return reduced
    function, args, state, items, pairs, setter = reduced + (None,) * (6 - len(reduced))
    parts = call(function, *args)
    parts.state = state, tuple(items or ()), tuple(pairs or ()), setter
    return parts


def _recipe(value: Any) -> Parts | None:
    """Describe an object of the standard library that cannot be pickled, or whose state differs between versions."""
    kind: Any = type(value)
    if kind is functools.partial or kind is functools.partialmethod:
        parts = call(kind, value.func, *value.args, **value.keywords)
        parts.attributes = {name: vars(value)[name] for name in ("__name__", "__doc__") if name in vars(value)}
        return parts
    if kind is functools.singledispatchmethod:
        return Parts(call(kind, value.func).head, attributes={"dispatcher": value.dispatcher})
    if kind is staticmethod or kind is classmethod:
        return call(kind, value.__func__)
    if kind is property:
        return call(kind, value.fget, value.fset, value.fdel)
    if kind is functools.cached_property:
        return call(kind, value.func)
    if kind is types.MappingProxyType:
        return call(kind, dict(value))
    if kind is struct.Struct:
        return call(kind, value.format)
    if kind is decimal.Context and value is decimal.getcontext():
        return call(decimal.getcontext)
    if kind is typing.TypeVar:
        return call(kind, value.__name__, *value.__constraints__, bound=value.__bound__)
    if kind is typing.NewType:
        return call(kind, value.__name__, value.__supertype__)
    if kind is typing.ForwardRef:
        return call(kind, value.__forward_arg__)
    if value is Ellipsis or value is NotImplemented or type_name(value) == "random.SystemRandom":
        return call(kind)
    if type_name(value) == "numpy.vectorize":
        options = {name: getattr(value, name) for name in ("otypes", "excluded", "cache", "signature")}
        return call(kind, value.pyfunc, **options)
    return None
