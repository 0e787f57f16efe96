"""Tests functions that use NumPy against a real orchestrator."""

import importlib
import unittest
from typing import Any

import shardy

from . import deployment

np: Any = None  # The module is optional, so setUpClass imports it.


class NumPyTest(unittest.TestCase):
    pool: shardy.Executor

    @classmethod
    def setUpClass(cls) -> None:
        deployment.require_numpy()
        globals()["np"] = importlib.import_module("numpy")
        cls.pool = shardy.Executor(deployment.with_runtime().client())
        cls.addClassCleanup(cls.pool.shutdown, cancel_futures=True)

    def test_arrays_and_scalars_survive_the_round_trip(self) -> None:
        matrix = np.arange(12).reshape(3, 4)
        sent = [matrix, matrix.T[::2], matrix.astype(">f4"), matrix > 3, np.empty((0, 2)), np.array(1j), np.float64(0.1), np.uint8(3), np.bool_(True)]
        for value, result in zip(sent, self.pool.map(lambda value: value, sent), strict=True):
            self.assertEqual((type(result), result.dtype, result.shape, result.tolist()), (type(value), value.dtype, value.shape, value.tolist()))

    def test_functions_types_and_arrays_are_captured(self) -> None:
        weights, root, generator, kind, dtype = np.array([3, 4]), np.sqrt, np.random.default_rng, np.float32, np.dtype("u2")

        def work(n: int) -> tuple[Any, ...]:
            return root(weights @ weights * n), generator(n).integers(10**12), kind(n), np.ones(n, dtype).sum()

        self.assertEqual(repr(list(self.pool.map(work, [1, 4]))), repr([work(1), work(4)]))
        self.assertEqual(self.pool.submit(np.linalg.norm, weights).result(), 5)
        self.assertEqual(self.pool.submit(np.linalg.svd, np.diag(weights)).result().S.tolist(), [4, 3])
        self.assertEqual(self.pool.submit(np.add.reduce, weights).result(), 7)

    def test_random_numbers_do_not_depend_on_the_batches(self) -> None:
        uniform = np.random.uniform

        def draws(count: int) -> list[float]:
            with shardy.Executor(deployment.with_runtime().client(), seed=0) as pool:
                return list(pool.map(lambda _: uniform(), [0] * count))

        first = draws(50)
        self.assertEqual((len(set(first)), draws(30)), (50, first[:30]))

    def test_refusal_names_the_value(self) -> None:
        cursor = np.nditer(np.ones(1))
        message = "the variable 'cursor' of .*nditer cannot be sent; create it inside"
        with self.assertRaisesRegex(shardy.TransferError, message):
            self.pool.submit(lambda: next(cursor))
        with self.assertRaisesRegex(shardy.TransferError, r"has objects; .* tolist\(\)"):
            self.pool.submit(len, np.zeros(1, "i4,O"))
