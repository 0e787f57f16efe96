"""Values of pandas for the tests."""

import datetime as dt
import importlib
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo


def columns() -> list[Any]:
    """Return arrays and indexes with three values each."""
    np = importlib.import_module("numpy")
    pd = importlib.import_module("pandas")
    zones = None, "UTC", "Europe/Berlin", "dateutil/Europe/Berlin", ZoneInfo("Europe/Berlin"), "-03:30"
    hours = pd.date_range("2024-10-27", periods=3, freq="h", tz="UTC")  # Berlin has one of them twice.
    return [
        *(np.array([1, 0, 2], dtype) for dtype in ("?", "i1", "i4", "i8", "u8", "f4", "f8", "c16", "M8[s]", "m8[ms]")),
        *(pd.array([1, None, 0], dtype) for dtype in ("boolean", "Int8", "UInt64", "Float32", "string")),
        *map(hours.tz_convert, zones),
        *map(pd.Index, (["a", None, "é"], ["x"] * 3, [Decimal("1.0"), pd.NaT, pd.NA], range(9, 0, -3))),
        pd.Index(list(hours), dtype=object),
        pd.bdate_range("2024-12-23", periods=3, freq="C", holidays=["2024-12-25"], weekmask="Mon Wed"),
        pd.timedelta_range("1h", periods=3, freq="90s"),
        pd.PeriodIndex(["2024Q1", None, "1500Q4"], freq="Q-MAR"),
        pd.interval_range(hours[0], periods=3, closed="left"),
        pd.Categorical(["b", None, "a"], ["b", "a", "unused"], ordered=True),
        pd.cut([1, 5, 9], [0, 2, 6]),
        pd.MultiIndex.from_arrays([["a", None, "a"], hours], names=["key", None]),
        pd.MultiIndex.from_product([pd.RangeIndex(3), [1.5]]),
    ]


def examples() -> list[Any]:
    np = importlib.import_module("numpy")
    pd = importlib.import_module("pandas")
    flat = [column for column in columns() if not isinstance(column, pd.MultiIndex)]
    series = [pd.Series(column, dtype=column.dtype, name=(at, "x")) for at, column in enumerate(flat)]
    marked = pd.DataFrame({"cells": [[1], {"a": (2,)}, dt.date.min]}).set_flags(allows_duplicate_labels=False)
    marked.attrs["unit"] = ["m", 2]
    offsets = pd.offsets.BusinessHour(start="08:00"), pd.offsets.Week(-2, weekday=1), pd.offsets.Easter()
    return [
        *series,
        *(one.iloc[at] for one in series for at in (0, 1)),
        *(one.dtype for one in series if one.dtype != "str"),
        *(one.array for one in series if one.dtype != "str"),
        *(pd.Series([1, 2, 3], column) for column in columns()),
        *(pd.concat(series, axis=1), series[17].to_frame().T, marked, pd.DataFrame(np.eye(3), columns=[1, 1, 2])),
        *(pd.DataFrame(), pd.DataFrame(columns=["a"]), pd.DataFrame(index=[1]), pd.Series([0.0, -0.0] * 9, dtype="O")),
        *(*offsets, pd.DateOffset(months=1, day=31), pd.Timestamp.min, pd.Timedelta(1), series[0].index.names),
        series[17][1].to_pydatetime(),
    ]


def assert_same(got: Any, want: Any) -> None:
    pd = importlib.import_module("pandas")
    if type(got) is not type(want) or repr(got) != repr(want):
        raise AssertionError(f"got {got!r}, want {want!r}")
    if isinstance(want, pd.DataFrame | pd.Series):
        check = pd.testing.assert_frame_equal if want.ndim == 2 else pd.testing.assert_series_equal
        check(got, want, check_exact=True, check_index_type=True)
        assert_same(got.attrs, want.attrs)
    elif isinstance(want, pd.Timestamp):
        assert_same((got.unit, got.fold, got.tzinfo), (want.unit, want.fold, want.tzinfo))
