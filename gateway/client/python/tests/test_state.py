"""Tests what a function sends, and that the calls of one batch share no state. The job's code runs natively."""

import collections
import dataclasses
import functools
import importlib
import sys
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

from shardy._values import _codec

from . import deployment
from .native import prepare, run_batch


def sent_bytes(function: Callable[..., Any], *args: object) -> bytes:
    prepared = prepare(function)
    argument = prepared.argument(args, {})
    setup = prepared.setup()
    return _codec.encode((argument, setup.steps, setup.function, setup.code.large_steps))


class StateTest(unittest.TestCase):
    def module(self, source: str) -> Any:
        root = deployment.directory()
        (root / "own_module.py").write_text(source)
        self.addCleanup(sys.modules.pop, "own_module")
        with mock.patch.object(sys, "path", [str(root), *sys.path]):
            return importlib.import_module("own_module")

    def test_late_changes_to_a_large_value_are_undone(self) -> None:
        def work(rows: list[list[int]], n: int) -> int:
            if n % 7 == 6:
                rows[n].append(n)
            return sum(map(len, rows))

        values, notes = run_batch(functools.partial(work, [[] for _ in range(3000)]), range(40))
        self.assertEqual(values, [int(n % 7 == 6) for n in range(40)])
        self.assertNotIn("global", notes)

    def test_large_value_that_is_only_read_is_built_once(self) -> None:
        class Table(list[int]):
            def __setstate__(self, _: object) -> None:
                vars(sys)["builds"] = vars(sys).get("builds", 0) + 1

        table = Table(range(10_000))
        vars(table)["name"] = "squares"
        self.assertEqual(run_batch(lambda n: table[n] * vars(sys)["builds"], range(20))[0], list(range(20)))

    def test_globals_defaults_and_library_settings_start_again(self) -> None:
        module = self.module(
            "import decimal\n"
            "total = 0\n"
            "numbers = (n for n in range(100))\n"
            "class Node:\n"
            "    count = 0\n"
            "def work(n, seen=[]):\n"
            "    global total\n"
            "    total += 1\n"
            "    Node.count += 1\n"
            "    seen.append(n)\n"
            "    decimal.getcontext().prec += 1\n"
            "    return total, Node.count, len(seen), decimal.getcontext().prec, next(numbers)\n"
        )
        module.total = 10
        values, notes = run_batch(module.work, range(6))
        self.assertEqual(values, [(11, 1, 1, 29, 0)] * 6)
        self.assertEqual(set(notes["global"]), {"total", "Node.count", "a default of work", "numbers"})

    def test_only_reachable_variables_of_a_module_are_sent(self) -> None:
        module = self.module("KEY = UNIT = ''\ndef unit():\n    return UNIT\n")
        module.KEY = "private"
        module.UNIT = "public"
        for function in (module.unit, lambda: module.UNIT):
            self.assertIn(b"public", sent_bytes(function))
            self.assertNotIn(b"private", sent_bytes(function))

    def test_withheld_attribute_is_never_sent(self) -> None:
        hooks = {
            "__getstate__": lambda self: {"shown": self.shown},
            "__reduce__": lambda self: (type(self), (), {"shown": self.shown}),
        }
        bases = object, dict, list, str, Exception, collections.OrderedDict, dataclasses.make_dataclass("Data", [])
        for name, hook in hooks.items():
            for base in bases:
                value = type("Holder", (base,), {name: hook, "method": lambda self: 0})()
                vars(value).update(shown="public", hidden="private")
                for data in (sent_bytes(len, [value]), sent_bytes(value.method), sent_bytes(lambda v=value: v)):
                    self.assertEqual((b"public" in data, b"private" in data), (True, False), (name, base))

    def test_long_chain_keeps_its_links(self) -> None:
        class Node:
            def __init__(self, following: Any) -> None:
                self.following = following

        first = last = Node(None)
        for _ in range(2999):
            first = Node(first)
        last.following = first
        node = start = run_batch(lambda node: node, [first])[0][0]
        self.assertEqual([(node := node.following) is start for _ in range(3000)], [False] * 2999 + [True])
