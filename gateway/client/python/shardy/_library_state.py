"""Lists the settings that libraries keep behind functions. This module runs in the client and in jobs."""

from collections.abc import Callable
from typing import Any


class LibrarySetting:
    """read and write take the module. Code that changes the setting mentions one of the words."""

    def __init__(
        self, *, words: str, default: object, read: Callable[[Any], Any], write: Callable[[Any, Any], object]
    ) -> None:
        self.words = words.split()
        self.default = default
        self.read = read
        self.write = write


_WARNINGS = (RuntimeWarning, UserWarning)  # Deprecations are omitted, because they depend on versions.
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


# The keys are modules.
LIBRARY_SETTINGS = {
    "decimal": LibrarySetting(
        words="getcontext setcontext",
        default=(28, "ROUND_HALF_EVEN", -999999, 999999, 1, 0, ["DivisionByZero", "InvalidOperation", "Overflow"]),
        read=_read_context,
        write=_write_context,
    ),
    "numpy": LibrarySetting(
        words="set_printoptions",
        default=_PRINT_OPTIONS,
        read=lambda numpy: {name: value for name, value in numpy.get_printoptions().items() if name in _PRINT_OPTIONS},
        write=lambda numpy, options: numpy.set_printoptions(**options),
    ),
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
