"""Tests what the client concludes from a program's text."""

import inspect
import os
import sys
import unittest
from typing import Any

from shardy import TransferError
from shardy._analysis._definitions import is_defined_in
from shardy._analysis._traits import own_traits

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
    (ORIGINAL, b"f(x)", b"f(*, x)"),
    (ORIGINAL, b"return", b"raise"),
    (b"f = lambda x: x and 2", b"and", b"or"),
    (b"f = lambda x: dict(a=x)", b"a=", b"b="),
    (b"f = lambda x: f'{x!r}'", b"!r", b"!s"),
    (b"f = lambda x: min(x, key=lambda y: -y)", b"-y", b"y"),
    (b"def f(x):\n class A: n = 1", b"1", b"2"),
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
                function = define(text, text)
                self.assertTrue(is_defined_in(function, b"# A comment moves the function.\n" + text))
                self.assertFalse(is_defined_in(function, text.replace(old, new)))

    def test_edited_function_of_a_script_is_refused(self) -> None:
        for text, old, new in EDITS:
            with self.subTest(old=old, new=new):
                native.prepare(define(text, text + b"  # A comment is no edit.")).setup()
                with self.assertRaisesRegex(TransferError, "has changed since|function f is not in"):
                    native.prepare(define(text, text.replace(old, new))).setup()

    def test_rest_of_a_script_does_not_make_its_function_look_edited(self) -> None:
        # Python 3.13 copies a short last statement into both branches, but a call on an imported name is too long.
        text = b"import gc\ndef f(x):\n if x: x = 1\n else: x = 2\n return gc.get_debug()"
        self.assertEqual(native.run_batch(define(text, text.replace(b" = ", b"=")), [1])[0], [0])
        # From Python 3.12 on, any mention of super at the top level changes how its calls are compiled.
        text = b"parent = super\ndef f(x): return super(bool, x).__repr__()"
        self.assertEqual(native.run_batch(define(text, text), [True])[0], ["1"])

    def test_module_with_an_equal_body_can_still_be_edited(self) -> None:
        for text, old, new in (
            (b"class A:\n def f(x): return 1\nclass B:\n def f(x): return 1\nf = A.f", b"1", b"2"),
            (b"f = lambda x: 1\ng = lambda x: 1", b"1", b"2"),
            (b"def f(x): return 1\n", b"\n", b"\ndef f(x): return 2"),
            (b"class A:\n def f(x): return 1;\nf = A.f", b";", b"\n def f(x): return 2"),
            (b"from functools import cache\n@cache\ndef g(): 1;\nf = g.__wrapped__", b";", b"\n@cache\ndef g(): 1 / 0"),
            (b"from functools import cache\n@cache\n@cache\ndef g(): 1;\nf = g.__wrapped__.__wrapped__", b";", b"\ndef g(): 1 / 0"),
            (b"from functools import wraps\n@wraps(abs)\ndef f(x): return 1;", b";", b"\ndef f(x): return 2"),
            (b"class A:\n def __f(x): return 1;\nf = A._A__f", b";", b"\n def __f(x): return 2"),
            (b"def f(n=10**5000): pass", b"5000", b"3"),
            (b"def f(n=10**3): pass", b"3", b"5000"),
            (b"def f(n=(1, 10**5000)): pass", b"5000", b"5001"),
            (b"def f(): return 0x" + b"1" * 5000, b"1", b"2"),
            (b"def f(n='a' * 10**1): pass", b"**1", b"**18"),
            (b"def f(n=1000): pass", b"1000", b"10**6"),
            (b"def f(n=10**3): pass", b"3", b"12"),
            (b"def f(x, y=-1, z=len): pass", b"1", b"2"),
            (b"def f(x, *, y, z=('a',)): pass", b"'a'", b"'b'"),
        ):
            self.assertTrue(is_defined_in(define(text, text), text), text)
            self.assertFalse(is_defined_in(define(text, text), text.replace(old, new, 1)), text)

    def test_equal_lambda_on_the_same_line_does_not_hide_an_edit(self) -> None:
        text = b"f, g = lambda x: x + 1, lambda x: x + 1"
        self.assertTrue(is_defined_in(define(text, text), text + b"0"))
        if sys.version_info >= (3, 11):  # Earlier versions do not record columns.
            self.assertFalse(is_defined_in(define(text, text), text.replace(b"1", b"22", 1)))

    def test_wrapper_is_told_from_a_function_of_its_name(self) -> None:
        start = b"from functools import wraps\ndef d(g):\n @wraps(g)\n def f(): return g()\n return f\n"
        for text in start + b"def f(): return 1\nf = d(abs)", start + b"@d\ndef f(): return 1":
            self.assertTrue(is_defined_in(define(text, text), text), text)
        self.assertFalse(is_defined_in(inspect.unwrap(define(text, text)), text + b"\n@d\ndef f(): return 2"))

    @unittest.skipIf(sys.version_info < (3, 11), "code has no qualified name")
    def test_redefinition_of_a_wrapping_method_is_an_edit(self) -> None:
        text = b"from functools import wraps\nclass A:\n @wraps(abs)\n def m(x): return 1;\nf = A.m"
        self.assertTrue(is_defined_in(define(text, text), text))
        self.assertFalse(is_defined_in(define(text, text), text.replace(b";", b"\n def m(x): return 2")))
        text = b"from functools import wraps\ndef g(): return 1\nf = g\nclass A:\n @wraps(f)\n def g(): return f()\ng = A.g"
        self.assertTrue(is_defined_in(define(text, text), text))
        self.assertFalse(is_defined_in(define(text, text), text + b"\ndef g(): return 2"))

    def test_renaming_a_replaced_definition_ends_the_warning(self) -> None:
        start = b"from functools import wraps\ndef g(): return 1\nf = g\ndef g(): return 2\n"
        ends = [b"g = f", b"g = wraps(f)(lambda: f())"]
        if sys.version_info >= (3, 11):  # Earlier versions take the method for a later definition of g.
            ends.append(b"class A:\n @wraps(f)\n def g(): return f()\ng = A.g")
        for text in (start + end for end in ends):
            self.assertFalse(is_defined_in(define(text, text), text), text)
            renamed = text.replace(b"g(): return 2", b"h(): return 2")
            self.assertTrue(is_defined_in(define(renamed, renamed), renamed), text)

    def test_redefinition_before_an_assignment_is_an_edit(self) -> None:
        for end in (
            b"#\ng = cache(g)",
            b"#\nh = cache(g)\ng = h",
            b"#\nif not f: g = f",
            b"def make(): return cache(g)\n#\ng = make()",
            b"def pick(): return fast or f\n#\nfast = g\ng = pick()",
            b"#\ng = globals().get('g', f)",
            b"versions = [g]\n#\nversions.append(g)\ng = versions[-1]",
        ):
            text = b"from functools import cache\ndef g(): return 1\nf = g\n" + end
            self.assertTrue(is_defined_in(define(text, text), text), end)
            self.assertFalse(is_defined_in(define(text, text), text.replace(b"#", b"def g(): return 2")), end)

    def test_module_with_the_same_meaning_is_not_edited(self) -> None:
        for text, old, new in (
            (b"def f(x):\n pass\n return x", b" pass\n", b""),
            (b"class __autoreload_class__:\n def f(x): pass\nf = __autoreload_class__.f", b"__autoreload_class__", b"A"),
            (b"class A:\n @property\n def p(x): return 1\n @p.setter\n def p(x, y): pass\nf = A.p.fget", b"", b""),
            (b"def f(n=1000, limit=10**5000): pass", b"1000", b"10**3"),
            (b"from functools import wraps\ndef d(g): return wraps(g)(lambda: g())\n@d\ndef f(): pass", b"", b""),
            (b"def g(): return 1\nf = g\ng = lambda: 2\ng.__wrapped__ = g", b"", b""),
            (b"from functools import wraps\ndef g(): return 1\nf = g\n@wraps(f)\ndef g(): return f() + 1", b"", b""),
            (b"from functools import wraps\ndef g(): return 1\nf = g\n@wraps(f)\ndef g(): f()\ng.__qualname__ = 'A.g'", b"", b""),
            (b"def f(seen=[]): seen.append(1)\nf()", b"", b""),
            (b"def f(): return 1\nif not f:\n def f(): return 2", b"", b""),
            (b"def g(): return 1\nf = g\ndef g(): return 2", b"", b""),
        ):
            self.assertTrue(is_defined_in(define(text, text), text.replace(old, new)), text)

    def test_no_function_of_an_annotated_class_is_edited(self) -> None:
        text = b"class f:\n n: int\n def method(self): pass"
        functions = filter(inspect.isfunction, vars(define(text, text)).values())
        count = 2 if sys.version_info >= (3, 14) else 1  # The second one computes the annotations.
        self.assertEqual([is_defined_in(function, text) for function in functions], [True] * count)

    def test_text_of_a_system_error_is_noted(self) -> None:
        def describe(form: str) -> str:
            try:
                return os.readlink("nowhere")
            except OSError as error:
                return form.format(error)

        for form, is_noted in (("{}", True), ("{!r}", True), ("{.strerror}", False)):
            self.assertEqual("error number" in native.run_batch(describe, [form])[1], is_noted, form)

    def test_only_numbers_of_the_system_count_as_error_numbers(self) -> None:
        for text in (
            *(b"e.errno != 17", b"e.errno in (2, 20)", b"return name, e.errno", b"e.errno == 110", b"code = e.errno"),
            *(b"e.errno in IGNORED", b"OSError(2, 'gone')", b"OSError(errno.ENOSPC, 'full')", b"f().errno == 2"),
            *(b"getattr(e, 'errno', None) == 2", b"f'{e.errno=}'", b"f'{e.errno = :3}'"),
            *(b"e.errno in (errno.EACCES, 2)", b"e.errno in (10061, 111)"),
        ):
            self.assertIn("error number", own_traits(text), text)
        for text in (
            *(b"e.errno == 1062", b"return e.errno == errno.EEXIST", b"return errno.errorcode[e.errno]"),
            *(b"return os.strerror(e.errno)", b"e.errno not in (\n errno.EIO,)", b"self.errno = 1", b"e.errno is None"),
            *(b"OSError(errno.EIO, os.strerror(errno.EIO))", b"getattr(e, 'errno', None) == errno.EIO"),
            *(b"e.errno in {errno.EIO,  # 5\n errno.EPERM}", b"e.errno in [1062, errorcode.ER_DUP_KEY]"),
        ):
            self.assertNotIn("error number", own_traits(text), text)
