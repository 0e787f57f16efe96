"""Takes data frames, series and indexes apart for _compounds, and builds them from hostile parts.

pandas is already imported, and may have another version on the other side.
"""

import sys
from collections.abc import Iterator
from typing import Any

from . import _columns, _times

# pandas expands a RangeIndex even to compare it, so its encoding has padding in proportion to its length.
LABELS_PER_BYTE = 4


def split_index(index: Any) -> tuple[Any, ...]:
    return _columns.split_values(index._values), index.name


def build_index(cls: Any, parts: tuple[Any, ...], name: Any) -> Any:
    values = _columns.build_column(parts)
    return cls(values, dtype=values.dtype, name=name, copy=False, tupleize_cols=False)


def split_range_index(index: Any) -> tuple[Any, ...]:
    if len(index) >= 1 << 31:
        raise ValueError("a job's arrays have fewer than 2**31 elements")
    return range(index.start, index.stop, index.step), index.name, bytes(len(index) // LABELS_PER_BYTE)


def build_range_index(cls: Any, labels: range, name: Any, padding: bytes) -> Any:
    if len(padding) != len(labels) // LABELS_PER_BYTE:
        raise ValueError("the padding does not match the range")
    return cls(labels, name=name)


def split_multi_index(index: Any) -> tuple[Any, ...]:
    return list(index.levels), list(index.codes), list(index.names), index.sortorder


def build_multi_index(cls: Any, levels: list[Any], codes: list[Any], names: list[Any], order: int | None) -> Any:
    """The constructor's own check would change the codes of missing labels."""
    for level, positions in zip(levels, codes, strict=True):
        _columns.only_array(positions, "i")
        if len(positions) != len(codes[0]) or ((positions < -1) | (positions >= _length(level))).any():
            raise ValueError("the codes do not match the levels")
    return cls(levels=levels, codes=codes, names=names, sortorder=order, verify_integrity=False)


def split_series(series: Any) -> tuple[Any, ...]:
    return _columns.split_values(series._values), series.index, series.name, *_metadata(series)


def build_series(cls: Any, parts: tuple[Any, ...], index: Any, name: Any, *metadata: Any) -> Any:
    values = _columns.build_column(parts)
    if len(values) != _length(index):
        raise ValueError("the values do not match the index")
    return _with_metadata(cls(values, index=index, dtype=values.dtype, name=name, copy=False), *metadata)


def split_frame(frame: Any) -> tuple[Any, ...]:
    """Columns that share an array stay together, because the layout decides the order in which a sum is rounded."""
    numpy = sys.modules["numpy"]
    blocks = []
    for block in frame._mgr.blocks:
        positions = block.mgr_locs.as_array.tolist()
        if isinstance(block.dtype, numpy.dtype):
            blocks.append((positions, _columns.split_values(numpy.asarray(block.values))))
            continue
        columns = [block.values] if block.values.ndim == 1 else block.values
        blocks += [([at], _columns.split_values(column)) for at, column in zip(positions, columns, strict=True)]
    return blocks, frame.index, frame.columns, *_metadata(frame)


def build_frame(cls: Any, parts: list[Any], index: Any, columns: Any, *metadata: Any) -> Any:
    numpy = sys.modules["numpy"]
    rows = _length(index)
    blocks = [block for positions, values in parts for block in _build_blocks(positions, values, rows)]
    filled = sorted(at for _, positions in blocks for at in positions)
    if len(filled) != _length(columns) or filled != list(range(len(filled))):
        raise ValueError("the values do not match the columns")
    placed = [(values, numpy.array(positions, numpy.intp)) for values, positions in blocks]
    internals = sys.modules["pandas.core.internals.api"]
    make_block = internals._make_block if _times.pandas_major() >= 3 else lambda *a: internals.make_block(*a, ndim=2)
    manager_class = sys.modules["pandas.core.internals.managers"].BlockManager
    manager = manager_class(tuple(make_block(*block) for block in placed), [columns, index])
    frame = cls._from_mgr(manager, manager.axes) if hasattr(cls, "_from_mgr") else cls(manager)
    return _with_metadata(frame, *metadata)


def _build_blocks(positions: Any, parts: Any, rows: int) -> Iterator[tuple[Any, list[int]]]:
    """Yield arrays with the positions of their columns. A NumPy array has one row for each column."""
    if type(positions) is not list or any(type(at) is not int for at in positions):
        raise ValueError("the positions of the columns are invalid")
    values = _as_block(_columns.build_values(parts))
    if (values.shape if values.ndim != 1 else (1, len(values))) != (len(positions), rows):
        raise ValueError("the values do not match the index")
    if values.ndim == 2 and values.dtype.kind == "O" and _columns.infers_text():
        for at, column in zip(positions, values, strict=True):
            yield _as_block(_columns.with_inferred_text(column)), [at]
    else:
        yield values, positions


def _as_block(values: Any) -> Any:
    numpy = sys.modules["numpy"]
    return numpy.atleast_2d(values) if isinstance(values.dtype, numpy.dtype) else values


def _length(index: Any) -> int:
    if not isinstance(index, sys.modules["pandas"].Index):
        raise ValueError("an axis is not an index")
    return len(index)


def _metadata(value: Any) -> tuple[dict[Any, Any], bool]:
    return value.attrs, bool(value.flags.allows_duplicate_labels)


def _with_metadata(value: Any, attrs: dict[Any, Any], allows_duplicates: bool) -> Any:
    value.attrs = attrs
    value.flags.allows_duplicate_labels = allows_duplicates
    return value
