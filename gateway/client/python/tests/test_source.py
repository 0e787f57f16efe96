"""Tests what the client concludes from a program's text."""

import sys
import unittest
from typing import Any

from shardy import TransferError
from shardy._source import is_defined_in
from shardy._traits import own_traits

from . import deployment, native

ORIGINAL = b"def f(x):\n    if x:\n        x += 1\n        x *= 1000\n    return [x, x, x, x, x]\n"

# Each is a function, a part of its text, and a replacement that changes its meaning.
EDITS = (
    (ORIGINAL, b"1000", b"2000"),
    (ORIGINAL, b"if x", b"if not x"),
    (ORIGINAL, b"    x *=", b"x *="),
    (ORIGINAL, b"f(", b"g("),
    (ORIGINAL, b"f(x)", b"f(*x)"),
    (ORIGINAL, b"[x, x, x, x, x]", b"x, x, x, x, x"),
    (ORIGINAL, b"return", b"raise"),
    (b"f = lambda x: x and 2", b"and", b"or"),
    (b"f = lambda x: dict(a=x)", b"a=", b"b="),
    (b"f = lambda x: f'{x!r}'", b"!r", b"!s"),
    (b"f = lambda x: max(*x)", b"*", b""),
    (b"def g(a, b):\n return lambda x: a - b\nf = g(1, 2)", b"a - b", b"b - a"),
    (b"def f(x):\n x.a\n try:\n  x.b\n except: pass", b"x.a\n try:", b"try:\n  x.a"),
)


def define(text: bytes, later_text: bytes) -> Any:
    """Return the function f of a script whose file has later_text by the time of the submission."""
    path = deployment.directory() / "script.py"
    namespace: dict[str, Any] = {"__name__": "__main__"}
    exec(compile(text, str(path), "exec"), namespace)
    path.write_bytes(later_text)
    return namespace["f"]


class SourceTest(unittest.TestCase):
    def test_only_a_change_of_the_operations_is_an_edit(self) -> None:
        for text, old, new in EDITS:
            with self.subTest(old=old, new=new):
                code = define(text, text).__code__
                self.assertTrue(is_defined_in(code, b"# A comment moves the function.\n" + text))
                self.assertFalse(is_defined_in(code, text.replace(old, new)))

    def test_edited_function_of_a_script_is_refused(self) -> None:
        for text, old, new in EDITS:
            with self.subTest(old=old, new=new):
                native.prepare(define(text, text + b"  # A comment is no edit.")).setup()
                with self.assertRaisesRegex(TransferError, "has changed since|function f is not in"):
                    native.prepare(define(text, text.replace(old, new))).setup()

    def test_imports_of_a_script_do_not_make_its_function_look_edited(self) -> None:
        # Python 3.13 copies a short last statement into both branches, but a call on an imported name is too long.
        text = b"import gc\ndef f(x):\n if x: x = 1\n else: x = 2\n return gc.get_debug()"
        self.assertEqual(native.run_batch(define(text, text), [1])[0], [0])

    @unittest.skipIf(sys.version_info < (3, 11), "code objects have no qualified names")
    def test_equal_method_of_another_class_does_not_hide_an_edit(self) -> None:
        text = b"class A:\n def f(x): return 1\nclass B:\n def f(x): return 1\nf = A.f"
        self.assertFalse(is_defined_in(define(text, text).__code__, text.replace(b"1", b"2", 1)))

    def test_only_numbers_of_the_system_count_as_error_numbers(self) -> None:
        for text in (b"e.errno != 17", b"e.errno in (2, 20)", b"return name, e.errno"):
            self.assertIn("error number", own_traits(text), text)
        for text in (b"e.errno == 1062", b"return e.errno == errno.EEXIST", b"return errno.errorcode[e.errno]"):
            self.assertNotIn("error number", own_traits(text), text)
