"""Runs in the job, and adapts _snapshot and _watch to pandas."""

import sys
from collections.abc import Callable
from typing import Any

from ._numpy import has_ties
from ._state import State, is_a

_ARRAY_PARTS = ("_ndarray", "_data", "_mask", "_left", "_right", "_dtype", "_sparse_values")
_SORTING_MODULES = ("arrays.base", "frame", "series", "sorting")  # in pandas.core


class Structure(State):
    """The parts of a value of pandas, without the caches that reading it fills. Arrays have their own state."""

    __slots__ = ()

    def read(self) -> Any:
        value = self.target
        if is_a(value, "pandas", "Index"):
            return *value.names, getattr(value, "freq", None)
        if not is_a(value, "pandas.core.generic", "NDFrame"):
            return tuple(getattr(value, name, None) for name in _ARRAY_PARTS)
        value._clear_item_cache()  # A call may have changed the series that stands for a column.
        own = [part for name, part in vars(value).items() if name == "_name" or not _is_internal(value, name)]
        return *value._mgr.arrays, *value.axes, value.attrs, value.flags.allows_duplicate_labels, *own


def _is_internal(value: Any, name: str) -> bool:
    return name in value._internal_names_set or name in value._accessors or name in ("_attrs", "plot")


def has_structure(value: object) -> bool:
    if "pandas" not in sys.modules:
        return False
    pandas = sys.modules["pandas"]
    extensions = pandas.api.extensions
    containers = pandas.DataFrame, pandas.Series, pandas.Index, extensions.ExtensionArray, extensions.ExtensionDtype
    return issubclass(type(value), containers)


def watch_pandas(note: Callable[[str, str], None]) -> None:
    """Note the version, and each sort whose result depends on NumPy's algorithm for the CPU."""
    if "pandas" not in sys.modules:
        return
    note("pandas", sys.modules["pandas"].__version__)
    numpy = sys.modules["numpy"]
    argsort = sys.modules["pandas.core.sorting"].nargsort

    def watched_argsort(items: Any, kind: str = "quicksort", *args: Any, **kwargs: Any) -> Any:
        order = argsort(items, kind, *args, **kwargs)
        dtype = getattr(items, "dtype", None)
        if kind == "quicksort" and isinstance(dtype, numpy.dtype) and has_ties(items, order, 0):
            note("ties", "")
        return order

    for name in _SORTING_MODULES:
        vars(sys.modules[f"pandas.core.{name}"])["nargsort"] = watched_argsort
