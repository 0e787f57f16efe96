"""Do the same work below each of the usual ways in which C code calls Python code."""

import collections
import contextlib
import functools
import importlib.util
import itertools
import math
import random
import sys
import time
from collections.abc import Iterator


def work(*_: object) -> int:
    total = 0
    for _step in range(20_000):
        total += random.random() < 0.5
    print(total, time.perf_counter_ns())
    return total


def values() -> Iterator[int]:
    yield work()


class Model:
    def __init__(self) -> None:
        work()

    def __call__(self) -> int:
        return work()

    @property
    def result(self) -> int:
        return work()

    @functools.cached_property
    def kept(self) -> int:
        return work()


work()
model = Model()
print(model(), model.result, model.kept)
for consume in (sum, max, all, next, list, tuple, set, sorted, math.fsum, collections.Counter, collections.deque):
    consume(values())
print(*map(work, [1]), dict(zip("a", values(), strict=True)), list(enumerate(itertools.islice(values(), 1))))
print(",".join(str(n) for n in values()), sorted([1], key=work), functools.reduce(work, [1, 2]))
(first,) = values()
functools.partial(work, 1)()
functools.cache(work)()
with contextlib.contextmanager(values)():
    exec("work()")
with open("imported.py", "w") as source:
    source.write("import __main__\n__main__.work()")
importlib.invalidate_caches()
exec("import imported")
if numpy := sys.modules.get("numpy"):
    print(numpy.fromiter(values(), float), numpy.vectorize(work, otypes=[int])([1]))
if pandas := sys.modules.get("pandas"):
    frame = pandas.DataFrame({"a": [1], "b": [2]})
    print(frame.a.apply(work)[0], frame.apply(work, axis=1)[0], frame.groupby("a").b.apply(work)[1])
