"""Tests the import of modules that need a package which a job lacks."""

import importlib.util
import sys
import types
import unittest
from typing import Any
from unittest import mock

import shardy
from shardy import _notices

from . import deployment, native

SETUP = "def setup():\n    psutil.cpu_count()\n    gc.enable()\n"


@unittest.skipUnless(importlib.util.find_spec("psutil"), "this Python lacks psutil")
class PlaceholderTest(unittest.TestCase):
    def call(self, text: str, head: str = "import functools, gc, logging, psutil\ndef f(x): return x\n") -> Any:
        directory = deployment.directory()
        (directory / "planned.py").write_text(head + text)
        with mock.patch.object(sys, "path", [str(directory), *sys.path]):
            try:
                return native.run_batch(importlib.import_module("planned").f, [1])
            finally:
                del sys.modules["planned"]

    def test_lost_effects_are_noted(self) -> None:
        for text in (
            "g = functools.singledispatch(f)\n@g.register(int)\ndef _(x, n=psutil.cpu_count()): pass",
            "class Base: pass\nclass Plugin(Base): n = psutil.cpu_count()",
            "X = f(psutil.cpu_count())",
            "setattr(f, 'n', psutil.cpu_count())",
            "def g(): f.n = psutil.cpu_count()\nX = g()",
            SETUP + "setup()",
            SETUP + "DONE = setup()",
        ):
            self.assertIn("effects", self.call(text)[1], text)

    def test_statements_without_effects_are_quiet(self) -> None:
        text = "def count(): return psutil.cpu_count()\nN = count()\npsutil.cpu_count()\nlogging.root.debug(str(N))\n"
        self.assertNotIn("effects", self.call(text + "@functools.cache\ndef g(n=N + 1): pass")[1])

    def test_placeholder_does_not_select_a_branch(self) -> None:
        tests = "N is None", "callable(N)", "isinstance(N, int)", "hasattr(psutil, 'other')"
        for text in ("def f(x, n=N): return n is None", *(f"if {test}:\n    def f(x): return 0" for test in tests)):
            self.assertRaisesRegex(shardy.RemoteError, "cannot be used", self.call, "N = psutil.cpu_count()\n" + text)

    def test_optional_import_is_not_replaced_with_an_equal_one(self) -> None:
        text = "try: import psutil\nexcept ImportError: psutil = None\ndef g(): import psutil\n"
        self.assertEqual(self.call(text + "def f(x): return not psutil or psutil.cpu_count() > 0", head="")[0], [True])

    def test_note_may_name_a_module_without_a_spec(self) -> None:
        notices = _notices.Notices({})
        with mock.patch.dict(sys.modules, made=types.ModuleType("made")):
            notices.add_notes("f", (), {"module": ["made"]})
        self.assertWarnsRegex(shardy.PlatformWarning, "made", notices.show)
