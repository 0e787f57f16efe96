"""Runs in the job, and gives each call random numbers that do not depend on its batch."""

import hashlib
import os
import random
import sys
from collections.abc import Callable, Collection
from typing import Any

from ._withheld import nearest_frame


class Seeder:
    """Seeds the global generators from seed, and derives os.urandom, and so all unseeded generators, from entropy."""

    def __init__(self, generators: Collection[str], seed: int, entropy: int) -> None:
        self._draws = 0  # from os.urandom, since begin
        self._generators = generators
        self._seed = seed
        self._entropy = entropy
        self._ordinal = 0
        self._note: Callable[[str, str], None] | None = None  # It is set while draws are watched.
        self._modules: Collection[str] = ()
        self._starts: dict[str, object] = {}  # the states of the global generators that the call has not seeded itself
        seed_generator = random.Random.seed

        def seed_from_urandom(generator: random.Random, a: Any = None, version: int = 2) -> None:
            if a is not None and generator is vars(random)["_inst"]:
                self._starts.pop("random", None)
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
            # With the seed 0, call i would draw the same numbers as a generator that the user has seeded with i.
            random.seed((self._seed or 1 << 256) << 128 | ordinal)
        if "numpy.random" in self._generators and (generator := sys.modules.get("numpy.random")):
            generator.seed([random.getrandbits(32) for _ in range(4)])
        self._starts = self.state() if self._note else {}

    def has_drawn(self) -> bool:
        """Report whether os.urandom was called since begin, as it is for a generator without a seed."""
        return self._draws > 0

    def state(self) -> dict[str, object]:
        """Return a value for each global generator that changes whenever it does."""
        return {"random": random.getstate(), "numpy": _numpy_state() if "numpy.random" in self._generators else None}

    def watch(self, note: Callable[[str, str], None], modules: Collection[str]) -> None:
        """Note draws without a seed of the user's, which costs some time in each call. modules names the user's code."""
        self._note = note
        self._modules = modules
        module = getattr(sys.modules.get("numpy.random"), "__dict__", {})
        seed_numpy: Any = module.get("seed")

        def seed_in_call(seed: Any = None) -> None:
            if seed is not None:
                self._starts.pop("numpy", None)
            seed_numpy(seed)

        module["seed"] = seed_in_call

    def end(self) -> None:
        for name, state in self.state().items() if self._starts else ():
            if self._note and self._starts.get(name) not in (None, state):
                self._note("unseeded", name)

    def _urandom(self, size: int, /) -> bytes:
        if size < 0:
            raise ValueError("negative argument not allowed")
        self._draws += 1
        if self._note and self._entropy == self._seed:
            frame = nearest_frame(__name__, "random")
            # RandomState(7) also asks for entropy, which it discards.
            is_discarded = "RandomState" in frame.f_code.co_names and "RandomState()" not in self._generators
            if frame.f_globals.get("__name__") in self._modules and not is_discarded:
                self._note("unseeded", "generator")
        return hashlib.shake_128(b"%x %x %x" % (self._entropy, self._ordinal, self._draws)).digest(size)


def _numpy_state() -> object:
    if generator := sys.modules.get("numpy.random"):
        _, key, position, *_ = generator.get_state()
        return key.tobytes(), position
    return None
