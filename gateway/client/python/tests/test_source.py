"""Tests what the client concludes from a program's text."""

import unittest

from shardy._source import is_defined_in
from shardy._traits import own_traits

ORIGINAL = b"def f(x):\n    if x:\n        x += 1\n        x *= 1000\n    return [x, x, x, x, x]\n"


class SourceTest(unittest.TestCase):
    def test_only_a_change_of_the_operations_is_an_edit(self) -> None:
        code = compile(ORIGINAL, "module.py", "exec").co_consts[0]
        self.assertTrue(is_defined_in(code, b"# A comment moves the function.\n" + ORIGINAL))
        for old, new in ((b"1000", b"2000"), (b"if x", b"if not x"), (b"    x *=", b"x *="), (b"f(", b"g(")):
            self.assertFalse(is_defined_in(code, ORIGINAL.replace(old, new)), new)

    def test_only_numbers_of_the_system_count_as_error_numbers(self) -> None:
        for text in (b"e.errno != 17", b"e.errno in (2, 20)", b"return name, e.errno"):
            self.assertIn("error number", own_traits(text), text)
        for text in (b"e.errno == 1062", b"return e.errno == errno.EEXIST", b"return errno.errorcode[e.errno]"):
            self.assertNotIn("error number", own_traits(text), text)
