"""Tests repeated arguments and memory maps."""

import importlib.util
import itertools
import random
import sys
import unittest
from collections.abc import Iterator
from typing import Any

import shardy
from shardy._analysis import _installed
from shardy._functions import _calls, _repeats
from shardy._values import _codec

from . import deployment, native

MB = 1_000_000


class RepeatTest(unittest.TestCase):
    def test_nested_value_is_shared_and_each_call_has_its_own_copy(self) -> None:
        def change(item: dict[str, Any]) -> object:
            item["data"][0] += item["n"]
            return item["alias"][0], item["text"][-1]

        data = [0] * (MB // 8)
        items = [{"n": n, "data": data, "alias": data, "text": "ab" * 50_000} for n in range(30)]
        sent: list[bytes] = []
        self.assertEqual(native.run_prepared(native.prepare(change), items, sent)[0], [(n, "b") for n in range(30)])
        self.assertLess(sum(map(len, sent)), 3 * MB)

    def test_changes_between_submissions_arrive(self) -> None:
        def items() -> Iterator[bytearray]:
            data = bytearray(MB)
            for n in range(12):
                data[MB // 2] = n // 3 % 3
                yield data

        self.assertEqual(native.run_batch(max, items())[0], [n // 3 % 3 for n in range(12)])

    def test_separate_submissions_have_equal_code(self) -> None:
        preparer = native.prepare(max)._preparer
        codes = set()
        size = 0
        for n in range(100):
            function = _calls.Function(preparer, max)
            argument = function.argument((n,), {"default": bytes(2 * MB)})
            assert isinstance(argument, bytes)
            size += len(argument)
            codes.add(function.setup().code)
        self.assertLess(size + sum(len(step) for code in codes for step in code.large_steps), 5 * MB)

    def test_pairs_do_not_get_a_pipeline_each(self) -> None:
        images = [random.Random(n).randbytes(300_000) for n in range(50)]
        for pairs in (itertools.combinations(images, 2), itertools.pairwise(images)):
            repeats = _repeats.Repeats()
            self.assertLess(len({tuple(repeats.choose(pair)) for pair in pairs}), 8)

    def test_many_medium_values_still_fit_a_chunk(self) -> None:
        sent: list[bytes] = []
        rows = [bytes([n % 251]) * 20_000 for n in range(1000)]
        self.assertTrue(native.run_prepared(native.prepare(lambda rows: rows[::9]), [rows] * 3, sent)[0] == [rows[::9]] * 3)
        self.assertLess(len(sent[0]), MB)

    def test_shared_piece_is_searched_for_credentials(self) -> None:
        function = native.prepare(len, credentials="refuse")
        function.argument((" " * 13 * MB + "postgres://ann:tiger1234@db/shop",), {})
        self.assertRaises(shardy.TransferError, function.setup)


@unittest.skipUnless(importlib.util.find_spec("numpy"), "this Python lacks NumPy")
class MemoryMapTest(unittest.TestCase):
    def setUp(self) -> None:
        self.numpy = importlib.import_module("numpy")
        self.out = self.numpy.memmap(deployment.directory() / "out", float, "w+", shape=(3, 2))

    def run_batch(self, function: Any, items: Any) -> list[Any]:
        provided = sys.stdlib_module_names | {"numpy"}
        preparer = _calls.Preparer(provided, _installed.Installed(provided, {}))
        return native.run_prepared(_calls.Function(preparer, function), items, [])[0]

    def test_write_is_refused_even_if_the_function_catches_everything(self) -> None:
        def write(array: Any) -> object:
            try:
                array[1] = 5
            except BaseException:
                return None
            return array.sum()

        out = self.out
        for view in (out, out.T, out[:, 1], self.numpy.asarray(out)):
            self.assertRaisesRegex(RuntimeError, "memmap", self.run_batch, write, [view])
        self.assertRaisesRegex(RuntimeError, "memmap", self.run_batch, lambda n: n and write(out), [0, 0, 1, 0])
        private = self.numpy.memmap(out.filename, float, "c", shape=out.shape)
        self.assertEqual(self.run_batch(write, [out.copy(), private]), [10, 10])

    def test_write_warns_a_program_that_ignores_the_outcome(self) -> None:
        deployment.require_numpy()
        with self.assertWarnsRegex(shardy.PlatformWarning, "memmap"), shardy.Executor(deployment.with_runtime().client()) as pool:
            pool.submit(lambda out: out.fill(1), self.out)

    def test_reading_works(self) -> None:
        self.out[:] = [[1, 2], [3, 4], [5, 6]]
        views = [self.out, self.out.T, self.out[::2]]
        results = self.run_batch(lambda array: array.flush() or array, views)
        self.assertEqual([result.tolist() for result in results], [view.tolist() for view in views])

    @unittest.skipUnless(importlib.util.find_spec("pandas"), "this Python lacks pandas")
    def test_frame_may_be_backed_by_a_map(self) -> None:
        pandas = importlib.import_module("pandas")
        for value in (pandas.DataFrame(self.out, copy=False), pandas.Series(self.out[0], self.out[1], copy=False)):
            self.assertTrue(_codec.decode(_codec.encode(value)).equals(value))
