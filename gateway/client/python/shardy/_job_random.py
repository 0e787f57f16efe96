"""Runs in the job, and gives each call random numbers that do not depend on its batch."""

import hashlib
import os
import random
import sys
from collections.abc import Collection
from typing import Any


class Seeder:
    """Seeds the global generators from seed, and derives os.urandom, and so all unseeded generators, from entropy."""

    def __init__(self, generators: Collection[str], seed: int, entropy: int) -> None:
        self._draws = 0  # from os.urandom, since begin
        self._generators = generators
        self._seed = seed
        self._entropy = entropy
        self._ordinal = 0
        self._watches_numpy = False
        self._numpy_start: object = None
        seed_generator = random.Random.seed

        def seed_from_urandom(generator: random.Random, a: Any = None, version: int = 2) -> None:
            seed_generator(generator, self._urandom(32) if a is None else a, version)

        vars(os)["urandom"] = self._urandom
        vars(random)["_urandom"] = self._urandom
        random.Random.seed = seed_from_urandom  # type: ignore[method-assign, assignment]
        random.seed = vars(random)["_inst"].seed

    def begin(self, ordinal: int) -> None:
        """Select the numbers of one call."""
        self._ordinal = ordinal
        self._draws = 0
        if "random" in self._generators:
            random.seed(self._seed << 128 | ordinal)
        if "numpy.random" in self._generators and (generator := sys.modules.get("numpy.random")):
            generator.seed([random.getrandbits(32) for _ in range(4)])
        if self._watches_numpy:
            self._numpy_start = _numpy_state()

    def has_drawn(self) -> bool:
        """Report whether os.urandom was called since begin, as it is for a generator without a seed."""
        return self._draws > 0

    def state(self) -> object:
        """Return a value that changes whenever a global generator does."""
        return random.getstate(), _numpy_state()

    def watch_numpy(self) -> None:
        """Make used_numpy work, which costs some time in each call."""
        module = vars(sys.modules["numpy.random"])
        seed = module["seed"]

        def seed_in_call(*args: Any, **kwargs: Any) -> None:
            self._numpy_start = None
            seed(*args, **kwargs)

        module["seed"] = seed_in_call
        self._watches_numpy = True

    def used_numpy(self) -> bool:
        """Report whether the call has drawn from NumPy's global generator without seeding it."""
        return self._numpy_start is not None and self._numpy_start != _numpy_state()

    def _urandom(self, size: int, /) -> bytes:
        if size < 0:
            raise ValueError("negative argument not allowed")
        self._draws += 1
        return hashlib.shake_128(b"%x %x %x" % (self._entropy, self._ordinal, self._draws)).digest(size)


def _numpy_state() -> object:
    if generator := sys.modules.get("numpy.random"):
        _, key, position, *_ = generator.get_state()
        return key.tobytes(), position
    return None
