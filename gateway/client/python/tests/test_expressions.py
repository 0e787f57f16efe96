"""Tests SymPy's expressions as results."""

import contextlib
import importlib.util
import random
import unittest
from typing import Any

from shardy._execution._outcomes import decode_value
from shardy._values._codec import DecodeError

from .test_codec import as_result, forge, setup_with

EXAMPLES = """x + 2*y**(1/3); -1.5*x; 0.0; pi.evalf(50); 7**99; I*oo; sin(x)/E; f(x).diff(x); Integral(x, (x, 0, 1));
Eq(x, 1); Piecewise((x, x > 1), (0, True)); sin(x).series(x, 0, 3); FiniteSet(1, x); Poly(x**2/3); Matrix([1, x]);
CRootOf(x**5 - x - 1, 0); Max(x, y); And(x > 1, y > 1); Sum(x, (x, 1, 3)); solveset(sin(x), x); Subs(f(x), x, 0);
hyper([1], [2], x); Symbol('p', positive=True); Point(1, 2); Interval(0, 1); Abs(x); {x: sqrt(2)}""".split(";")


def read(data: bytes) -> Any:
    return decode_value(data, setup_with(), ["sympy"])


@unittest.skipUnless(importlib.util.find_spec("sympy"), "this Python lacks SymPy")
class ExpressionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.sympy = importlib.import_module("sympy")
        self.values = [self.sympy.sympify(text.strip()) for text in EXAMPLES]

    def test_round_trip(self) -> None:
        for value in self.values:
            with self.subTest(str(value)):
                result = read(as_result(value))
                self.assertEqual((result, self.sympy.srepr(result)), (value, self.sympy.srepr(value)))

    def test_power_is_not_evaluated(self) -> None:
        power = self.sympy.Pow(2, 3, evaluate=False)
        self.assertEqual(read(as_result(power)).args, (2, 3))

    def test_result_cannot_contain_code(self) -> None:
        hostile = [
            ("symbol", "print(1)", None, ()),
            ("undefined", "eval", ()),
            ("matrix", "MutableDenseMatrix", 1, 1, "print(1)"),
            ("node", "sympy.core.add", "Add", ("_args", ("tuple", "print(1)"))),
            ("node", "sympy.core.sympify", "sympify"),
            ("node", "sympy.core.symbol", "Symbol"),
        ]
        for tree in hostile:
            with self.subTest(tree), self.assertRaisesRegex(DecodeError, "cannot be built"):
                read(forge(("expression", None, tree)))

    def test_mutated_expressions_raise_only_decode_error(self) -> None:
        encodings = list(map(as_result, self.values))
        for seed in range(2000):
            rng = random.Random(seed)
            data = bytearray(rng.choice(encodings))
            data[rng.randrange(len(data))] = rng.randrange(256)
            with self.subTest(seed=seed), contextlib.suppress(DecodeError):
                read(bytes(data))
