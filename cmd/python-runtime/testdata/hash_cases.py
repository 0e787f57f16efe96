"""Prints results that depend on hashes. A job must print the same as a native Python on a 64-bit machine."""

import collections.abc
import random
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any


@dataclass(frozen=True)
class Point:
    x: int
    y: float


rng = random.Random(0.1)  # A float seeds through its hash.
integers = [rng.getrandbits(bits) * rng.choice((1, -1)) for bits in range(200)] + [-1, 2**31 - 1, 2**61 - 1]
kinds: list[list[Any]] = [
    integers,
    [n / 7 for n in integers],
    [complex(n, 0.3) for n in integers],
    [Decimal(n) / 1000 for n in integers],
    [Fraction(n, 7) for n in integers],
    [timedelta(seconds=n % 10**9) for n in integers],
    [(x, (y, -x)) for x in range(30) for y in range(30)],
    [frozenset(integers[:n]) for n in range(40)],
    [Point(n, 0.5) for n in integers],
    [range(n, n + 9, 2) for n in integers],
]
for values in kinds:
    positions = {value: at for at, value in enumerate(values)}
    print(sum(map(hash, values)), sum(value.__hash__() for value in values))
    print([positions[value] for value in set(values) - set(values[::3])])
print(collections.abc.Set._hash(frozenset(integers)))

# The interpreter specialises a call that is repeated.
print([len(range(1 << bits)) for bits in range(63)], rng.sample(range(10**12), 3), rng.choice(range(10**12)))
