"""Encodes values as data. This module runs in the client and in jobs.

A value is a tag byte followed by its content. Counts and lengths are 32-bit little-endian numbers. The decoder accepts hostile
input: it constructs only the types that are named here, and its time and memory are proportional to the size of the input.
Other types are the business of two hooks, which turn an object into a value and back.
"""

import datetime as dt
import struct
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection
from decimal import Decimal
from fractions import Fraction
from typing import Any

MAX_DEPTH = 100
MAX_INT_BYTES = 256 << 10
MAX_FACTOR_BITS = 1 << 16  # Fractions and ranges divide their parts, which takes quadratic time.
MAX_COLLISIONS = 256  # on average, for each key of a set or a dict

Hook = Callable[[Any], Any]

_COUNT = struct.Struct("<I")
_INT = struct.Struct("<q")
_FLOAT = struct.Struct("<d")
_CONSTANTS = {b"N": None, b"T": True, b"F": False}
_SEQUENCES: dict[type, bytes] = {list: b"l", tuple: b"t", set: b"s", frozenset: b"z"}
_FACTORIES: dict[str, Any] = {t.__name__: t for t in (list, dict, set, int, float, str, bool, tuple, Counter)} | {"": None}


class EncodeError(Exception):
    """A value cannot be encoded."""


class DecodeError(Exception):
    """The bytes are not a value."""


def type_name(value: object) -> str:
    kind = type(value)
    return kind.__qualname__ if kind.__module__ in ("builtins", "__main__") else f"{kind.__module__}.{kind.__qualname__}"


def _refuse_object(value: object) -> Any:
    raise EncodeError(f"a value of type {type_name(value)} cannot be sent")


def _refuse_extension(_: object) -> Any:
    raise DecodeError("an object is not allowed here")


def encode(value: object, hook: Hook = _refuse_object) -> bytes:
    out = bytearray()
    try:
        _encode(value, out, hook, 0)
    except struct.error:
        raise EncodeError("a value exceeds 4 GiB") from None
    return bytes(out)


def _encode(value: Any, out: bytearray, hook: Hook, depth: int) -> None:
    kind = type(value)
    if kind is int and -(1 << 63) <= value < 1 << 63:
        out += b"i" + _INT.pack(value)
    elif kind is float:
        out += b"f" + _FLOAT.pack(value)
    elif kind is str:
        data = value.encode("utf-8", "surrogatepass")
        out += b"u" + _COUNT.pack(len(data)) + data
    elif kind is bytes:
        out += b"b" + _COUNT.pack(len(value))
        out += value
    elif value is None or kind is bool:
        out += b"N" if value is None else b"T" if value else b"F"
    elif kind is int:
        size = value.bit_length() // 8 + 1
        if size > MAX_INT_BYTES:
            raise EncodeError(f"an integer has {size} bytes, and the limit is {MAX_INT_BYTES}: send it as bytes")
        out += b"I" + _COUNT.pack(size) + value.to_bytes(size, "little", signed=True)
    elif depth >= MAX_DEPTH:
        raise EncodeError(f"a value contains itself, or is nested more than {MAX_DEPTH} levels deep")
    elif kind is list and len(value) > 3 and (packed := _pack(value)):
        out += packed
    elif kind is list or kind is tuple:
        out += _SEQUENCES[kind] + _COUNT.pack(len(value))
        for item in value:
            _encode(item, out, hook, depth + 1)
    elif kind is dict:
        out += b"d" + _COUNT.pack(len(value))
        for key, item in value.items():
            _encode(key, out, hook, depth + 1)
            _encode(item, out, hook, depth + 1)
    elif kind is set or kind is frozenset:
        # The order of a set differs between processes. Sorting gives equal sets equal bytes, so that verdicts are reused.
        items = []
        for item in value:
            items.append(bytearray())
            _encode(item, items[-1], hook, depth + 1)
        out += _SEQUENCES[kind] + _COUNT.pack(len(items)) + b"".join(sorted(items))
    elif parts := _take_apart(value):
        out += b"c"
        _encode(parts, out, hook, depth + 1)
    else:
        out += b"x"
        _encode(hook(value), out, hook, depth + 1)


def _pack(items: list[Any]) -> bytes:
    """Encode a list of only floats or only 64-bit integers at once. Return b"" for any other list."""
    kinds = set(map(type, items))
    if kinds == {float}:
        return b"D" + struct.pack(f"<I{len(items)}d", len(items), *items)
    if kinds == {int} and -(1 << 63) <= min(items) and max(items) < 1 << 63:
        return b"Q" + struct.pack(f"<I{len(items)}q", len(items), *items)
    return b""


def _take_apart(v: Any) -> tuple[Any, ...] | None:
    """Return the name of a compound type in _COMPOUNDS and the value's parts, or None for another type."""
    kind = type(v)
    if kind is complex:
        return "complex", v.real, v.imag
    if kind is bytearray:
        return "bytearray", bytes(v)
    if kind is Decimal:
        return "Decimal", str(v)
    if kind is Fraction or kind is range:
        parts = (v.numerator, v.denominator) if kind is Fraction else (v.start, v.stop, v.step)
        if any(part.bit_length() > MAX_FACTOR_BITS for part in parts):
            raise EncodeError(f"a {kind.__name__} has a part of more than {MAX_FACTOR_BITS} bits: send the parts as integers")
        return kind.__name__, *parts
    if kind is Counter or kind is OrderedDict:
        return kind.__name__, dict(v)
    if kind is defaultdict:
        name = next((name for name, factory in _FACTORIES.items() if factory is v.default_factory), None)
        return None if name is None else ("defaultdict", name, dict(v))
    if kind is deque:
        return "deque", list(v), -1 if v.maxlen is None else v.maxlen
    return _take_apart_time(v) or _take_apart_array(v)


def _take_apart_time(v: Any) -> tuple[Any, ...] | None:
    kind = type(v)
    if kind is dt.date:
        return "date", v.toordinal()
    if kind is dt.timedelta:
        return "timedelta", v.days, v.seconds, v.microseconds
    if kind is dt.timezone:
        offset, name = v.utcoffset(None), v.tzname(None)
        return "timezone", offset, "" if name == dt.timezone(offset).tzname(None) else name
    if kind is not dt.time and kind is not dt.datetime:
        return None
    if v.tzinfo is not None and type(v.tzinfo) is not dt.timezone:
        raise EncodeError(f"the time zone {v.tzinfo} is a {type_name(v.tzinfo)}: convert the value to a fixed offset, such as datetime.timezone.utc")
    if kind is dt.datetime:
        return "datetime", v.date(), v.timetz()
    return "time", v.hour, v.minute, v.second, v.microsecond, v.tzinfo, v.fold


def _take_apart_array(v: Any) -> tuple[Any, ...] | None:
    numpy = sys.modules.get("numpy")
    if numpy is None or not (type(v) is numpy.ndarray or isinstance(v, numpy.generic)):
        return None
    if not _is_plain_dtype(v.dtype.str) or (v.size == 0 and max(v.shape) > 1 << 16):
        raise EncodeError(f"a NumPy value with the dtype {v.dtype} and the shape {v.shape} cannot be sent: convert it with tolist()")
    return "ndarray", v.dtype.str, v.shape, v.tobytes(), type(v) is not numpy.ndarray


def _is_plain_dtype(name: str) -> bool:
    return name[:1] in ("<", ">", "|") and name[1:] in "b1 i1 i2 i4 i8 u1 u2 u4 u8 f2 f4 f8 c8 c16".split()


def _array(dtype: str, shape: tuple[Any, ...], data: bytes, scalar: bool) -> Any:
    if not _is_plain_dtype(dtype) or any(type(n) is not int or n < 0 or (not data and n > 1 << 16) for n in shape):
        raise DecodeError("a NumPy array has an invalid dtype or shape")
    numpy = sys.modules.get("numpy")
    if numpy is None:
        raise DecodeError("the value contains a NumPy array or scalar: import numpy first, or convert it with tolist()")
    array = numpy.frombuffer(data, dtype).reshape(shape).copy()
    return array[()] if scalar else array


def _small(build: Callable[..., Any]) -> Callable[..., Any]:
    def checked(*parts: int) -> Any:
        if any(part.bit_length() > MAX_FACTOR_BITS for part in parts):
            raise DecodeError("a fraction or a range is too large")
        return build(*parts)

    return checked


# Each compound type has a constructor, and the exact types that its parts may have.
_COMPOUNDS: dict[str, tuple[Callable[..., Any], tuple[Any, ...]]] = {
    "complex": (complex, (float, float)),
    "bytearray": (bytearray, (bytes,)),
    "Decimal": (Decimal, (str,)),
    "Fraction": (_small(Fraction), (int, int)),
    "range": (_small(range), (int, int, int)),
    "Counter": (Counter, (dict,)),
    "OrderedDict": (OrderedDict, (dict,)),
    "defaultdict": (lambda name, items: defaultdict(_FACTORIES[name], items), (str, dict)),
    "deque": (lambda items, limit: deque(items, None if limit < 0 else limit), (list, int)),
    "date": (dt.date.fromordinal, (int,)),
    "timedelta": (dt.timedelta, (int, int, int)),
    "timezone": (lambda offset, name: dt.timezone(offset, name) if name else dt.timezone(offset), (dt.timedelta, str)),
    "time": (lambda h, m, s, us, zone, fold: dt.time(h, m, s, us, zone, fold=fold), (int, int, int, int, (dt.timezone, type(None)), int)),
    "datetime": (dt.datetime.combine, (dt.date, dt.time)),
    "ndarray": (_array, (str, tuple, bytes, bool)),
}


def decode(data: bytes, hook: Hook = _refuse_extension) -> Any:
    """Return the value that data encodes, or raise DecodeError."""
    decoder = _Decoder(data, hook)
    try:
        value = decoder.value(0)
    except (struct.error, ValueError, TypeError, LookupError, ArithmeticError, RecursionError) as error:
        raise DecodeError(f"the value is malformed near byte {decoder.at} ({type(error).__name__})") from error
    if decoder.at != len(data):
        raise DecodeError(f"the value ends at byte {decoder.at} of {len(data)}")
    return value


class _Decoder:
    def __init__(self, data: bytes, hook: Hook) -> None:
        self.data = data
        self.hook = hook
        self.at = 0

    def value(self, depth: int) -> Any:
        data, at = self.data, self.at + 1
        tag = data[at - 1 : at]
        if tag == b"i" or tag == b"f":
            self.at = at + 8
            return (_INT if tag == b"i" else _FLOAT).unpack_from(data, at)[0]
        self.at = at
        if tag in _CONSTANTS:
            return _CONSTANTS[tag]
        if tag == b"u":
            return self.block(1).decode("utf-8", "surrogatepass")
        if tag == b"b":
            return self.block(1)
        if tag == b"I":
            if len(block := self.block(1)) > MAX_INT_BYTES:
                raise DecodeError(f"an integer has more than {MAX_INT_BYTES} bytes")
            return int.from_bytes(block, "little", signed=True)
        if depth >= MAX_DEPTH:
            raise DecodeError(f"the value is nested more than {MAX_DEPTH} levels deep")
        return self.container(tag, depth + 1)

    def container(self, tag: bytes, depth: int) -> Any:
        if tag == b"Q" or tag == b"D":
            block = self.block(8)
            return list(struct.unpack(f"<{len(block) // 8}{'q' if tag == b'Q' else 'd'}", block))
        if tag == b"c":
            return _compound(self.value(depth))
        if tag == b"x":
            return self.hook(self.value(depth))
        if tag not in (b"l", b"t", b"d", b"s", b"z"):
            raise DecodeError(f"byte {self.at - 1} is not a tag")
        items = [self.value(depth) for _ in range(self.count(1) * (2 if tag == b"d" else 1))]
        if tag == b"l":
            return items
        if tag == b"t":
            return tuple(items)
        keys = items[::2] if tag == b"d" else items
        _check_collisions(keys)
        built: Collection[Any] = dict(zip(keys, items[1::2], strict=True)) if tag == b"d" else set(keys) if tag == b"s" else frozenset(keys)
        if len(built) != len(keys):
            raise DecodeError("a set or a dict has a key twice")
        return built

    def count(self, unit: int) -> int:
        """Read the number of the elements that follow, each of which has at least unit bytes."""
        count: int = _COUNT.unpack_from(self.data, self.at)[0]
        self.at += 4
        if count * unit > len(self.data) - self.at:
            raise DecodeError(f"the count {count} at byte {self.at - 4} exceeds the rest of the input")
        return count

    def block(self, unit: int) -> bytes:
        size = self.count(unit) * unit
        self.at += size
        return self.data[self.at - size : self.at]


def _compound(parts: Any) -> Any:
    if type(parts) is not tuple or type(parts[0]) is not str:
        raise DecodeError("a compound value has no type")
    build, types = _COMPOUNDS[parts[0]]
    for part, allowed in zip(parts[1:], types, strict=True):
        if type(part) not in (allowed if type(allowed) is tuple else (allowed,)):
            raise DecodeError(f"a {parts[0]} has a part of the wrong type")
    return build(*parts[1:])


def _check_collisions(keys: list[Any]) -> None:
    """Refuse keys with many equal hashes, which would make the construction of a set or a dict quadratic."""
    if len(keys) > MAX_COLLISIONS and sum(n * n for n in Counter(map(hash, keys)).values()) > MAX_COLLISIONS * len(keys):
        raise DecodeError("too many keys of a set or a dict have the same hash")
