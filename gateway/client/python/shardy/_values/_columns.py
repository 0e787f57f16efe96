"""Takes the arrays and dtypes of pandas apart for _frames, and builds them from hostile parts.

The native code of pandas trusts lengths and codes, and its constructors expand a range of any length. Every part is
therefore checked here before pandas sees it.
"""

import re
import sys
from typing import Any

from . import _arrays, _times

MAX_SHARED_TEXT = 32  # characters; a column in Arrow's format has a copy of a text for each cell

_MASKED_DTYPE = r"boolean|U?Int(8|16|32|64)|Float(32|64)"


def split_dtype(dtype: Any) -> tuple[Any, ...]:
    pandas = sys.modules["pandas"]
    kind = type(dtype)
    if kind is pandas.CategoricalDtype:
        return "category", dtype.categories, dtype.ordered
    if kind is pandas.DatetimeTZDtype:
        return "zoned", dtype.unit, _times.split_zone(dtype.tz)
    if kind is pandas.PeriodDtype:
        return "period", dtype.freq
    if kind is pandas.IntervalDtype:
        return "interval", dtype.subtype, dtype.closed
    if kind is pandas.StringDtype and dtype.na_value is not pandas.NA and infers_text():
        return ("str",)
    if dtype == pandas.StringDtype() or re.fullmatch(_MASKED_DTYPE, dtype.name):
        return (dtype.name,)
    raise ValueError(f"the dtype {dtype!r} is not portable; convert it with astype()")


def build_dtype(parts: Any) -> Any:
    pandas = sys.modules["pandas"]
    match parts:
        case ("category", pandas.Index() | None as labels, bool() | None as ordered):
            return pandas.CategoricalDtype(labels, ordered)
        case ("zoned", str(unit), zone) if unit in _times.UNITS:
            return pandas.DatetimeTZDtype(unit, _times.build_zone(zone))
        case ("period", frequency):
            return pandas.PeriodDtype(_times.only_offset(frequency))
        case ("interval", subtype, str() | None as closed) if subtype is None or hasattr(subtype, "kind"):
            return pandas.IntervalDtype(subtype, closed)
        case ("str",):
            return pandas.api.types.pandas_dtype("str" if infers_text() else object)
        case (str(name),) if name == "string" or re.fullmatch(_MASKED_DTYPE, name):
            return pandas.api.types.pandas_dtype(name)
    raise ValueError("the dtype is invalid")


def infers_text() -> bool:
    """Report whether this pandas gives text the dtype str, as version 3 does. That of a job uses object."""
    return bool(getattr(getattr(sys.modules["pandas"].options, "future", None), "infer_string", False))


def split_values(values: Any) -> tuple[Any, ...]:
    """Take a NumPy array of any shape apart, or an extension array of one dimension."""
    numpy = sys.modules["numpy"]
    pandas = sys.modules["pandas"]
    if isinstance(values, numpy.ndarray):
        return ("objects", values.shape, *_split_cells(values)) if values.dtype.kind == "O" else ("plain", values)
    if type(values).__name__ == "NumpyExtensionArray":
        return "wrapped", split_values(numpy.asarray(values))
    if isinstance(values, pandas.arrays.DatetimeArray | pandas.arrays.TimedeltaArray):
        return "times", values._ndarray, _times.split_zone(getattr(values, "tz", None)), values.freq
    dtype = split_dtype(values.dtype)
    if dtype[0] == "category":
        return "codes", dtype, values.codes
    if dtype[0] == "period":
        return "periods", dtype, values.asi8
    if dtype[0] == "interval":
        return "intervals", split_values(values.left._values), split_values(values.right._values), values.closed
    if dtype[0] in ("str", "string"):
        return "texts", dtype, *_split_cells(values.to_numpy(object))
    return "masked", dtype, values._data, values._mask


def build_values(parts: Any) -> Any:
    pandas = sys.modules["pandas"]
    match parts:
        case ("plain", array):
            return only_array(array, "biufcmMSU", dimensions=(1, 2))
        case ("objects", shape, list(table), codes):
            _arrays.count_cells(shape)
            return _build_cells(table, codes).reshape(shape)
        case ("wrapped", inner):
            return pandas.arrays.NumpyExtensionArray(build_values(inner))
        case ("times", array, zone, frequency):
            return _build_times(only_array(array, "mM"), zone, frequency)
        case ("codes", ("category", *_) as dtype, codes):
            return pandas.Categorical.from_codes(only_array(codes, "i"), dtype=build_dtype(dtype))
        case ("periods", ("period", _) as dtype, ordinals):
            return pandas.arrays.PeriodArray(only_array(ordinals, "i"), dtype=build_dtype(dtype))
        case ("intervals", left, right, str(closed)):
            return pandas.arrays.IntervalArray.from_arrays(build_column(left), build_column(right), closed)
        case ("texts", ("str" | "string",) as dtype, list(table), codes) if _are_texts(table):
            cells = _build_cells(table, codes)
            return cells if dtype[0] == "str" and not infers_text() else pandas.array(cells, build_dtype(dtype))
        case ("masked", (str(name),), data, mask) if re.fullmatch(_MASKED_DTYPE, name):
            return build_dtype((name,)).construct_array_type()(only_array(data, "biuf"), only_array(mask, "b"))
    raise ValueError("the values are invalid")


def build_column(parts: Any) -> Any:
    values = build_values(parts)
    if values.ndim != 1:
        raise ValueError("the values do not have one dimension")
    return with_inferred_text(values)


def with_inferred_text(column: Any) -> Any:
    """Give a job's column of text the dtype that this pandas would have given it."""
    if isinstance(column, sys.modules["numpy"].ndarray) and column.dtype.kind == "O" and infers_text():
        if str in map(type, column) and _are_texts(column):
            return sys.modules["pandas"].array(column, "str")
    return column


def only_array(part: Any, kinds: str, dimensions: tuple[int, ...] = (1,)) -> Any:
    numpy = sys.modules["numpy"]
    if type(part) is numpy.memmap:
        part = numpy.asarray(part)
    if type(part) is not numpy.ndarray or part.ndim not in dimensions or part.dtype.kind not in kinds:
        raise ValueError("a part is not an array of the right kind")
    if part.dtype.kind in "mM" and numpy.datetime_data(part.dtype) not in [(unit, 1) for unit in _times.UNITS]:
        raise ValueError("the unit of the times is invalid")
    return part


def _build_times(array: Any, zone: Any, frequency: Any) -> Any:
    times = sys.modules["pandas"].Index(array).array
    if zone is not None:
        times = times.tz_localize("UTC").tz_convert(_times.build_zone(zone))
    # The public setter would apply the offset to every value, and the offset decides how long that takes.
    times._freq = None if frequency is None else _times.only_offset(frequency)
    return times


def _are_texts(cells: Any, longest: int = sys.maxsize) -> bool:
    """Report whether each cell is a text or missing."""
    missing = sys.modules["pandas"].NA
    return all(
        len(cell) <= longest if type(cell) is str else cell is None or cell is missing or _is_nan(cell)
        for cell in cells
    )


def _is_nan(cell: object) -> bool:
    return type(cell) is float and cell != cell


def _split_cells(array: Any) -> tuple[list[Any], Any]:
    """Return the cells and None, or else the distinct texts and the position of each cell among them."""
    cells = array.ravel().tolist()
    if not set(map(type, cells)) <= {str, float, type(None), type(sys.modules["pandas"].NA)}:
        return cells, None
    table = list(dict.fromkeys(cells))
    if 2 * len(table) >= len(cells) or not _are_texts(table, MAX_SHARED_TEXT):
        return cells, None
    positions = {cell: at for at, cell in enumerate(table)}
    return table, sys.modules["numpy"].fromiter(map(positions.__getitem__, cells), "i4", len(cells))


def _build_cells(table: list[Any], codes: Any) -> Any:
    cells = sys.modules["numpy"].fromiter(table, object, len(table))
    if codes is None:
        return cells
    if not _are_texts(table, MAX_SHARED_TEXT) or only_array(codes, "i").itemsize != 4:
        raise ValueError("only short texts can be shared")
    return cells[codes]
