"""Reads and writes the content of instances without calling their classes' code. It runs in the client and in jobs."""

import copyreg
import functools
import numbers
import types
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Collection
from typing import Any

_HEAP_TYPE = 1 << 9
_IMMUTABLE_TYPE = 1 << 8

# These functions return the exact built-in value of an instance of a subclass.
_IMMUTABLE: dict[type, Any] = {
    int: int.__int__,
    float: float.__float__,
    complex: complex.__pos__,
    str: str.__str__,
    bytes: lambda value: bytes(memoryview(value)),
    tuple: lambda value: tuple(tuple.__iter__(value)),
    frozenset: lambda value: frozenset(frozenset.__iter__(value)),
}
_BASES = {object, list, set, dict, deque, OrderedDict, defaultdict, types.SimpleNamespace, *_IMMUTABLE}
_HOOKS = ("__reduce__", "__reduce_ex__", "__getnewargs__", "__getnewargs_ex__", "__getstate__", "__setstate__")

# Built-in exceptions keep these attributes outside of __dict__.
ERROR_FIELDS: dict[type, dict[str, type]] = {
    OSError: {"errno": int, "strerror": str, "filename": str, "filename2": str},
    SyntaxError: {"msg": str, "lineno": int, "offset": int},
    ImportError: {"name": str},
}


class Parts:
    """An object is created from head, and then receives its other parts, which may refer to it."""

    def __init__(self, head: Any, *, attributes: dict[str, Any] | None = None, state: Any = None) -> None:
        self.head = head
        self.attributes = attributes or {}
        self.items: Collection[Any] = ()  # The keys and the values of a mapping alternate.
        self.state = state


def is_python_class(cls: type) -> bool:
    has_native_constructor = isinstance(vars(cls).get("__new__"), types.BuiltinFunctionType)
    return cls.__flags__ & (_HEAP_TYPE | _IMMUTABLE_TYPE) == _HEAP_TYPE and not has_native_constructor


@functools.lru_cache(maxsize=256)
def base_of(cls: Any) -> Any:
    """Return the built-in class that stores the content of the instances, or None if it is not a known one."""
    while is_python_class(cls) or (cls.__module__ == "typing" and cls.__name__ == "Generic"):
        cls = cls.__base__
    if issubclass(cls, BaseException) and not hasattr(cls, "subgroup"):
        return cls
    return cls if cls in _BASES else None


def pickling_hooks(cls: type) -> set[str]:
    """Return the methods with which a class departs from the default way to pickle its base."""
    hooks = {"__reduce__"} if cls in copyreg.dispatch_table else set()
    for owner in cls.__mro__[:-1]:
        for name in _HOOKS:
            if name in vars(owner) and is_python_class(owner) and owner is not Counter:
                if getattr(vars(owner)[name], "__module__", "") not in ("dataclasses", "collections"):
                    hooks.add(name)
    return hooks


def reduce(value: Any) -> Any:
    reducer = copyreg.dispatch_table.get(type(value))
    return reducer(value) if reducer else value.__reduce_ex__(4)


@functools.lru_cache(maxsize=256)
def slots_of(cls: Any) -> dict[str, Any]:
    owners = [owner for owner in reversed(cls.__mro__) if "__slots__" in vars(owner) or owner is defaultdict]
    return {k: v for owner in owners for k, v in vars(owner).items() if type(v) is types.MemberDescriptorType}


def dict_of(value: object) -> dict[str, Any]:
    try:
        return object.__getattribute__(value, "__dict__") if type(value).__dictoffset__ else {}
    except AttributeError:  # A TypeVar has a dictionary, but does not show it.
        return {}


def slot_values(value: Any) -> dict[str, Any]:
    found = {}
    cls: Any = type(value)
    for name, slot in slots_of(cls).items():
        try:
            found[name] = slot.__get__(value)
        except AttributeError:
            continue
    return found


def error_fields(cls: type) -> dict[str, type]:
    return {name: kind for base, kinds in ERROR_FIELDS.items() if issubclass(cls, base) for name, kind in kinds.items()}


def attributes_of(value: Any) -> dict[str, Any]:
    attributes = {**dict_of(value), **slot_values(value)}
    attributes.pop("__orig_class__", None)
    if isinstance(value, BaseException):
        for name, kind in error_fields(type(value)).items():
            if type(getattr(value, name)) is kind:
                attributes[name] = getattr(value, name)
    return attributes


def has_fixed_hash(value: Any, levels: int = 4) -> bool:
    """Report whether a value consists only of numbers, so that its hash is the same in every 64-bit process."""
    method: object = type(value).__hash__
    if method is tuple.__hash__ or method is frozenset.__hash__:
        parts = value
    elif value is None or isinstance(value, numbers.Number):
        return True
    elif isinstance(method, types.FunctionType) and (attributes := attributes_of(value)):
        parts = attributes.values()
    else:
        return False
    return levels > 0 and all(type(part) is int or has_fixed_hash(part, levels - 1) for part in parts)


def take_apart(value: Any) -> Parts:
    """Return the parts of an instance whose class has a base. Their head is the content for create."""
    cls: Any = type(value)
    base = base_of(cls)
    parts = Parts(None, attributes=attributes_of(value))
    if base in _IMMUTABLE:
        parts.head = _IMMUTABLE[base](value)
    elif issubclass(base, BaseException):
        parts.head = value.args
    elif issubclass(base, dict):
        parts.items = [part for pair in base.items(value) for part in pair]
    elif base in (list, set, deque):
        parts.head = value.maxlen if base is deque else None
        parts.items = list(base.__iter__(value))
    return parts


def create(cls: Any, content: Any) -> Any:
    base = base_of(cls)
    if base in _IMMUTABLE:
        if type(content) is not base:
            raise TypeError("the content has another type than the base class")
        return base.__new__(cls, content)
    made = base.__new__(cls)
    if base is deque:
        deque.__init__(made, (), content)
    elif issubclass(base, BaseException):
        _set_arguments(made, content)
    return made


def _set_arguments(error: Any, args: Any) -> None:
    if type(args) is not tuple:
        raise TypeError("the arguments are not a tuple")
    vars(BaseException)["args"].__set__(error, args)
    for base, text in ((UnicodeDecodeError, bytes), (UnicodeEncodeError, str)):
        if isinstance(error, base) and tuple(map(type, args)) == (str, text, int, int, str) and args[2] >= 0:
            vars(base)["__init__"](error, *args)


def set_attribute(target: Any, name: str, value: Any) -> None:
    cls: Any = type(target)
    if slot := slots_of(cls).get(name):
        slot.__set__(target, value)
    elif issubclass(cls, BaseException) and name in error_fields(cls):
        if type(value) is not error_fields(cls)[name]:
            raise TypeError("a field of an exception has the wrong type")
        next(vars(base)[name] for base in ERROR_FIELDS if name in ERROR_FIELDS[base]).__set__(target, value)
    else:
        object.__getattribute__(target, "__dict__")[name] = value
