"""A module of the user's, which jobs import."""

import enum
from dataclasses import dataclass

import shardy

from . import samples_base


class Unit(enum.Enum):
    METRE = "m"


@dataclass(frozen=True, slots=True)
class Length:
    value: float
    unit: Unit


def measure(value: float) -> Length:
    return Length(samples_base.double(value), Unit.METRE)


def start_executor(_: shardy.Client | None = None) -> None:
    shardy.Executor()


def square(n: int) -> int:
    return n * n


def pattern(size: int) -> bytes:
    return bytes(range(251)) * (size // 251)
