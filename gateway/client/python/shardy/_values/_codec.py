"""Encodes values as data. This module runs in the client and in jobs.

A value is a tag byte followed by its content. Counts and lengths are 32-bit little-endian numbers. Mutable values are
numbered in the order of their creation, and a second reference to one is its number, which keeps sharing and cycles.

The decoder accepts hostile input: it constructs only the types that are named here and in _compounds, and its time and
memory are proportional to the size of the input. Other types are the business of a hook and a Reader.
"""

import dataclasses
import functools
import itertools
import struct
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from types import GeneratorType
from typing import Any

from . import _layout
from ._arrays import count_cells, is_only_view, view_array
from ._compounds import COMPOUNDS, compound_name
from ._layout import Parts
from ._stored import Stored

MAX_DEPTH = 100  # containers within each other; the attributes of an object start again at 0
MAX_PATH = 100_000  # containers and objects within each other
MAX_INT_BYTES = 256 << 10
MAX_COLLISIONS = 256  # on average, for each key of a set or a dict
WORK_PER_BYTE = 8  # It bounds work that the size of the input does not, such as hashing one shared object many times.
FREE_WORK = 1 << 16
LARGE_VALUE = 16 << 10  # bytes
BYTES_HEAD = 5  # the length of the tag and the count that precede the content of bytes

# A hook returns the Parts of an object, or any other value as a reference for Reader.resolve.
Hook = Callable[[Any], Any]
# A task yields the tasks for nested values and receives their results, so that linked objects need no recursion.
_Task = Generator[Any, Any, Any]

SCALARS = frozenset({type(None), bool, int, float, str, bytes})

_COUNT = struct.Struct("<I")
_INT = struct.Struct("<q")
_FLOAT = struct.Struct("<d")
_CONSTANTS = {b"N": None, b"T": True, b"F": False}
_TAGS: dict[type, bytes] = {list: b"l", tuple: b"t", set: b"s", frozenset: b"z", dict: b"d"}
_MUTABLE: dict[bytes, type] = {b"l": list, b"s": set, b"d": dict}
_COLLECTIONS: dict[str, type] = {kind.__name__: kind for kind in (Counter, OrderedDict, deque)}
_ARRAY_HEAD = b"\5\0\0\0u\7\0\0\0ndarray"  # the number of a compound's items, and the first of them
_FACTORIES = (None, list, dict, set, int, float, str, bool, tuple, Counter)
_MALFORMED = (struct.error, ValueError, TypeError, LookupError, ArithmeticError, AttributeError, RuntimeError, OSError)


class EncodeError(Exception):
    """A value cannot be encoded."""


class DecodeError(Exception):
    """The bytes are not a value."""


class Pieces(list[bytes | bytearray | memoryview]):
    """Bytes that are not joined, to save memory. They are encoded as one value of the type bytes."""

    def copy_shared(self) -> None:
        """Replace the views of arrays that can still change with copies."""
        for at, piece in enumerate(self):
            if type(piece) is memoryview and not is_only_view(piece):
                self[at] = bytes(piece)


class Reader:
    """Builds the objects that a hook has described. This base class refuses them all."""

    known: Sequence[Any] = ()  # the numbered values of earlier encodings

    def resolve(self, reference: Any) -> Any:
        raise DecodeError("an object is not allowed here")

    def stored(self, index: int) -> Stored:
        raise DecodeError("stored bytes are not allowed here")

    def create(self, head: Any) -> Any:
        raise DecodeError("an object is not allowed here")

    def set_attribute(self, target: Any, name: Any, value: Any) -> None:
        raise DecodeError("an attribute is not allowed here")

    def set_state(self, target: Any, state: Any) -> None:
        raise DecodeError("the state of an object is not allowed here")

    def adapt(self, compound: Any) -> Any:
        return compound

    def library(self, name: str) -> Any:
        if name not in sys.modules:
            raise DecodeError(f"the value has a type of {name}: import {name} first, or return built-in types")
        return sys.modules[name]


def type_name(value: object) -> str:
    kind = type(value)
    if kind.__module__ in ("builtins", "__main__"):
        return kind.__qualname__
    return f"{kind.__module__}.{kind.__qualname__}"


def has_types(value: Any, *types: type) -> bool:
    """Report whether a decoded value is a tuple whose items have exactly these types."""
    return type(value) is tuple and tuple(map(type, value)) == types


def _refuse_object(value: object) -> Any:
    raise EncodeError(f"a value of type {type_name(value)} cannot be sent")


def _run(task: Any, error: type[Exception]) -> Any:
    """Return the result of a task. Any other value is its own result."""
    if type(task) is not GeneratorType:
        return task
    path = [task]
    result = None
    while path:
        try:
            path.append(path[-1].send(result))
            result = None
        except StopIteration as done:
            path.pop()
            result = done.value
        if len(path) > MAX_PATH:
            raise error(f"objects are nested more than {MAX_PATH} levels deep")
    return result


def encode(value: object, hook: Hook | None = None) -> bytes:
    """Without a hook, the encoding is a tree of data: it has neither objects nor references."""
    return Encoder(hook, {}).encode(value)


def is_bytes(encoding: bytes) -> bool:
    """Report whether the encoding of a value is that of bytes, or of the cells of an array."""
    return encoding.startswith(b"b")


def encode_stored(index: int) -> bytes:
    """Return a replacement for the encoding of bytes. The decoder takes their content from Reader.stored."""
    return b"B" + _COUNT.pack(index)


def encode_in_pieces(value: object, hook: Hook | None = None) -> Pieces:
    """Like encode, but large bytes and arrays are pieces of their own, which are not copied.

    The caller MUST call copy_shared before other code can change an array. It should first drop its reference to the value.
    """
    return Encoder(hook, {}).encode_in_pieces(value)


class Encoder:
    """Encodes one value. known maps the ids of values to their positions in Reader.known."""

    def __init__(self, hook: Hook | None, known: Mapping[int, int]) -> None:
        self.numbered: list[Any] = []  # It also keeps the ids of temporary values from being used again.
        self.libraries: dict[str, None] = {}  # the modules of the compounds
        self.spans: list[range] = []  # the positions of the large values in the encoding
        self._numbers: dict[int, int] = {}  # by id
        self._known = known
        self._hook = hook
        self._out = bytearray()
        self._pieces: Pieces | None = None  # the encoding before _out, if it is made in pieces
        self._has_views = False
        self._in_compound = 0
        self._attribute: tuple[object, str] | None = None  # the innermost one that is being encoded

    def encode(self, value: object) -> bytes:
        self._write(value)
        data = bytes(self._out)
        self._out.clear()
        return data

    def encode_in_pieces(self, value: object) -> Pieces:
        """This leaves spans without meaning."""
        self._pieces = Pieces()
        self._write(value)
        self._pieces.append(self._out)
        return self._pieces

    def _write(self, value: object) -> None:
        try:
            _run(self._each((value,), 0), EncodeError)
        except struct.error:
            raise EncodeError("a value exceeds 4 GiB") from None
        except EncodeError as error:
            if self._attribute is None:
                raise
            owner, name = self._attribute
            raise EncodeError(f"the attribute {name!r} of a {type(owner).__qualname__}: {error}") from None

    def _add_large(self, *parts: bytes | bytearray | memoryview) -> None:
        if self._pieces is None:
            for part in parts:
                self._out += part
            return
        self._pieces += (bytes(self._out), *parts)
        self._out.clear()

    def _each(self, values: Iterable[Any], depth: int) -> _Task:
        out = self._out
        for value in values:
            start = len(out)
            kind = type(value)
            if kind is int and -(1 << 63) <= value < 1 << 63:
                out += b"i" + _INT.pack(value)
            elif kind is float:
                out += b"f" + _FLOAT.pack(value)
            elif kind is str:
                data = value.encode("utf-8", "surrogatepass")
                size = len(data)
                out += b"u" + _COUNT.pack(size)
                if size < LARGE_VALUE:
                    out += data
                else:
                    self._add_large(data)
            elif kind is bytes:
                size = len(value)
                out += b"b" + _COUNT.pack(size)
                if size < LARGE_VALUE:
                    out += value
                else:
                    self._add_large(value)
            elif value is None or kind is bool:
                out += b"N" if value is None else b"T" if value else b"F"
            elif kind is int:
                size = value.bit_length() // 8 + 1
                if size > MAX_INT_BYTES:
                    raise EncodeError(f"an integer has {size} bytes, and the limit is {MAX_INT_BYTES}: send its bytes")
                out += b"I" + _COUNT.pack(size) + value.to_bytes(size, "little", signed=True)
            elif depth >= MAX_DEPTH:
                raise EncodeError(f"a value contains itself, or is nested more than {MAX_DEPTH} levels deep")
            elif kind is tuple:
                out += b"t" + _COUNT.pack(len(value))
                yield self._each(value, depth + 1)
            elif kind is Pieces:
                out += b"b" + _COUNT.pack(sum(map(len, value)))
                self._add_large(*value)
            elif not self._refer(value):
                yield self._container(value, depth + 1) if kind in _TAGS else self._other(value, depth + 1)
            if len(out) - start >= LARGE_VALUE:
                self.spans.append(range(start, len(out)))

    def _refer(self, value: object) -> bool:
        """Write a reference if the value already has a number."""
        key = id(value)
        if self._in_compound or (key not in self._numbers and key not in self._known):
            return False
        if key in self._numbers:
            self._out += b"r" + _COUNT.pack(self._numbers[key])
        else:
            self._out += b"R" + _COUNT.pack(self._known[key])
        return True

    def _number(self, value: object) -> None:
        if self._hook and not self._in_compound:
            self._numbers[id(value)] = len(self.numbered)
            self.numbered.append(value)

    def _container(self, value: Any, depth: int) -> _Task:
        kind = type(value)
        if kind is not frozenset:
            self._number(value)
        if kind is list and len(value) > 3 and (packed := _pack(value)):
            self._out += packed
            return self._each((), depth)
        self._out += _TAGS[kind] + _COUNT.pack(len(value))
        return self._each(self._members(value), depth)

    def _members(self, value: Any) -> Iterable[Any]:
        """Return the content of a list, a set or a dict, whose keys and values alternate."""
        if type(value) is dict:
            return itertools.chain.from_iterable(value.items())
        return value if type(value) is list else _ordered(value)

    def _other(self, value: Any, depth: int) -> _Task:
        if name := compound_name(value):
            return self._compound(name, value, depth)
        if self._in_compound:
            _refuse_object(value)
        if collection := _split_collection(value):
            return self._object(b"k", value, collection, depth)
        if self._pieces and self._has_views and _layout.pickling_hooks(type(value)):  # They may change an earlier array.
            self._pieces.copy_shared()
            self._has_views = False
        described = (self._hook or _refuse_object)(value)
        if type(described) is Parts:
            return self._object(b"o", value, described, depth)
        self._out += b"x"
        return self._each((described,), depth)

    def _compound(self, name: str, value: Any, depth: int) -> _Task:
        try:
            parts = name, *self._split(name, value)
        except (ValueError, TypeError, OSError) as error:
            raise EncodeError(f"a value of type {type_name(value)} cannot be sent: {error}") from None
        self.libraries[COMPOUNDS[name].module] = None
        self._out += b"ct" + _COUNT.pack(len(parts))
        self._in_compound += 1
        yield from self._each(parts, depth)
        self._in_compound -= 1
        if COMPOUNDS[name].mutable:
            self._number(value)

    def _split(self, name: str, value: Any) -> tuple[Any, ...]:
        if name == "ndarray" and self._pieces is not None and (parts := view_array(value)):
            self._has_views = True
            dtype, shape, cells, form = parts
            return dtype, shape, Pieces([cells]), form
        return COMPOUNDS[name].split(value)

    def _object(self, tag: bytes, value: Any, parts: Parts, depth: int) -> _Task:
        self._out += tag
        yield from self._each((parts.head,), depth)
        if self._refer(value):  # The head has led back to the object, which is therefore complete.
            return
        self._number(object() if isinstance(value, tuple) else value)  # The decoder refuses references to tuples.
        self._out += b"N" + _COUNT.pack(len(parts.attributes))
        outer = self._attribute
        for pair in parts.attributes.items():
            self._attribute = value, pair[0]
            yield from self._each(pair, 0)
        self._attribute = outer
        self._out += _COUNT.pack(len(parts.items))
        yield from self._each(_ordered(parts.items) if isinstance(value, set) else parts.items, depth)
        yield from self._each((parts.state,), 0)


def _pack(items: list[Any]) -> bytes:
    """Encode a list of only floats or only 64-bit integers at once. Return b"" for any other list."""
    kinds = set(map(type, items))
    if kinds == {float}:
        return b"D" + struct.pack(f"<I{len(items)}d", len(items), *items)
    if kinds == {int} and -(1 << 63) <= min(items) and max(items) < 1 << 63:
        return b"Q" + struct.pack(f"<I{len(items)}q", len(items), *items)
    return b""


def _ordered(members: Collection[Any]) -> Collection[Any]:
    """Sort the members of a set if their order differs between processes, so that verdicts are reused."""
    kinds = set(map(type, members))
    if kinds <= {int, float} or all(map(_layout.has_fixed_hash, members)):
        return members
    return sorted(members) if kinds == {str} else sorted(members, key=_sort_key)


def _sort_key(value: Any, levels: int = 4) -> str:
    """Return a text that does not depend on addresses or on the seed of hashes. Different values may share one."""
    if type(value) is int:
        return hex(value)
    if type(value) in SCALARS or ((name := compound_name(value)) and not COMPOUNDS[name].mutable):
        return repr(encode(value))
    if isinstance(value, tuple | frozenset) and levels:
        keys = [_sort_key(item, levels - 1) for item in value]
        return ",".join(keys if isinstance(value, tuple) else sorted(keys))
    if isinstance(value, type):
        return value.__qualname__
    return ",".join(_sort_key(part) for part in _layout.attributes_of(value).values() if type(part) in SCALARS)


def _split_collection(value: Any) -> Parts | None:
    """Return the parts of a library's container that can hold any object, or None for another value."""
    kind = type(value)
    if kind is defaultdict and value.default_factory in _FACTORIES:
        parts = Parts(("defaultdict", _FACTORIES.index(value.default_factory)))
        parts.items = _layout.take_apart(value).items
    elif _COLLECTIONS.get(kind.__name__) is kind and not _layout.dict_of(value):
        parts = _layout.take_apart(value)
        parts.head = kind.__name__, parts.head
    elif kind is getattr(sys.modules.get("numpy"), "ndarray", None) and not hasattr(value.dtype, "na_object"):
        parts = Parts((value.dtype.kind, value.shape))
        parts.items = value.ravel().tolist()
    else:
        return None
    return parts


def decode(data: bytes, reader: Reader | None = None) -> Any:
    """Return the value that data encodes, or raise DecodeError. Without a reader, the value is a tree of data."""
    decoder = Decoder(data, reader or Reader())
    try:
        return decoder.decode()
    except _MALFORMED as error:
        raise DecodeError(f"the value is malformed near byte {decoder.at} ({type(error).__name__})") from error


class Decoder:
    """Decodes one value. Unlike decode, it passes on the exceptions of the reader."""

    def __init__(self, data: bytes, reader: Reader) -> None:
        self.at = 0
        self.numbered: list[Any] = []
        self._data = data
        self._reader = reader
        self._in_compound = 0
        self._has_references = False
        self._work = FREE_WORK + WORK_PER_BYTE * len(data)

    def decode(self) -> Any:
        value = _run(self._value(0), DecodeError)
        if self.at != len(self._data):
            raise DecodeError(f"the value ends at byte {self.at} of {len(self._data)}")
        return value

    def _value(self, depth: int) -> Any:
        """Return the next value, or a task that reads it."""
        data, at = self._data, self.at + 1
        tag = data[at - 1 : at]
        if tag == b"i" or tag == b"f":
            self.at = at + 8
            return (_INT if tag == b"i" else _FLOAT).unpack_from(data, at)[0]
        self.at = at
        if tag == b"u":
            return self._block(1).decode("utf-8", "surrogatepass")
        if tag in _CONSTANTS:
            return _CONSTANTS[tag]
        if tag == b"b":
            return self._block(1)
        if tag == b"B":
            return self._reader.stored(self._count(0)).read()
        if tag == b"I":
            if len(block := self._block(1)) > MAX_INT_BYTES:
                raise DecodeError(f"an integer has more than {MAX_INT_BYTES} bytes")
            return int.from_bytes(block, "little", signed=True)
        if depth >= MAX_DEPTH:
            raise DecodeError(f"the value is nested more than {MAX_DEPTH} levels deep")
        return self._nested(tag, depth + 1)

    def _nested(self, tag: bytes, depth: int) -> Any:
        if tag == b"t":
            return self._each(self._count(1), depth, tuple)
        if tag in _MUTABLE:
            fill = functools.partial(self._fill, self._number(_MUTABLE[tag]()))
            return self._each(self._count(1) * (2 if tag == b"d" else 1), depth, fill)
        if tag == b"z":
            return self._each(self._count(1), depth, self._frozenset)
        if tag == b"Q" or tag == b"D":
            block = self._block(8)
            return self._number(list(struct.unpack(f"<{len(block) // 8}{'q' if tag == b'Q' else 'd'}", block)))
        if tag == b"c" and self._tag() == b"t":
            self._in_compound += 1
            if self._data.startswith(_ARRAY_HEAD, self.at):
                return self._array(depth)
            return self._each(self._count(1), depth, self._compound)
        # A compound copies its parts, so references in it could multiply the memory of one large value.
        if self._in_compound or tag not in (b"r", b"R", b"x", b"k", b"o"):
            raise DecodeError(f"byte {self.at - 1} is not a tag")
        if tag == b"r" or tag == b"R":
            return self._reference(tag)
        if tag == b"x":
            return self._each(1, depth, lambda items: self._reader.resolve(items[0]))
        return self._object(self._collection if tag == b"k" else self._reader.create, depth)

    def _each(self, count: int, depth: int, finish: Callable[[list[Any]], Any] = tuple) -> _Task:
        items = []
        for _ in range(count):
            item = self._value(depth)
            items.append((yield item) if type(item) is GeneratorType else item)
        return finish(items)

    def _array(self, depth: int) -> _Task:
        """Read a compound whose bytes are passed without a copy, because the array makes its own."""
        self.at += len(_ARRAY_HEAD)
        dtype, shape = yield from self._each(2, depth)
        cells = self._cells()
        (form,) = yield from self._each(1, depth)
        return self._compound(["ndarray", dtype, shape, cells, form])

    def _cells(self) -> memoryview | Stored:
        tag = self._tag()
        if tag == b"B":
            return self._reader.stored(self._count(0))
        if tag != b"b":
            raise DecodeError("a ndarray has a part of the wrong type")
        size = self._count(1)
        self.at += size
        return memoryview(self._data)[self.at - size : self.at]

    def _frozenset(self, items: list[Any]) -> frozenset[Any]:
        self._fill(set(), items)  # This checks the cost of the hashes. A copy of the set would not have pickle's order.
        return frozenset(items)

    def _number(self, value: Any) -> Any:
        if not self._in_compound:
            self.numbered.append(value)
        return value

    def _reference(self, tag: bytes) -> Any:
        if type(self._reader) is Reader:
            raise DecodeError("a reference is not allowed here")
        self._has_references = True
        value = {b"r": self.numbered, b"R": self._reader.known}[tag][self._count(0)]
        if issubclass(type(value), tuple):  # A chain of them would evade MAX_DEPTH, and its hash overflow the stack.
            raise DecodeError("a reference leads to a tuple")
        return value

    def _compound(self, items: list[Any]) -> Any:
        self._in_compound -= 1
        name, *parts = items
        compound = COMPOUNDS[name]
        for part, allowed in zip(parts, compound.types, strict=True):
            if allowed is not object and type(part) not in (allowed if type(allowed) is tuple else (allowed,)):
                raise DecodeError(f"a {name} has a part of the wrong type")
        cls = getattr(self._reader.library(compound.module), name)
        try:
            value = self._reader.adapt(compound.build(cls, *parts))
        except Exception as error:  # Libraries have their own exception classes, whose text may quote the input.
            if isinstance(error, MemoryError):
                raise
            raise DecodeError(f"a {name} cannot be built: {str(error)[:200]!a}") from None
        return self._number(value) if compound.mutable else value

    def _collection(self, head: Any) -> Any:
        if type(head) is not tuple or type(head[0]) is not str:
            raise DecodeError("a collection has no type")
        name, content = head
        if name == "defaultdict":
            return defaultdict(_FACTORIES[content])
        if name in ("O", "T"):
            self._charge(count_cells(content))
            return self._reader.library("numpy").empty(content, name)
        return _layout.create(_COLLECTIONS[name], content)

    def _object(self, create: Hook, depth: int) -> _Task:
        (head,) = yield from self._each(1, depth)
        if (tag := self._tag()) != b"N":
            return self._reference(tag)
        made = self._number(create(head))
        # Each attribute is set at once, because a later one may contain the object as a key, and so need its hash.
        for _ in range(self._count(2)):
            name, value = yield from self._each(2, 0)
            self._reader.set_attribute(made, name, value)
        if count := self._count(1):
            yield from self._each(count, depth, functools.partial(self._fill, made))
        (state,) = yield from self._each(1, 0)
        if state is not None:
            self._reader.set_state(made, state)
        return made

    def _fill(self, target: Any, items: list[Any]) -> Any:
        """Add the items to an empty container, without calling the methods of a subclass."""
        kind: Any = type(target)
        base = kind if kind in _TAGS else _layout.base_of(kind)
        if base is list or base is deque:
            base.extend(target, items)
            return target
        if base is None:
            return self._fill_array(target, items)
        keys = items if base is set else items[::2]
        self._check_keys(keys)
        if base is OrderedDict:
            for key, item in zip(keys, items[1::2], strict=True):
                base.__setitem__(target, key, item)
        else:
            base.update(target, keys if base is set else zip(keys, items[1::2], strict=True))
        if base.__len__(target) != len(keys):
            raise DecodeError("a set or a dict has a key twice")
        return target

    def _fill_array(self, array: Any, items: list[Any]) -> Any:
        if len(items) != array.size or (array.dtype.kind == "T" and set(map(type, items)) != {str}):
            raise DecodeError("an array has the wrong items")
        flat = array.reshape(-1)
        for at, item in enumerate(items):
            flat[at] = item
        return array

    def _check_keys(self, keys: list[Any]) -> None:
        """Refuse keys that would make the construction of a set or a dict slow."""
        # The hash of a tuple or a dataclass visits a shared part once for each path to it.
        pending = [key for key in keys if type(key) not in SCALARS] if self._has_references else []
        while pending:
            key = pending.pop()
            kind: Any = type(key)
            if issubclass(kind, tuple | frozenset):
                parts = list(_layout.base_of(kind).__iter__(key) if _layout.base_of(kind) else key)
            else:
                parts = [getattr(key, name) for name in _compared_fields(kind)]
            self._charge(len(parts) + (int.bit_length(key) >> 11 if issubclass(kind, int) else 0))
            pending += parts
        if len(keys) <= MAX_COLLISIONS:
            return
        if sum(n * n for n in Counter(map(hash, keys)).values()) > MAX_COLLISIONS * len(keys):
            raise DecodeError("too many keys of a set or a dict have the same hash")

    def _charge(self, work: int) -> None:
        self._work -= work
        if self._work < 0:
            raise DecodeError("the value takes too much work for its size; its keys may share too many parts")

    def _tag(self) -> bytes:
        self.at += 1
        return self._data[self.at - 1 : self.at]

    def _count(self, unit: int) -> int:
        """Read the number of the elements that follow, each of which has at least unit bytes."""
        count: int = _COUNT.unpack_from(self._data, self.at)[0]
        self.at += 4
        if count * unit > len(self._data) - self.at:
            raise DecodeError(f"the count {count} at byte {self.at - 4} exceeds the rest of the input")
        return count

    def _block(self, unit: int) -> bytes:
        size = self._count(unit) * unit
        self.at += size
        return self._data[self.at - size : self.at]


@functools.lru_cache(maxsize=256)
def _compared_fields(cls: Any) -> list[str]:
    """Return the fields that the generated __hash__ and __eq__ of a dataclass read."""
    code = getattr(cls.__hash__, "__code__", None)
    if code is None or code.co_filename != "<string>" or not dataclasses.is_dataclass(cls):
        return []
    return [field.name for field in dataclasses.fields(cls) if field.compare or field.hash]
