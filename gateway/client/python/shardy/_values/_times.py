"""Takes the times, zones and offsets of pandas apart for _compounds, and builds them from hostile parts."""

import datetime as dt
import re
import sys
from typing import Any

UNITS = ("s", "ms", "us", "ns")

_OFFSET_OPTIONS = (type(None), int, float, str, dt.time, dt.timedelta)


def pandas_major() -> int:
    return int(sys.modules["pandas"].__version__.partition(".")[0])


def zone_key(key: str | None) -> str:
    if not key or not re.fullmatch(r"[\w+-]{1,32}(/[\w+-]{1,32}){0,3}", key, re.ASCII):
        raise ValueError("the time zone needs a key such as Europe/Paris")
    return key


def split_zone(zone: Any) -> Any:
    """Return a tuple for a zone of pytz or dateutil. Other zones are compounds themselves, or are refused."""
    library = type(zone).__module__.partition(".")[0]
    name = type(zone).__name__
    if library == "pytz":
        return ("pytz", zone.zone) if zone.zone else ("pytz offset", zone.utcoffset(None))
    if library == "dateutil" and name == "tzfile":
        return name, zone_key(zone._filename.rpartition("zoneinfo/")[2])
    if library == "dateutil" and name in ("tzutc", "tzoffset"):
        return name, zone.tzname(None), zone.utcoffset(None)
    return zone


def build_zone(parts: Any) -> Any:
    """pandas 3 makes zones of the standard library where pandas 2 makes those of pytz."""
    has_pytz = pandas_major() < 3
    dateutil = sys.modules["dateutil.tz"]
    match parts:
        case dt.tzinfo():
            return parts
        case ("pytz", str(key)):
            return (sys.modules["pytz"].timezone if has_pytz else sys.modules["zoneinfo"].ZoneInfo)(zone_key(key))
        case ("pytz offset", dt.timedelta() as offset):
            minutes = offset // dt.timedelta(minutes=1)
            return sys.modules["pytz"].FixedOffset(minutes) if has_pytz else dt.timezone(offset)
        case ("tzfile", str(key)) if zone := dateutil.gettz(zone_key(key)):
            return zone
        case ("tzutc", _, _):
            return dateutil.tzutc()
        case ("tzoffset", str() | None as name, dt.timedelta() as offset):
            return dateutil.tzoffset(name, offset)
    raise ValueError("the time zone is invalid")


def build_pytz(_: Any, key: str, offset: dt.timedelta, saving: dt.timedelta, name: str) -> Any:
    """pytz has one object for each offset of a zone. Its own constructor would add an unknown offset to the zone."""
    variants = sys.modules["pytz"].timezone(zone_key(key))._tzinfos
    similar = [zone for (other, _, label), zone in variants.items() if (other, label) == (offset, name)]
    if not similar:
        raise ValueError("the time zone does not have that offset")
    return variants.get((offset, saving, name), similar[0])  # Databases disagree on which season has the saving.


def split_timestamp(value: Any) -> tuple[Any, ...]:
    return int(value.asm8.view("i8")), value.unit, split_zone(value.tzinfo)


def build_timestamp(cls: Any, count: int, unit: str, zone: Any) -> Any:
    value = cls(sys.modules["numpy"].datetime64(count, _unit(unit)))
    return value if zone is None else value.tz_localize("UTC").tz_convert(build_zone(zone))


def build_timedelta(cls: Any, count: int, unit: str) -> Any:
    return cls(sys.modules["numpy"].timedelta64(count, _unit(unit)))


def _unit(unit: str) -> str:
    if unit not in UNITS:
        raise ValueError("the unit is invalid")
    return unit


def split_offset(offset: Any) -> tuple[Any, ...]:
    """An offset travels by its class, because names such as "M" differ between versions."""
    options = dict(offset.kwds)
    calendar = options.pop("calendar", None)
    if calendar is not None:
        options["holidays"] = options.get("holidays") or tuple(calendar.holidays)
        if (type(calendar)(options["weekmask"]).weekmask != calendar.weekmask).any():
            options["weekmask"] = tuple(calendar.weekmask.tolist())
    if options.get("method") == 3:  # This is the only method of Easter in pandas 2.
        del options["method"]
    return type(offset).__name__, int(offset.n), bool(offset.normalize), options


def build_offset(base: Any, name: str, count: int, normalize: bool, options: dict[str, Any]) -> Any:
    cls = vars(sys.modules["pandas.tseries.offsets"]).get(name)
    if not isinstance(cls, type) or not issubclass(cls, base):
        raise ValueError("the offset is unknown")
    allowed = (*_OFFSET_OPTIONS, sys.modules["numpy"].generic)
    for option in options.values():
        if not all(isinstance(item, allowed) for item in (option if type(option) in (tuple, list) else (option,))):
            raise ValueError("the offset has an invalid option")
    return cls(count, normalize, **options)


def only_offset(part: Any) -> Any:
    if not isinstance(part, sys.modules["pandas"].offsets.BaseOffset):
        raise ValueError("the frequency is not an offset")
    return part
