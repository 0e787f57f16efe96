"""Lists the types of libraries that travel as plain parts. This module runs in the client and in jobs.

The parts do not depend on a library's version. They may be hostile, so each constructor checks whatever its library
does not. Functions raise ValueError to refuse a value.
"""

import datetime as dt
import functools
import importlib
import numbers
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

from . import _arrays, _times
from ._stored import Stored
from ._times import zone_key

MAX_FACTOR_BITS = 1 << 16  # Fractions and ranges divide their parts, which takes quadratic time.

_NONE = type(None)


class Compound(NamedTuple):
    """split returns the parts of a value. build takes the class and parts that have exactly the listed types."""

    module: str
    types: tuple[Any, ...]  # for each part, a type or a tuple of types; object stands for any
    split: Callable[[Any], tuple[Any, ...]]
    build: Callable[..., Any] = lambda cls, *parts: cls(*parts)
    mutable: bool = False


def compound_name(value: Any) -> str:
    """Return the value's key in COMPOUNDS, or ""."""
    name = _class_name(type(value))  # type: ignore[arg-type]
    if name in ("time", "datetime") and value.tzinfo is not None and not compound_name(value.tzinfo):
        return ""
    return "" if name == "ndarray" and value.dtype.kind in "OT" else name


@functools.lru_cache(maxsize=256)
def _class_name(cls: type) -> str:
    """Other classes of a library, such as PosixPath, count as their base. A user's subclass does not."""
    library = str(cls.__module__).partition(".")[0]
    for base in cls.__mro__ if library in ("numpy", "pandas", "pathlib", "PIL", "pytz") else (cls,):
        name = base.__name__
        if library == "numpy" and name in ("generic", "MaskedConstant"):
            return "ndarray" if name == "generic" else "masked"
        if name in COMPOUNDS and getattr(sys.modules.get(COMPOUNDS[name].module), name, None) is base:
            return name
    return ""


def _lazy(module: str, function: str) -> Callable[..., Any]:
    """Return a function of a module that only the jobs with its library receive."""
    return lambda *args: getattr(importlib.import_module(f"{__package__}.{module}"), function)(*args)


def _in_frames(kind: str, *types: Any) -> Compound:
    """Return the compound for a class of pandas, for which _frames has the functions split_KIND and build_KIND."""
    return Compound("pandas", types, _lazy("_frames", f"split_{kind}"), _lazy("_frames", f"build_{kind}"), mutable=True)


def _small(*parts: int) -> tuple[int, ...]:
    if any(part.bit_length() > MAX_FACTOR_BITS for part in parts):
        raise ValueError(f"a part of more than {MAX_FACTOR_BITS} bits is too large; send the parts as integers")
    return parts


def _text(value: object) -> tuple[str]:
    return (str(value),)


def _split_offset(zone: dt.timezone) -> tuple[Any, ...]:
    offset = zone.utcoffset(None)
    return offset, "" if zone.tzname(None) == dt.timezone(offset).tzname(None) else zone.tzname(None)


def _build_random(cls: Any, state: tuple[Any, ...]) -> Any:
    generator = cls(0)
    generator.setstate(state)
    return generator


def _build_buffer(cls: Any, data: bytes, position: int) -> Any:
    buffer = cls(data)
    buffer.seek(position)
    return buffer


def _build_mpf(cls: Any, sign: int, mantissa: int, exponent: int, bits: int) -> Any:
    """The constructor would round to the current precision."""
    if sign not in (0, 1) or mantissa < 0 or (mantissa and bits != mantissa.bit_length()):
        raise ValueError("the number is not normalised")
    return cls.context.make_mpf((sign, sys.modules["mpmath.libmp"].MPZ(mantissa), exponent, bits))


def _split_image(image: Any) -> tuple[Any, ...]:
    pixels = image.tobytes()
    colours = image.palette.mode if image.palette else ""
    palette = bytes(image.getpalette(colours)) if colours else b""
    info = {key: _plain_metadata(value) for key, value in image.info.items()}
    return image.mode, *image.size, pixels, colours, palette, info, image.format


def _plain_metadata(value: Any) -> Any:
    """Convert Pillow's own kinds of text and fractions."""
    if isinstance(value, tuple):
        return tuple(map(_plain_metadata, value))
    if isinstance(value, numbers.Rational) and not isinstance(value, numbers.Integral):
        return float(value)
    return str(value) if isinstance(value, str) else value


def _build_image(_: Any, mode: str, width: int, height: int, pixels: bytes, *rest: Any) -> Any:
    """The pixels are raw, so no decoder of a file format sees a worker's bytes."""
    colours, palette, info, file_format = rest
    if max(width, 1) * max(height, 1) > 8 * len(pixels) + 1024:
        raise ValueError("the image has too few pixels")
    image = sys.modules["PIL.Image"].frombytes(mode, (width, height), pixels)
    if colours:
        image.putpalette(palette, colours)
    image.info = info
    image.format = file_format
    return image


_ADDRESSES = [f"IPv{version}{kind}" for version in (4, 6) for kind in ("Address", "Network", "Interface")]
_SERIES = ("Polynomial", "Chebyshev", "Legendre", "Laguerre", "Hermite", "HermiteE")
_BIT_GENERATORS = ("MT19937", "PCG64", "PCG64DXSM", "Philox", "SFC64")

# Each key is the name of a class in the compound's module.
COMPOUNDS: dict[str, Compound] = {
    "complex": Compound("builtins", (float, float), lambda v: (v.real, v.imag)),
    "bytearray": Compound("builtins", (bytes,), lambda v: (bytes(v),), mutable=True),
    "slice": Compound("builtins", (object, object, object), lambda v: (v.start, v.stop, v.step)),
    "range": Compound(
        module="builtins",
        types=(int, int, int),
        split=lambda v: _small(v.start, v.stop, v.step),
        build=lambda cls, *parts: cls(*_small(*parts)),
    ),
    "Fraction": Compound(
        module="fractions",
        types=(int, int),
        split=lambda v: _small(v.numerator, v.denominator),
        build=lambda cls, *parts: cls(*_small(*parts)),
    ),
    "Decimal": Compound("decimal", (str,), _text),
    "date": Compound("datetime", (int, int, int), lambda v: (v.year, v.month, v.day)),
    "timedelta": Compound("datetime", (int, int, int), lambda v: (v.days, v.seconds, v.microseconds)),
    "timezone": Compound(
        module="datetime",
        types=(dt.timedelta, str),
        split=_split_offset,
        build=lambda cls, offset, name: cls(offset, name) if name else cls(offset),
    ),
    "time": Compound(
        module="datetime",
        types=(int, int, int, int, int, object),
        split=lambda v: (v.fold, v.hour, v.minute, v.second, v.microsecond, v.tzinfo),
        build=lambda cls, fold, *parts: cls(*parts, fold=fold),
    ),
    "datetime": Compound(
        module="datetime",
        types=(dt.date, dt.time),
        split=lambda v: (v.date(), v.timetz()),
        build=lambda cls, day, time: cls.combine(day, time),
    ),
    "ZoneInfo": Compound("zoneinfo", (str,), lambda v: (zone_key(v.key),), lambda cls, key: cls(zone_key(key))),
    "struct_time": Compound("time", (tuple,), lambda v: ((*v, v.tm_zone, v.tm_gmtoff),)),
    "Path": Compound("pathlib", (str,), lambda v: (v.as_posix(),)),
    "PurePosixPath": Compound("pathlib", (str,), _text),
    "PureWindowsPath": Compound("pathlib", (str,), _text),
    "UUID": Compound("uuid", (str,), _text),
    **dict.fromkeys(_ADDRESSES, Compound("ipaddress", (str,), _text)),
    "NormalDist": Compound("statistics", (float, float), lambda v: (v.mean, v.stdev)),
    "array": Compound("array", (str, list), lambda v: (v.typecode, v.tolist()), mutable=True),
    "BytesIO": Compound("io", (bytes, int), lambda v: (v.getvalue(), v.tell()), _build_buffer, mutable=True),
    "Random": Compound("random", (tuple,), lambda v: (v.getstate(),), _build_random, mutable=True),
    "mpf": Compound("mpmath", (int, int, int, int), lambda v: tuple(map(int, v._mpf_)), _build_mpf),
    "mpc": Compound(
        module="mpmath",
        types=(object, object),
        split=lambda v: (v.real, v.imag),
        build=lambda cls, real, imag: cls.context.make_mpc((real._mpf_, imag._mpf_)),
    ),
    "Image": Compound(
        module="PIL.Image",
        types=(str, int, int, bytes, str, bytes, dict, (str, _NONE)),
        split=_split_image,
        build=_build_image,
        mutable=True,
    ),
    "ndarray": Compound("numpy", (object, tuple, (memoryview, Stored), str), _arrays.split_array, _arrays.build_array, mutable=True),
    "dtype": Compound("numpy", (object,), lambda v: (_arrays.split_dtype(v),), lambda _, v: _arrays.build_dtype(v)),
    "str_": Compound("numpy", (str,), _text),
    "bytes_": Compound("numpy", (bytes,), lambda v: (bytes(v),)),
    **dict.fromkeys(
        ("matrix", "memmap", "recarray"),
        Compound("numpy", (object,), lambda v: (v.__array__(),), lambda cls, array: array.view(cls), mutable=True),
    ),
    "masked": Compound("numpy.ma", (), lambda _: (), lambda constant: constant),
    "MaskedArray": Compound(
        module="numpy.ma",
        types=(object, object, object, bool),
        split=lambda v: (v.data, v.mask, v._fill_value, bool(v.hardmask)),
        build=_arrays.build_masked,
        mutable=True,
    ),
    "poly1d": Compound(
        module="numpy",
        types=(object, str),
        split=lambda v: (v.coeffs, v.variable),
        build=lambda cls, terms, variable: cls(*_arrays.only_arrays(terms), variable=variable),
        mutable=True,
    ),
    **dict.fromkeys(
        _SERIES,
        Compound(
            module="numpy.polynomial",
            types=(str, object, object, object),
            split=lambda v: (v.symbol, v.coef, v.domain, v.window),
            build=lambda cls, symbol, *arrays: cls(*_arrays.only_arrays(*arrays), symbol=symbol),
        ),
    ),
    "SeedSequence": Compound(
        module="numpy.random",
        types=((int, list), list, int, int),
        split=_arrays.split_seeds,
        build=_arrays.build_seeds,
        mutable=True,
    ),
    **dict.fromkeys(
        _BIT_GENERATORS,
        Compound("numpy.random", (object, dict), lambda v: (v._seed_seq, v.state), _arrays.build_bits, mutable=True),
    ),
    "Generator": Compound("numpy.random", (object,), lambda v: (v.bit_generator,), mutable=True),
    "RandomState": Compound(
        module="numpy.random",
        types=(object, int, float),
        split=_arrays.split_legacy,
        build=_arrays.build_legacy,
        mutable=True,
    ),
    "DstTzInfo": Compound(
        module="pytz.tzinfo",
        types=(str, dt.timedelta, dt.timedelta, str),
        split=lambda v: (v.zone, v._utcoffset, v._dst, v._tzname),
        build=_times.build_pytz,
    ),
    "NAType": Compound("pandas._libs.missing", (), lambda _: ()),
    "NaTType": Compound("pandas._libs", (), lambda _: (), lambda _: sys.modules["pandas"].NaT),
    "Timestamp": Compound("pandas", (int, str, object), _times.split_timestamp, _times.build_timestamp),
    "Timedelta": Compound("pandas", (int, str), lambda v: (int(v.asm8.view("i8")), v.unit), _times.build_timedelta),
    "BaseOffset": Compound("pandas.tseries.offsets", (str, int, bool, dict), _times.split_offset, _times.build_offset),
    "Period": Compound(
        module="pandas",
        types=(int, object),
        split=lambda v: (v.ordinal, v.freq),
        build=lambda cls, ordinal, frequency: cls(ordinal=ordinal, freq=_times.only_offset(frequency)),
    ),
    "Interval": Compound("pandas", (object, object, str), lambda v: (v.left, v.right, v.closed)),
    "ExtensionDtype": Compound(
        module="pandas.api.extensions",
        types=(tuple,),
        split=lambda v: (_lazy("_columns", "split_dtype")(v),),
        build=lambda _, parts: _lazy("_columns", "build_dtype")(parts),
    ),
    "ExtensionArray": Compound(
        module="pandas.api.extensions",
        types=(tuple,),
        split=lambda v: (_lazy("_columns", "split_values")(v),),
        build=lambda _, parts: _lazy("_columns", "build_values")(parts),
        mutable=True,
    ),
    "FrozenList": Compound("pandas.core.indexes.frozen", (list,), lambda v: (list(v),)),
    "Index": _in_frames("index", tuple, object),
    "RangeIndex": _in_frames("range_index", range, object, bytes),
    "MultiIndex": _in_frames("multi_index", list, list, list, (int, _NONE)),
    "Series": _in_frames("series", tuple, object, object, dict, bool),
    "DataFrame": _in_frames("frame", list, object, object, dict, bool),
}
