"""Tests the encoding of the values of pandas, with the version that this Python has."""

import contextlib
import importlib.util
import random
import unittest
import warnings
from typing import Any

from shardy._values._codec import DecodeError, EncodeError, decode, encode
from shardy._values._compounds import COMPOUNDS, compound_name

from . import frames


def forge(*parts: Any) -> bytes:
    return b"c" + encode(parts)


def replace_one(parts: Any, rng: random.Random, others: list[Any]) -> Any:
    at = rng.randrange(len(parts))
    is_nested = type(parts[at]) in (tuple, list) and parts[at] and rng.random() < 0.8
    new = replace_one(parts[at], rng, others) if is_nested else rng.choice(others)
    return type(parts)([*parts[:at], new, *parts[at + 1 :]])


@unittest.skipUnless(importlib.util.find_spec("pandas"), "this Python lacks pandas")
class FramesTest(unittest.TestCase):
    def setUp(self) -> None:
        self.np = importlib.import_module("numpy")
        self.pd = importlib.import_module("pandas")

    def test_round_trip(self) -> None:
        for at, value in enumerate(frames.examples()):
            with self.subTest(at), warnings.catch_warnings():
                warnings.simplefilter("error")
                frames.assert_same(decode(encode(value)), value)

    def test_refusal_names_the_type(self) -> None:
        cases: dict[str, Any] = {"Sparse": self.pd.arrays.SparseArray([1]), "FramesTest": [self]}
        for name, column in cases.items():
            with self.subTest(name), self.assertRaisesRegex(EncodeError, name):
                encode(self.pd.DataFrame({"a": column}))

    def test_inconsistent_parts_are_refused(self) -> None:
        one = self.np.array([1], "i4")
        index = self.pd.Index([7])
        longer = self.pd.RangeIndex(2)
        cases: list[Any] = [
            ("Series", ("plain", one), longer, None, {}, True),
            ("DataFrame", [([1], ("plain", one))], index, index, {}, True),
            ("DataFrame", [([0], ("plain", one))], longer, index, {}, True),
            ("DataFrame", [], index, longer, {}, True),
            ("MultiIndex", [index], [one], [None], None),
            ("MultiIndex", [range(2**40)], [one], [None], None),
            ("RangeIndex", range(2**40), None, b""),
            ("Index", ("codes", ("category", index, False), one), None),
            ("Index", ("texts", ("string",), ["", "x" * 1000], one), None),
            ("Index", ("masked", ("Int32",), one, self.np.array([], bool)), None),
            ("Timestamp", 0, "s", ("tzfile", "../zoneinfo/UTC")),
            ("BaseOffset", "__loader__", 1, False, {}),
        ]
        for at, parts in enumerate(cases):
            with self.subTest(at), self.assertRaisesRegex(DecodeError, "cannot be built"):
                decode(forge(*parts))

    def test_mutated_parts_raise_only_decode_error(self) -> None:
        values = [value for value in frames.examples() if type(value).__module__.startswith("pandas")]
        others = [None, -1, 2**62, "", "s", (), [], {}, range(2**40), self.np.eye(3)] * 4
        others += frames.columns()
        for seed in range(3000):
            rng = random.Random(seed)
            value = rng.choice(values)
            name = compound_name(value)
            data = forge(name, *replace_one(COMPOUNDS[name].split(value) or (0,), rng, others))
            with self.subTest(seed=seed), contextlib.suppress(DecodeError):
                decode(data)
