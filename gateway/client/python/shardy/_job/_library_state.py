"""Lists the settings that libraries keep behind functions. This module runs in the client and in jobs."""

import functools
import importlib
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from .._values._times import pandas_major


class LibrarySetting(NamedTuple):
    """read and write take the module. Code that changes the setting mentions one of the words."""

    words: str  # separated by spaces
    default: object
    read: Callable[[Any], Any]
    write: Callable[[Any, Any], object]


_WARNINGS = (RuntimeWarning, UserWarning)  # Deprecations are omitted, because they depend on versions.
_JOB_YEAR = 1970
_PRINT_OPTIONS = {
    "precision": 8,
    "threshold": 1000,
    "edgeitems": 3,
    "linewidth": 75,
    "suppress": False,
    "nanstr": "nan",
    "infstr": "inf",
    "sign": "-",
    "floatmode": "maxprec",
    "legacy": False,
    "formatter": None,
}


def _read_context(decimal: Any) -> tuple[Any, ...]:
    context = decimal.getcontext()
    traps = sorted(signal.__name__ for signal, enabled in context.traps.items() if enabled)
    return context.prec, context.rounding, context.Emin, context.Emax, context.capitals, context.clamp, traps


def _write_context(decimal: Any, value: tuple[Any, ...]) -> None:
    """Programs pass MAX_PREC and the like to mean no limit, and these constants are smaller in a job."""
    precision, rounding, smallest, largest, capitals, clamp, traps = value
    context = decimal.getcontext()
    context.prec = min(precision, decimal.MAX_PREC)
    context.rounding = rounding
    context.Emin = max(smallest, decimal.MIN_EMIN)
    context.Emax = min(largest, decimal.MAX_EMAX)
    context.capitals = capitals
    context.clamp = clamp
    context.traps = {signal: signal.__name__ in traps for signal in context.traps}
    context.clear_flags()


def _write_precision(mpmath: Any, value: tuple[int, int]) -> None:
    mpmath.mp.prec = value[0]
    mpmath.iv.prec = value[1]


def _read_csv(csv: Any) -> tuple[int, dict[str, Any]]:
    options = "delimiter doublequote escapechar lineterminator quotechar quoting skipinitialspace strict".split()
    names = [name for name in csv.list_dialects() if name not in ("excel", "excel-tab", "unix")]
    dialects = {name: {option: getattr(csv.get_dialect(name), option) for option in options} for name in names}
    return min(csv.field_size_limit(), 2**31 - 1), dialects


def _write_csv(csv: Any, value: tuple[int, dict[str, Any]]) -> None:
    csv.field_size_limit(value[0])
    for name in _read_csv(csv)[1]:
        csv.unregister_dialect(name)
    for name, options in value[1].items():
        csv.register_dialect(name, **options)


def _read_filters(warnings: Any) -> list[bool]:
    """Report for each of _WARNINGS whether it is raised as an exception."""
    general = [(action, kind) for action, message, kind, module, _ in warnings.filters if not (message or module)]
    return [next((action for action, base in general if issubclass(kind, base)), "") == "error" for kind in _WARNINGS]


def _write_filters(warnings: Any, raised: list[bool]) -> None:
    for kind, was_error, is_error in zip(_WARNINGS, _read_filters(warnings), raised, strict=True):
        if is_error != was_error:
            warnings.simplefilter("error" if is_error else "default", kind)


def _read_numpy(numpy: Any) -> tuple[dict[str, Any], dict[str, str]]:
    return {name: value for name, value in numpy.get_printoptions().items() if name in _PRINT_OPTIONS}, numpy.geterr()


def _write_numpy(numpy: Any, value: tuple[dict[str, Any], dict[str, str]]) -> None:
    numpy.set_printoptions(**value[0])
    numpy.seterr(**value[1])


def _read_year(_: Any) -> int:
    """dateutil completes a year of two digits from the year in which its parser was imported."""
    parser = sys.modules.get("dateutil.parser")
    return int(parser.DEFAULTPARSER.info._year) if parser else _JOB_YEAR


def _write_year(_: Any, year: int) -> None:
    info = importlib.import_module("dateutil.parser").DEFAULTPARSER.info
    info._year = year
    info._century = year // 100 * 100


def _changed_options(pandas: Any) -> dict[str, Any]:
    """get_option would warn of each deprecated option."""
    config = pandas._config.config
    changed = {}
    for name, option in config._registered_options.items():
        value = functools.reduce(dict.__getitem__, name.split("."), config._global_config)
        if value != option.defval and not name.startswith(("plotting.", "future.infer_string")):
            changed[name] = value
    return changed


def _read_pandas(pandas: Any) -> tuple[dict[str, Any], int]:
    options = _changed_options(pandas)
    if pandas_major() >= 3:  # These bring the job's version nearer to it.
        options |= {"mode.copy_on_write": True, "future.no_silent_downcasting": True}
    return options, _read_year(pandas)


def _write_pandas(pandas: Any, value: tuple[dict[str, Any], int]) -> None:
    options, year = value
    for name in _changed_options(pandas):
        pandas.reset_option(name)
    for name, option in options.items():
        if name in pandas._config.config._registered_options:  # The client warns if its version is another.
            pandas.set_option(name, option)
    _write_year(pandas, year)


# The keys are modules.
LIBRARY_SETTINGS = {
    "decimal": LibrarySetting(
        words="getcontext setcontext",
        default=(28, "ROUND_HALF_EVEN", -999999, 999999, 1, 0, ["DivisionByZero", "InvalidOperation", "Overflow"]),
        read=_read_context,
        write=_write_context,
    ),
    "numpy": LibrarySetting(
        words="set_printoptions seterr",
        default=(_PRINT_OPTIONS, {"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn"}),
        read=_read_numpy,
        write=_write_numpy,
    ),
    "pandas": LibrarySetting(words="", default=({}, _JOB_YEAR), read=_read_pandas, write=_write_pandas),
    "dateutil": LibrarySetting(words="", default=_JOB_YEAR, read=_read_year, write=_write_year),
    "mpmath": LibrarySetting(
        words="dps prec",
        default=(53, 53),
        read=lambda mpmath: (mpmath.mp.prec, mpmath.iv.prec),
        write=_write_precision,
    ),
    "sys": LibrarySetting(
        words="set_int_max_str_digits",
        default=4300,
        read=lambda sys: sys.get_int_max_str_digits() if hasattr(sys, "get_int_max_str_digits") else 0,
        write=lambda sys, digits: sys.set_int_max_str_digits(digits),
    ),
    "warnings": LibrarySetting(
        words="filterwarnings simplefilter",
        default=[False] * len(_WARNINGS),
        read=_read_filters,
        write=_write_filters,
    ),
    "csv": LibrarySetting(
        words="field_size_limit register_dialect",
        default=(128 << 10, {}),
        read=_read_csv,
        write=_write_csv,
    ),
    "calendar": LibrarySetting(
        words="setfirstweekday",
        default=0,
        read=lambda calendar: int(calendar.firstweekday()),
        write=lambda calendar, day: calendar.setfirstweekday(day),
    ),
}
