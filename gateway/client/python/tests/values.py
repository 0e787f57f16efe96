"""Values for the tests of the codec."""

import datetime as dt
import random
import struct
from collections import Counter, OrderedDict, defaultdict, deque
from decimal import Decimal
from fractions import Fraction
from ipaddress import ip_network
from pathlib import Path
from typing import Any
from uuid import UUID

ZONE = dt.timezone(dt.timedelta(hours=-3, minutes=-30), "NST")
KEYS: list[Any] = [
    *(None, True, False, 0, -1, 2**63 - 1, 2**63, -(2**63), -(2**63) - 1, 7**1000, -0.0, float("inf"), 1e-320, 2 - 3j),
    *("", "naïve \U0001f600", "\ud800 \udfff", "\ud83d\ude00", b"", b"\xff\0", (), (1, ("a",)), frozenset({1, "b"})),
    *(Decimal("-1.50E+7"), Fraction(-3, 7), range(9, -4, -2), dt.date(2024, 2, 29), dt.timedelta(-1, 2, 3), ZONE),
    *(dt.datetime(2024, 1, 2, 3, 4, 5, 6, fold=1), dt.datetime(1, 1, 2, tzinfo=dt.timezone.utc), dt.time(23, 59, tzinfo=ZONE)),
]
EXAMPLES: list[Any] = [
    *KEYS,
    *(Path("a/b"), UUID(int=7), ip_network("192.0.2.0/24"), slice(1, None)),
    *(float("nan"), Decimal("sNaN"), bytearray(b"ab"), [1, 2, 3, 4], [1, 2, 3, 2**63], [1, 2, 3, True], [0.5, 1.5, -0.0, float("nan")], [1, 2, 3, 4.0]),
    *({1: "a", (2, 3): {4}, None: []}, Counter("abca"), OrderedDict(b=1, a=2), defaultdict(list, a=[1]), defaultdict(None), deque([1, 2], 5), deque()),
]


def generate(rng: random.Random, depth: int = 3) -> Any:
    def key() -> Any:
        return rng.choice([rng.choice(KEYS), rng.getrandbits(rng.randrange(130)) * rng.choice([1, -1]), chr(rng.randrange(0x110000)), rng.random()])

    def items() -> list[Any]:
        return [generate(rng, depth - 1) for _ in range(rng.randrange(6))]

    match rng.randrange(7 if depth else 3):
        case 0:
            return key()
        case 1:
            return rng.choice(EXAMPLES)
        case 2:
            return struct.unpack("d", rng.randbytes(8))[0]
        case 3 | 4:
            return rng.choice([list, tuple, deque])(items())
        case 5:
            return rng.choice([dict, OrderedDict])((key(), item) for item in items())
        case _:
            return rng.choice([set, frozenset])(key() for _ in range(rng.randrange(6)))


def canonical(value: Any) -> str:
    """Return a text that is equal for values with the same types and content, also for NaN."""
    if isinstance(value, set | frozenset):
        parts = sorted(map(canonical, value))
    elif isinstance(value, dict):
        parts = [repr(getattr(value, "default_factory", "")), *map(canonical, value.items())]
    elif isinstance(value, list | tuple | deque):
        parts = [repr(getattr(value, "maxlen", "")), *map(canonical, value)]
    else:
        parts = [ascii(value)]
    return f"{type(value).__name__}({', '.join(parts)})"
