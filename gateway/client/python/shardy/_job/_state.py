"""Runs in the job, and saves, compares and restores the state of single objects for _snapshot."""

import io
import operator
import random
import sys
import types
import warnings
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

from .._values import _layout
from .._values._codec import encode

BYTES_PER_ITEM = 32  # Comparing this many bytes takes about as long as comparing one reference.


class State:
    """The state of one object, as a tuple of references. label names the global that leads to it, if any."""

    __slots__ = ("target", "saved", "label")
    note = "global"

    def __init__(self, target: Any) -> None:
        self.target = target
        self.saved = self.read()
        self.label = ""

    def read(self) -> Any:
        raise NotImplementedError

    def references(self) -> Any:
        return self.saved

    def cost(self) -> int:
        return len(self.saved)

    def changed(self) -> bool:
        now = self.read()
        return len(now) != len(self.saved) or not all(map(operator.is_, now, self.saved))

    def restore(self) -> bool:
        """Undo the changes, and report whether that was possible."""
        return False


class Items(State):
    __slots__ = ()

    def _base(self) -> Any:
        return list if isinstance(self.target, list) else set if isinstance(self.target, set) else deque

    def read(self) -> Any:
        return tuple(self.target if type(self.target) is list else self._base().__iter__(self.target))

    def restore(self) -> bool:
        base = self._base()
        base.clear(self.target)
        if base is set:  # The order of a set depends on its history, which only building it again repeats.
            return not self.saved
        base.extend(self.target, self.saved)
        return True


class Pairs(State):
    __slots__ = ()

    def _base(self) -> Any:
        kind: Any = type(self.target)
        return _layout.base_of(kind) or dict

    def read(self) -> Any:
        base: Any = dict if type(self.target) is dict else self._base()
        return *base.keys(self.target), *base.values(self.target)

    def pairs(self) -> Iterator[tuple[Any, Any]]:
        return zip(self.saved, self.saved[len(self.saved) // 2 :], strict=False)

    def restore(self) -> bool:
        base = self._base()
        base.clear(self.target)
        if base is dict:
            dict.update(self.target, self.pairs())
            return True
        for key, value in self.pairs():
            base.__setitem__(self.target, key, value)
        return True


class Variables(Pairs):
    """The globals of a function, or a class. The interpreter's own additions, such as submodules, are not changes."""

    __slots__ = ()

    def _variables(self) -> Any:
        return self.target if type(self.target) is dict else vars(self.target)

    def read(self) -> Any:
        variables = self._variables()
        return *variables, *variables.values()

    def _differences(self) -> list[str]:
        before = dict(self.pairs())
        now = self._variables()
        added = [k for k, v in now.items() if k not in before and k[:2] != "__" and not issubclass(type(v), types.ModuleType)]
        return added + [name for name, value in before.items() if name not in now or now[name] is not value]

    def changed(self) -> bool:
        if not State.changed(self):
            return False
        if names := self._differences():
            self.label = names[0] if type(self.target) is dict else f"{self.target.__name__}.{names[0]}"
            return True
        self.saved = self.read()
        return False

    def restore(self) -> bool:
        before = dict(self.pairs())
        is_class = type(self.target) is not dict
        assign: Any = type.__setattr__ if is_class else operator.setitem
        remove: Any = type.__delattr__ if is_class else operator.delitem
        for name in self._differences():
            if name in before:
                assign(self.target, name, before[name])
            else:
                remove(self.target, name)
        return True


class Instance(State):
    """The class, the dictionary and the slots of an instance. The content of the dictionary has its own state."""

    __slots__ = ()

    def read(self) -> Any:
        kind = type(self.target)
        slots = _layout.slot_values(self.target)
        return kind, _layout.dict_of(self.target) if kind.__dictoffset__ else None, *slots, *slots.values()

    def restore(self) -> bool:
        kind, attributes, *slots = self.saved
        if type(self.target) is not kind or self.read()[1] is not attributes:
            return False
        for name in _layout.slot_values(self.target):
            _layout.slots_of(self.saved[0])[name].__delete__(self.target)
        for name, value in zip(slots, slots[len(slots) // 2 :], strict=False):
            _layout.set_attribute(self.target, name, value)
        return True


class Attribute(State):
    """The target is an object and the name of an attribute, which may be a property or missing."""

    __slots__ = ()

    def read(self) -> Any:
        try:
            return (getattr(*self.target),)
        except (AttributeError, ValueError):  # An empty cell raises ValueError.
            return ()

    def restore(self) -> bool:
        owner, name = self.target
        if self.saved:
            setattr(owner, name, self.saved[0])
        else:
            delattr(owner, name)
        return True


class Value(State):
    """State that a function reads as a comparable value. Without write, it cannot be restored."""

    def __init__(self, read: Callable[[], Any], write: Callable[[Any], object] | None = None) -> None:
        super().__init__(read)
        self._write = write

    def read(self) -> Any:
        return self.target()

    def references(self) -> Any:
        return ()

    def cost(self) -> int:
        return len(self.saved) // BYTES_PER_ITEM if type(self.saved) is bytes else 0

    def changed(self) -> bool:
        return bool(self.read() != self.saved)

    def restore(self) -> bool:
        if self._write:
            self._write(self.saved)
        return self._write is not None


class RandomNumbers(Value):
    note = "generator"

    def changed(self) -> bool:
        # The states of NumPy's generators contain arrays, which == does not reduce to one answer.
        return encode(self.read()) != encode(self.saved) if type(self.saved) is dict else super().changed()


class Array(State):
    __slots__ = ()

    def _form(self) -> tuple[Any, ...]:
        return self.target.shape, self.target.strides, self.target.dtype, self.target.flags.writeable

    def _cells(self) -> Any:
        return sys.modules["numpy"].asarray(self.target).ravel("A")

    def read(self) -> Any:
        cells = self._cells()
        # The bytes of an array of objects are their addresses, which stay valid while the list refers to them.
        return self._form(), b"" if cells.dtype.kind == "T" else cells.tobytes(), self._objects(cells)

    @staticmethod
    def _objects(cells: Any) -> Any:
        return cells.tolist() if cells.dtype.hasobject else ()

    def references(self) -> Any:
        return self.saved[2]

    def cost(self) -> int:
        return int(self.target.nbytes) // BYTES_PER_ITEM

    def changed(self) -> bool:
        form, data, objects = self.saved
        cells = self._cells()
        if self._form() != form:
            return True
        if cells.dtype.kind == "T":
            return bool(cells.tolist() != objects)
        return not data.startswith(cells.tobytes() if cells.dtype.hasobject else cells.view("u1"))  # It makes no copy.

    def restore(self) -> bool:
        numpy = sys.modules["numpy"]
        array = numpy.asarray(self.target)
        if self._form() != self.saved[0] or array.dtype.hasobject or not array.flags.writeable:
            return False
        order = "F" if array.flags.fnc else "C"
        array[...] = numpy.frombuffer(self.saved[1], array.dtype).reshape(array.shape, order=order)
        return True


def is_a(value: object, module: str, name: str) -> bool:
    return issubclass(type(value), getattr(sys.modules.get(module), name, ()))


def is_generator(value: object) -> bool:
    return isinstance(value, random.Random) or type(value).__module__.startswith("numpy.random.")


def native_state(value: Any) -> State | None:
    """Return the state of an object that is not a built-in container, and whose content is not in its attributes."""
    if is_a(value, "numpy", "ndarray"):
        return Array(value)
    if isinstance(value, random.SystemRandom) or is_a(value, "numpy.random", "Generator"):
        return None
    if isinstance(value, random.Random):
        return RandomNumbers(value.getstate, value.setstate)
    if is_a(value, "numpy.random", "BitGenerator"):
        return RandomNumbers(lambda: value.state, lambda state: setattr(value, "state", state))
    if is_a(value, "numpy.random", "RandomState"):
        return RandomNumbers(lambda: value.get_state(legacy=False), value.set_state)
    if is_a(value, "numpy.random", "SeedSequence"):
        return RandomNumbers(lambda: value.n_children_spawned)
    if isinstance(value, bytearray):
        return Value(lambda: bytes(value), lambda data: value.__setitem__(slice(None), data))
    return Value(lambda: fingerprint(value))


def fingerprint(value: Any) -> object:
    """Return a value that changes with a native object. It is None for one that does not show its state."""
    try:
        if is_a(value, "sqlite3", "Connection"):
            return value.total_changes, tuple(value.execute("pragma schema_version").fetchone())
        if is_a(value, "sqlite3", "Cursor"):  # Each query replaces its rows.
            return None
        if isinstance(value, io.IOBase) and not hasattr(value, "getvalue"):
            return value.tell()
        for method in ("tobytes", "digest"):
            if hasattr(type(value), method):
                return getattr(value, method)()
        import pickle  # The import takes longer than a small batch. The bytes are only compared.

        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return pickle.dumps(value)
    except MemoryError:
        raise
    except Exception:  # An iterator that hides its position may have advanced.
        return object() if isinstance(value, Iterator) and not isinstance(value, io.IOBase) else None
