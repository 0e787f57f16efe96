"""Tests the codec and the decoding of hostile results."""

import contextlib
import dataclasses
import importlib.util
import random
import subprocess
import sys
import unittest
from typing import Any

from shardy._execution._outcomes import _CATCHABLE, decode_value, remote_error, split_outcomes
from shardy._functions._calls import Code, Setup
from shardy._job._results import Describer
from shardy._values._codec import DecodeError, EncodeError, decode, encode
from shardy._values._layout import Parts

from . import values


@dataclasses.dataclass(frozen=True)
class Pair:
    left: Any
    right: Any

    def swap(self) -> "Pair":
        return Pair(self.right, self.left)


def setup_with(*classes: type) -> Setup:
    return Setup(Code("f", (), (), (), frozenset()), (), b"", dict(enumerate(classes)))


def as_result(value: object) -> bytes:
    """Encode a value as a job does that has received Pair."""
    encoded = Describer({id(Pair): 0}).result(value)
    return encoded if isinstance(encoded, bytes) else b"".join(encoded)


def forge(described: object) -> bytes:
    return encode(object(), lambda _: described)


class CodecTest(unittest.TestCase):
    def test_round_trip(self) -> None:
        for seed in range(2000):
            value = values.generate(random.Random(seed))
            self.assertEqual(values.canonical(decode(encode(value))), values.canonical(value), f"seed {seed}")

    def test_mutated_input_raises_only_decode_error(self) -> None:
        for seed in range(10_000):
            rng = random.Random(seed)
            data = bytearray(encode(values.generate(rng)))
            for _ in range(rng.randint(1, 3)):
                at = rng.randrange(len(data) + 1)
                tag = bytes([rng.choice(b"ifubINTltdszQDcxkorR")])
                data[at : at + rng.randrange(3)] = rng.choice([rng.randbytes(rng.randrange(3)), tag])
            try:
                decode(bytes(data))
            except DecodeError:
                pass
            except Exception as error:
                self.fail(f"seed {seed}: {error!r}")

    def test_expensive_input_is_refused(self) -> None:
        hostile = {
            "nested": b"l\1\0\0\0" * 10_000 + b"N",
            "exceeds the rest": b"l\xff\xff\xff\xff",
            "an integer has more": b"I\0\0\x10\0" + bytes(1 << 20),
            "wrong type": b"c" + encode(("bytearray", 1 << 40)),
            "too large": b"c" + encode(("Fraction", 3**100_000, 7)),
            "same hash": b"s" + encode(tuple(n * sys.hash_info.modulus for n in range(1000)))[1:],
        }
        for message, data in hostile.items():
            with self.subTest(message), self.assertRaisesRegex(DecodeError, message):
                decode(data)

    def test_cycle_is_refused(self) -> None:
        cycle: list[object] = []
        cycle.append(cycle)
        with self.assertRaisesRegex(EncodeError, "contains itself"):
            encode(cycle)

    def test_wrong_number_of_results_is_refused(self) -> None:
        with self.assertRaisesRegex(DecodeError, "2 results for 3 calls"):
            split_outcomes(encode(([1, 2], {})), 3)

    def test_result_cannot_name_a_class_that_was_not_sent(self) -> None:
        setup = Setup(Code("f", (), (), (), frozenset()), (), b"", {})
        for name in (("shardy._pipelines._inputs", "Chunk"), ("this", "s"), 0):
            with self.subTest(name), self.assertRaises(DecodeError):
                decode_value(forge(Parts((name, None))), setup, ())
        self.assertNotIn("this", sys.modules)

    def test_result_cannot_choose_code(self) -> None:
        hostile = {
            "__del__ would run": Parts((1, None)),
            "only its library": Parts((("subprocess", "CompletedProcess"), None)),
            "as a value": ("name", 1, None),
            "not a class": ("name", ("os", "getenv"), None),
            "attribute swap": Parts((0, None), attributes={"swap": 1}),
            "attribute __array_interface__": Parts((0, None), attributes={"__array_interface__": {}}),
            "state of an object": Parts((0, None), state=1),
        }
        for message, described in hostile.items():
            with self.subTest(message), self.assertRaisesRegex(DecodeError, message):
                decode_value(forge(described), setup_with(Pair, subprocess.Popen), ())

    def test_key_with_exponentially_many_paths_is_refused(self) -> None:
        key = Pair(0, 0)
        for _ in range(22):
            key = Pair(key, key)
        with self.assertRaisesRegex(DecodeError, "too much work"):
            decode_value(b"s" + as_result([key])[1:], setup_with(Pair), ())

    def test_mutated_objects_raise_only_decode_error(self) -> None:
        shared = Pair(1, "a")
        samples: list[Any] = [[shared, {shared}, int], OSError(2, "a", "b"), UnicodeDecodeError("a", b"b", 0, 1, "c")]
        if importlib.util.find_spec("numpy"):
            np = importlib.import_module("numpy")
            samples += [np.zeros(1, "U1,M8[s],2f4"), np.array([shared]), np.ma.array([1]), np.random.Philox(1)]
        encodings = list(map(as_result, samples))
        for seed in range(5000):
            rng = random.Random(seed)
            data = bytearray(rng.choice(encodings))
            data[rng.randrange(len(data))] = rng.choice([rng.randrange(256), rng.choice(b"\0\1ifubNltdszcxkorR")])
            with self.subTest(seed=seed), contextlib.suppress(DecodeError):
                decode_value(bytes(data), setup_with(Pair), ())

    def test_exceptions_come_from_the_allow_list(self) -> None:
        for name, kind in _CATCHABLE.items():
            error = remote_error((name, [name], "a\x1b", encode((1,)), "", {}), "f()", "job", setup_with(), ())
            self.assertEqual((isinstance(error, kind), str(error), error.args), (True, "a\\x1b", (1,)))
        error = remote_error(("SystemExit", ["SystemExit"], "", encode(()), "", {}), "f()", "job", setup_with(), ())
        self.assertNotIsInstance(error, SystemExit)
