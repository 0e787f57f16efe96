"""Chooses the seeds of an executor."""

import enum
import itertools
import os
import sys
from collections.abc import Collection
from dataclasses import dataclass


class Default(enum.Enum):
    SEED = "the executor's number"


_numbers = itertools.count()
_first_process = os.getpid()


@dataclass(frozen=True)
class Seeds:
    generators: int
    entropy: int  # for code that asks for unique values, as uuid4 does

    def is_default(self) -> bool:
        return self.generators != self.entropy

    def for_job(self, traits: Collection[str]) -> tuple[int, int]:
        """Return the seeds of the generators and of os.urandom. One that the code does not use would prevent reuse."""
        generators = self.generators if "random" in traits else 0
        return generators, self.entropy if "entropy" in traits else generators


def choose_seeds(seed: int | Default | None) -> Seeds:
    if isinstance(seed, int):
        return Seeds(generators=seed, entropy=seed)
    fresh = int.from_bytes(os.urandom(16), "little")
    if seed is None or _is_child():  # The children of one process would all count from the same number.
        return Seeds(generators=fresh, entropy=fresh)
    return Seeds(generators=next(_numbers) << 128, entropy=fresh)  # The shift avoids the seeds that users choose.


def _is_child() -> bool:
    multiprocessing = sys.modules.get("multiprocessing")
    return os.getpid() != _first_process or bool(multiprocessing and multiprocessing.parent_process())
