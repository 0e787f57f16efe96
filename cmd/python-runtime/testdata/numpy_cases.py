"""Prints the type and the value of NumPy expressions. A job must print the same as a native Python on a 64-bit machine."""

import io
from typing import Any

import numpy as np

INTEGERS = """
np.arange(100_000).sum()
np.array([100_000]) ** 2
np.array([2**31 - 1]) + 1
np.full(40, 2, np.uint8).prod()
np.full(3, 2**30, np.int32).cumsum()
np.array([True, True]).sum()
np.array([True]) + 2**40
np.zeros(1, int) + np.zeros(1, "int") + np.int_(2**40)
np.multiply(100_000, 100_000)
np.where([True, False], 1, 2**40)
np.dot([100_000, 1], [100_000, 1])
np.einsum("i,i", np.arange(3000), np.arange(3000))
np.array([1.5, 3e10]).astype(int)
[np.array([-200.5, -1, 300.9, 7e4], f).astype(i) for f in "fd" for i in "bBhHiIq"]
np.array([-1, 1e19]).astype(np.uint64)
np.random.default_rng(1).choice(10**10, 3, replace=False)
np.linspace(0, 1e10, 3, dtype=int)
"""

INDEXES = """
np.take(SERIES, np.array([2, 0]))
SERIES[np.array([1, 1], np.uint32)]
np.repeat([1, 2], np.array([2, 1]))
np.bincount(np.array([1, 1, 3]))
np.choose(np.array([1, 0]), [[1, 2], [3, 4]])
np.add.reduceat(np.arange(8), np.array([0, 4]))
np.partition(SERIES, np.array([3]))[3]
np.delete(np.insert(np.arange(5), np.array([1]), 9), np.array([0]))
np.take_along_axis(MATRIX, np.argsort(MATRIX), 1)
np.unravel_index(np.array([7]), (3, 4))[1]
np.histogram(SERIES, 4)[0]
np.unique([3, 1, 3], return_counts=True)[1]
(np.linspace(0, 1, 100_000).argsort() ** 2).sum()
np.argsort(MATRIX.T, axis=0)
np.argpartition(SERIES, 3)[3]
np.lexsort(MATRIX)
np.lexsort(SERIES)
SERIES.argmax()
np.argmin(MATRIX, 1, keepdims=True)
MATRIX.argmax(0, out=np.full(3, 2**40))
np.nanargmax(SERIES)
np.searchsorted([1, 2, 3], 2)
SERIES.searchsorted([0, 1], sorter=SERIES.argsort())
np.digitize(SERIES, [-1, 0, 1])
(MATRIX > 0.5).nonzero()
np.where(SERIES > 0)
np.argwhere(MATRIX > 0.5)
np.flatnonzero(SERIES > 9)
np.count_nonzero(MATRIX > 0.5, axis=0)
np.bincount(np.array([], int), minlength=2)
np.bincount([0, 1], weights=[0.5, 2])
np.unique([3, 1, 3], return_index=True)[1]
np.unique([3, 1, 3], return_inverse=True)[1]
np.intersect1d([1, 2], [2, 3], return_indices=True)[1]
np.isin([2**40, 5], [2**40, 2**40 + 1])
np.unravel_index(7, (3, 4))
np.ravel_multi_index(([1], [2]), (3, 4))
np.ravel_multi_index((1, 2), (3, 4))
np.triu_indices(3)
np.histogram(SERIES, [-1, 0, 1])[0]
np.histogram2d(SERIES, SERIES, 2)[0]
np.linalg.matrix_rank([MATRIX])
np.ma.masked_less(MATRIX, 0.5).count(0)
np.ma.masked_less(SERIES, 0).argsort()[0]
type(np.ma.array([2, 1]).view(np.recarray).argsort()).__name__
np.strings.str_len(["one", "three"])
np.strings.str_len(np.array(["one", "three"], "T"))
np.strings.find(np.array(["one", "three"], "T"), "o")
np.strings.count([b"one", b"three"], b"e")
np.strings.expandtabs(["a" + chr(9) + "b"])
np.strings.partition(["a-b", "c"], "-")
np.pad(SERIES, 2, "reflect")
SERIES.flat[SERIES.argsort()]
[np.dtype(name).itemsize for name in (np.intp, np.uintp, np.long, "intp", "long", "p", "n", np.int32)]
"""

FLOATS = """
np.linalg.eigh(np.random.default_rng(2).normal(size=(5, 6, 6)))[1]
np.linalg.svd(np.random.default_rng(2).normal(size=(5, 6, 6)))[0]
list(set(zip(SERIES, np.arange(8) << 40)))
MATRIX @ MATRIX.T
np.linalg.solve(MATRIX, [1, 2, 3])
np.linalg.svd(MATRIX)[1]
np.linalg.eigvalsh(MATRIX + MATRIX.T)
np.polyfit(np.arange(8), SERIES, 2)
np.abs(np.fft.rfft(SERIES))
np.percentile(SERIES, [10, 50]) + np.std(SERIES)
np.exp(SERIES) * np.sin(SERIES)
SERIES.astype(np.float16).astype(float)
np.ma.masked_less(SERIES, 0).mean()
np.loadtxt(io.StringIO("1,2.5;3,4".replace(";", chr(10))), delimiter=",")
np.strings.find(["one", "two"], "o")
np.array(["2024-02-28"], "datetime64[D]") + 2
"""

RANDOM = """
np.random.default_rng(1).integers(0, 10**12, 3)
np.random.default_rng(1).poisson(4, 3)
np.random.default_rng(1).permutation(6)
np.random.RandomState(1).randint(0, 100, 3)
np.random.RandomState(1).randint(0, 10**12, 3)
np.random.RandomState(1).choice(10, 3, replace=False, p=[0.1] * 10)
np.random.RandomState(1).binomial(10, 0.5, 3)
np.random.RandomState(1).normal(size=3)
np.random.RandomState(1).binomial([10**10, 5], 0.5)
np.random.RandomState(1).poisson(1e10, 3)
np.random.RandomState(1).poisson(1e10)
np.random.RandomState(1).geometric(1e-11, 3)
np.random.RandomState(1).zipf(1.05, 5)
np.random.RandomState(1).logseries(0.9, 3)
np.random.RandomState(1).negative_binomial(5, 0.5, 3)
np.random.RandomState(1).hypergeometric(10**10, 10**10, 5, 3)
np.random.RandomState(1).multinomial(10**10, [0.2, 0.8], 2)
np.random.RandomState(1).permutation(6)
np.random.RandomState(1).tomaxint(2)
np.random.default_rng(1).multinomial([5, 9], [[0.2, 0.8], [0.9, 0.1]])
np.random.default_rng(1).choice(5, 3, p=[0.2] * 5)
"""


def describe(value: Any) -> str:
    array = np.asarray(value)
    return f"{array.dtype} {(array.round(9) if array.dtype.kind == 'f' else array).tolist()}"


names = {"io": io, "np": np, "SERIES": np.random.default_rng(7).normal(size=8), "MATRIX": np.random.default_rng(8).random((3, 3))}
for expression in filter(None, (INTEGERS + INDEXES + FLOATS + RANDOM).splitlines()):
    print(expression, "=", describe(eval(expression, names)))
