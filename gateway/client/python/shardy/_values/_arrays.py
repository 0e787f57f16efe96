"""Takes NumPy's values apart for _compounds, and builds them from hostile parts. NumPy is already imported."""

import math
import re
import sys
import weakref
from collections.abc import Callable
from typing import Any

from ._stored import Stored

MAX_EMPTY_CELLS = 1 << 24  # An empty array has no bytes that would bound its other dimensions.
MAX_SEED_BITS = 1 << 12  # Mixing a seed takes quadratic time in its size, and in that of its pool.
MAX_POOL_WORDS = 64
MIN_VIEW_BYTES = 1 << 20

_MAPPED = " mapped"  # It ends the form of an array for MappedArrays.

# Objects are addresses, and the format of a long double differs between machines.
_PLAIN_DTYPE = r"[<>|](b1|[iu][1248]|f[248]|c8|c16|[SUV][1-9]\d{0,7}|[mM]8(\[([1-9]\d{0,8})?[a-zA-Z]{1,2}\])?)"


def split_dtype(dtype: Any) -> Any:
    """Return the name of a simple dtype, or a tuple for a subarray or a record."""
    if dtype.subdtype:
        return split_dtype(dtype.base), dtype.shape
    if dtype.names:
        fields = [dtype.fields[name] for name in dtype.names]
        return dtype.names, [split_dtype(f[0]) for f in fields], [f[1] for f in fields], dtype.itemsize
    if dtype.str not in ("|O", "<U0", "|S0") and not re.fullmatch(_PLAIN_DTYPE, dtype.str):
        raise ValueError(f"the dtype {dtype} is not portable; convert it with astype() or tolist()")
    return dtype.str


def build_dtype(parts: Any, nested: bool = False) -> Any:
    numpy = sys.modules["numpy"]
    if type(parts) is str and (re.fullmatch(_PLAIN_DTYPE, parts) or (parts in ("|O", "<U0", "|S0") and not nested)):
        return numpy.dtype(parts)
    layout = tuple(map(type, parts)) if type(parts) is tuple else ()
    if layout[1:] == (tuple,) and all(type(n) is int and n > 0 for n in parts[1]):
        return numpy.dtype((build_dtype(parts[0], nested=True), parts[1]))
    if layout != (tuple, list, list, int) or not parts[0]:
        raise ValueError("the dtype is invalid")
    names, fields, offsets, size = parts
    formats = [build_dtype(field, nested=True) for field in fields]
    if sum(f.itemsize for f in formats) > size or any(type(at) is not int or not 0 <= at < 1 << 30 for at in offsets):
        raise ValueError("the fields of the dtype overlap")
    if size >= 1 << 30:
        raise ValueError("the dtype is too large")
    return numpy.dtype({"names": names, "formats": formats, "offsets": offsets, "itemsize": size})


def count_cells(shape: Any) -> int:
    if type(shape) is not tuple or len(shape) > 64 or any(type(n) is not int or not 0 <= n < 1 << 32 for n in shape):
        raise ValueError("the shape is invalid")
    if 0 in shape and math.prod(filter(None, shape)) > MAX_EMPTY_CELLS:
        raise ValueError("the shape is too large for an empty array")
    return int(math.prod(shape))


def split_array(array: Any) -> tuple[Any, ...]:
    """The order in memory is kept, because it decides the order in which a sum is rounded."""
    numpy = sys.modules["numpy"]
    if array.dtype.hasobject:
        raise ValueError(f"the dtype {array.dtype} has objects; convert it with tolist()")
    count_cells(array.shape)
    form = "scalar" if isinstance(array, numpy.generic) else "F" if array.flags.fnc else "C"
    suffix = _MAPPED if form != "scalar" and _writes_through(array) else ""
    if array.dtype.names:  # In a view of some fields, the bytes between them are the other fields.
        fields = array
        array = numpy.zeros(fields.shape, fields.dtype, "F" if form == "F" else "C")
        for name in fields.dtype.names:
            array[name] = fields[name]
        form = "record" if isinstance(fields, numpy.record) else form
    return split_dtype(array.dtype), array.shape, array.tobytes("F" if form == "F" else "C"), form + suffix


def view_array(array: Any) -> tuple[Any, ...] | None:
    """Return the parts of a large array of numbers like split_array, but with a view of its bytes. Return None for other arrays."""
    if type(array) is not sys.modules["numpy"].ndarray or array.nbytes < MIN_VIEW_BYTES or array.dtype.kind not in "biufc":
        return None
    if not array.flags.forc or _writes_through(array):
        return None
    order = "F" if array.flags.fnc else "C"
    return split_dtype(array.dtype), array.shape, memoryview(array.ravel(order).view("u1")), order


def is_only_view(view: memoryview) -> bool:
    """Report whether nothing else refers to the memory of a view from view_array, so that nothing can change it."""
    numpy = sys.modules["numpy"]
    cells: Any = view.obj
    if type(cells.base) is not numpy.ndarray or not cells.base.flags.owndata or weakref.getweakrefcount(cells.base):
        return False
    # Every array with this memory refers to its owner. The counts include the interpreter's own, which depend on its version.
    unshared = numpy.empty(1).view("u1")
    return sys.getrefcount(cells.base) == sys.getrefcount(unshared.base)


def _writes_through(array: Any) -> bool:
    """Report whether a write to the array would reach a file or shared memory."""
    numpy = sys.modules["numpy"]
    owner = array
    while owner is not None and type(owner).__module__ != "mmap":
        if isinstance(owner, numpy.memmap) and owner.mode == "c":
            return False
        owner = owner.obj if isinstance(owner, memoryview) else getattr(owner, "base", None)
    return owner is not None and bool(array.flags.writeable)


class MappedArrays:
    """A job's copies of the client's writable memory maps. They are compared after a call, which cannot catch that."""

    def __init__(self) -> None:
        self.in_job = False  # A worker's result must not make the client keep anything.
        self.copies: list[tuple[Any, bytes]] = []  # a view of each array's bytes, and their original values

    def check(self, keep: int, note: Callable[[str, str], None]) -> None:
        """Undo and refuse all writes. The first copies, up to keep, belong to the setup, and serve the next call too."""
        changed = [(view, data) for view, data in self.copies if not data.startswith(view)]
        del self.copies[keep:]
        for view, data in changed:
            view.data[:] = data
        if changed:
            note("mapped", "")  # A program that expects its results in the array may never read the outcome.
            raise RuntimeError(
                "the function wrote to a numpy.memmap or to shared memory, of which a job has only a copy: "
                "return the values and assign them on the client, or pass array.copy() if the writes may be lost"
            )


mapped = MappedArrays()


def build_array(_: Any, dtype: Any, shape: tuple[Any, ...], data: memoryview | Stored, form: str) -> Any:
    numpy = sys.modules["numpy"]
    count_cells(shape)
    if isinstance(data, Stored):
        if form in ("C", "F"):
            array = numpy.empty(shape, build_dtype(dtype, nested=True), form)
            data.read_into(memoryview(array.ravel(form).view("u1")))
            return array
        data = memoryview(data.read())
    flat = numpy.frombuffer(data, build_dtype(dtype, nested=True))
    _check_text(flat)
    order = "F" if form.startswith("F") else "C"
    if form.endswith(_MAPPED) and mapped.in_job:
        memory = numpy.frombuffer(data, "u1").copy()
        mapped.copies.append((memory, bytes(data)))
        return memory.view(flat.dtype).reshape(shape, order=order)
    array = flat.reshape(shape, order=order).copy("K")
    if form == "record":
        return array.view(numpy.recarray)[()]
    if form == "scalar":
        return array[()]
    return array


def _check_text(array: Any) -> None:
    for name in array.dtype.names or ():
        _check_text(array[name])
    if array.dtype.kind == "U" and array.size and array.ravel().view(array.dtype.str[0] + "u4").max() > sys.maxunicode:
        raise ValueError("the array has an invalid character")


def only_arrays(*parts: Any) -> tuple[Any, ...]:
    """Refuse other parts, because NumPy would expand a range of any length."""
    numpy = sys.modules["numpy"]
    if not all(part is None or isinstance(part, numpy.ndarray | numpy.generic) for part in parts):
        raise ValueError("a part is not an array")
    return parts


def build_masked(cls: Any, data: Any, mask: Any, fill: Any, hard: bool) -> Any:
    only_arrays(data, mask, fill)
    if data.itemsize > max(data.nbytes, 1024) or (fill is not None and fill.size != 1):
        raise ValueError("the fill value is too large")
    if mask.shape != data.shape and mask.shape != ():
        raise ValueError("the mask has another shape than the data")
    array = cls(data, mask=mask, hard_mask=hard)
    array._fill_value = fill  # The constructor would truncate the default, 999999, to a small dtype.
    return array


def split_seeds(seeds: Any) -> tuple[Any, ...]:
    entropy = list(map(int, seeds.entropy)) if hasattr(seeds.entropy, "__len__") else int(seeds.entropy)
    return entropy, list(map(int, seeds.spawn_key)), seeds.pool_size, seeds.n_children_spawned


def build_seeds(cls: Any, entropy: Any, key: list[Any], pool_size: int, children: int) -> Any:
    numbers = key + (entropy if type(entropy) is list else [entropy])
    if pool_size > MAX_POOL_WORDS or any(type(n) is not int or n.bit_length() > MAX_SEED_BITS for n in numbers):
        raise ValueError("the seed or its pool is too large")
    return cls(entropy, spawn_key=tuple(key), pool_size=pool_size, n_children_spawned=children)


def build_bits(cls: Any, seeds: Any, state: dict[str, Any]) -> Any:
    if seeds is not None and type(seeds) is not sys.modules["numpy.random"].SeedSequence:
        raise ValueError("the seed is not a SeedSequence")
    # NumPy uses these positions as indexes without checking them.
    for position, limit in ((state["state"].get("pos", 0), 624), (state.get("buffer_pos", 0), 4)):
        if type(position) is not int or not 0 <= position <= limit:
            raise ValueError("the position is outside of the state")
    only_arrays(*(part for part in state["state"].values() if type(part) is not int))
    bits = cls(seeds or 0)
    bits.state = state
    return bits


def split_legacy(generator: Any) -> tuple[Any, ...]:
    state = generator.get_state(legacy=False)
    return generator._bit_generator, state["has_gauss"], state["gauss"]


def build_legacy(cls: Any, bits: Any, has_gauss: int, gauss: float) -> Any:
    if not isinstance(bits, sys.modules["numpy.random"].BitGenerator):
        raise ValueError("the part is not a bit generator")
    generator = cls(bits)
    generator.set_state({**bits.state, "has_gauss": has_gauss, "gauss": gauss})
    return generator
