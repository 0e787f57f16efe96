"""Tests the import of modules that need a package which a job lacks."""

import contextlib
import functools
import importlib.util
import os
import random
import subprocess
import sys
import types
import unittest
import warnings
from collections.abc import Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._analysis import _singletons, _traits
from shardy._execution import _notices, _plugins
from shardy._functions import _calls

from . import deployment, native

SETUP = "def setup():\n    psutil.cpu_count()\n    gc.enable()\n"
DATACLASS = "from dataclasses import asdict, dataclass, field\n@dataclass\nclass C:\n    n: int = psutil.cpu_count()\n"


@contextlib.contextmanager
def imported(text: str) -> Iterator[Any]:
    """Import a text as the only module of a program. The tests' own modules would count as its parts otherwise."""
    directory = deployment.directory()
    (directory / "planned.py").write_text(text)
    with mock.patch.object(sys, "path", [str(directory), *sys.path]), mock.patch("shardy._analysis._modules.is_own", "planned".__eq__):
        try:
            yield importlib.import_module("planned")
        finally:
            del sys.modules["planned"]


@unittest.skipUnless(importlib.util.find_spec("psutil"), "this Python lacks psutil")
class PlaceholderTest(unittest.TestCase):
    def call(self, text: str, head: str = "import functools, gc, logging, psutil\ndef f(x): return x\n") -> Any:
        with imported(head + text) as module:
            values, notes = native.run_batch(module.f, [1])
            notes["stored"] = [name for detail in notes.get("stored", ()) for name in _singletons.stored_singletons(detail)]
            return values, {kind: found for kind, found in notes.items() if found and kind != "ticks"}  # A real clock runs.

    def test_lost_effects_are_noted(self) -> None:
        for text in (
            "g = functools.singledispatch(f)\n@g.register(int)\ndef _(x, n=psutil.cpu_count()): pass",
            "class Base(dict): pass\nclass Plugin(Base): n = psutil.cpu_count()",
            "def g(n): gc.enable()\nX = g(psutil.cpu_count())",
            "def g(n): gc.enable()\nX = g(n=psutil.POSIX + 1)",
            "X = psutil.cpu_count(), gc.enable()",
            "X = [hook() for hook in [gc.enable] * psutil.cpu_count()]",
            "HOOKS = [gc.enable]\nfor hook in HOOKS * psutil.cpu_count(): hook()",
            "def g(): return psutil.cpu_count() and gc.enable()\nX = g()",
            "def g(n=psutil.cpu_count()): gc.enable()\ng()",
            "class C(dict): n = psutil.cpu_count(); gc.enable()",
            "if psutil.POSIX: import colorsys",
            "A = B = []\nA.append(psutil.cpu_count())\ndef f(x, n=len(B)): return n",
            "I = iter([1, 2])\nX = psutil.cpu_count() + next(I)",
            "setattr(f, 'n', psutil.cpu_count())",
            "def g(): f.n = psutil.cpu_count()\nX = g()",
            DATACLASS + "    k: None = field(default_factory=gc.enable)\nX = C(psutil.cpu_count())",
            DATACLASS + "    def __post_init__(self): gc.enable()\nX = C(psutil.cpu_count())",
            DATACLASS + "    seen = []\n    def __post_init__(self): self.seen += [1]\nX = C(psutil.cpu_count())",
            "class C:\n    def __post_init__(self): self.n = 1\nX = psutil.cpu_count() and C.__post_init__(f)",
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

    def test_plain_data_and_pure_definitions_are_quiet(self) -> None:
        for text in (
            "import math, os\nX = f(math.sqrt(psutil.cpu_count())), os.path.join('a', 'b')",
            DATACLASS + "    k: list = field(default_factory=list)\nD = asdict(C())\ndef f(x): return D['n'] and x",
            DATACLASS + "    def __post_init__(self): self.k = self.n + 1\nX = C()",
            "T = {}\nfor n in range(2): T[n] = psutil.cpu_count()",
            "class C:\n    def __init__(self, n): self.n = n\nX = C(psutil.cpu_count())",
            "class C(psutil.Process):\n    def __init__(self): self.n = 1\n    def g(self): gc.enable()\nX = C()",
        ):
            self.assertEqual(self.call(text), ([1], {}), text)

    def test_placeholder_is_noticed_behind_other_names(self) -> None:
        head = "import psutil, types\nN = psutil.cpu_count()\ndef f(x, n=N):\n    m = n\n    s = types.SimpleNamespace(n=n)\n"
        for test in ("m is None", "None is s.n", "callable(s.n)", "type([m][0])", "match m:\n        case None: pass"):
            self.assertRaisesRegex(shardy.RemoteError, "cannot be used", self.call, f"    {test}", head)
        self.assertEqual(self.call("def f(x): return psutil is None"), ([False], {}))

    def test_library_gets_the_value_of_a_constant(self) -> None:
        head = (
            "import operator, psutil, typing\nfrom psutil import WINDOWS\nT = typing.TypeVar('T')\nN = psutil.cpu_count() < 0\n"
            "D = {'n': N}\nclass C: m = psutil.cpu_count() < 0\nP = psutil.cpu_count() and not __file__\n"
        )
        text = "def f(x, v=(N, WINDOWS, D['n'], C.m, P)): return [operator.is_(one, False) for one in v]"
        self.assertEqual(self.call(text, head), ([[True] * 5], {}))

    def test_shared_value_keeps_its_identity(self) -> None:
        self.assertEqual(self.call("A = B = [1, 2]\ndef f(x): return A is B, A, B"), ([(True, [1, 2], [1, 2])], {}))

    def test_constant_follows_a_reload(self) -> None:
        with imported("import psutil\nG = psutil.cpu_count() > 0\ndef f(x, g=G): return g") as module:
            first = native.prepare(module.f)
            self.assertEqual(native.run_prepared(first, [1], [])[0], [True])
            with mock.patch("psutil.cpu_count", return_value=0):
                importlib.reload(module)
            self.assertEqual(native.run_prepared(_calls.Function(first._preparer, module.f), [1], [])[0], [False])

    def test_stored_placeholder_of_a_singleton_is_noted(self) -> None:
        head = "import psutil, sys\nN = psutil.cpu_count() and None\nD = {'n': [None], 'k': psutil.cpu_count()}\n"
        for value, later, names in (
            ("D['n'][0]", "", ["planned.D.n.0"]),
            ("psutil.POSIX", "", ["planned.psutil.POSIX"]),
            ("N", "N = True", ["planned.N"]),
            ("N", "def g(): global N; N = True", ["planned.N"]),
            ("N", "def g(module): module.N = True", ["planned.N"]),
            ("N", "def g(module, name): setattr(module, name, True)", ["planned.N"]),
            ("D['k']", "N = True", None),
        ):
            self.assertEqual(self.call(f"def f(x, v={value}): pass\n{later}", head)[1].get("stored"), names, (value, later))
        self.assertEqual(self.call("def f(x): return D['n'][0]", head), ([None], {}))

    def test_stored_placeholder_is_quiet_if_the_call_cannot_get_it(self) -> None:
        for text in (
            "def g(k=psutil.AF_LINK): 'Text.'\nassert g.__doc__",
            "from psutil import AF_LINK",
            "class C:\n    def g(self, k=psutil.POSIX): pass",
            "K = {'a': psutil.POSIX}\ndef f(x): return K['a'] and x",
            "M = psutil.virtual_memory()\ndef f(x, n=M.total): return x",
            "G = psutil.cpu_count() < 0\ndef g(self): self.G = 1\ndef f(x, g=G): return g or x",
        ):
            self.assertEqual(self.call(text), ([1], {}), text)

    def test_code_for_the_clients_machine_may_fail(self) -> None:
        head = "import psutil, sys\ndef read(): return 1 / ('unittest' in vars(sys)['modules'])\n"
        for text in (
            "G = psutil.cpu_count() > 0\nN = read() if G else 0\ndef f(x): return N",
            "class C:\n    k = psutil.cpu_count()\n    n = read()\ndef f(x): return C.n",
        ):
            self.assertEqual(self.call(text, head)[0], [1], text)

    def test_class_of_settings_outlives_one_attribute(self) -> None:
        for text in (
            "class C:\n    process = psutil.Process()\n    size = 4",
            "class B(object): size = 4\nclass C(B): process: psutil.Process = psutil.Process()",
            "import dataclasses\n@dataclasses.dataclass\nclass D:\n    n: int = psutil.cpu_count()\n    size: int = 3\ndef C(): return D(1, 4)",
        ):
            self.assertEqual(self.call(text + "\ndef f(x): return C().size"), ([4], {}), text)
        text = "import enum\nclass E(enum.Enum): A = psutil.cpu_count()\ndef f(x): return len(E)"
        self.assertRaisesRegex(shardy.RemoteError, "cannot be used", self.call, text)

    def test_parser_of_beautiful_soup_matters_unless_it_is_named(self) -> None:
        named = b"BeautifulSoup(text, 'html.parser')\n"
        for source, count in ((named, 0), (named + b"BeautifulSoup(text)", 1), (b"", 1)):
            notices = _notices.Notices({"lxml": "it is native"})
            notices.add_notes("f", _traits.own_traits(source), {"optional": ["lxml bs4"]})
            with warnings.catch_warnings(record=True) as caught:
                warnings.simplefilter("always")
                notices.show()
            self.assertEqual(len(caught), count, source)

    def test_notes_of_a_liar_raise_no_error(self) -> None:
        pieces = "sys os path modules __doc__ attribute encoding format image 0 -1 99 ² \0 \ud800 . . \t \t \t".split(" ") + [" "] * 3
        draw = random.Random(1)
        details = ["".join(draw.choices(pieces, k=draw.randint(1, 6))) for _ in range(20_000)]
        found = {name for detail in details for name in (*_singletons.stored_singletons(detail), *_plugins.extensions(detail))}
        self.assertEqual(found, set())

    @mock.patch("shardy._execution._plugins._looked_up", set())
    def test_workers_cannot_fill_the_cache_of_encodings(self) -> None:
        with mock.patch("codecs.lookup", side_effect=LookupError) as lookup:
            found = [text for n in range(_plugins.MAX_ENCODINGS + 1) for text in _plugins.extensions(f"encoding e{n}")]
        self.assertEqual(lookup.call_count, _plugins.MAX_ENCODINGS)
        self.assertRegex("\n".join(found), "^more than .* encodings.*$")

    def test_library_cannot_ask_for_the_class_of_a_variable(self) -> None:
        text = "N = psutil.cpu_count()\ndef f(x, n=next(map(isinstance, [N], [int]))): return n"
        self.assertRaisesRegex(shardy.RemoteError, "cannot be used", self.call, text)

    def test_annotations_are_not_uses(self) -> None:
        text = (
            "import dataclasses, typing\nProcess = None\nclass P(psutil.Process): pass\nAlias = typing.Optional[P]\n"
            "@dataclasses.dataclass\nclass C:\n    p: psutil.Process | None = None\n    q: Alias = None\n    r: P = None\n"
            "def f(x: psutil.Process, y: typing.List[P] = ()) -> psutil.Process: return C().p"
        )
        self.assertEqual(self.call(text), ([None], {}))

    def test_search_for_loaded_module_is_noted(self) -> None:
        for test in ("'psutil' in sys.modules", "bool(sys.modules.get('psutil'))", "'psutil' in modules"):
            text = f"import sys\ndef f(x):\n    from sys import modules\n    return {test}"
            self.assertEqual(self.call(text)[1], {"loaded": ["psutil"]}, test)

    @mock.patch.dict(os.environ)
    def test_statement_that_fails_without_a_variable_gets_the_clients_value(self) -> None:
        run = functools.partial(subprocess.check_output, env=dict(os.environ))
        os.environ["COUNT"] = "3"
        for text, notes in {
            "N = int(os.getenv('COUNT'))": {},
            "def read(name): return os.environ.get(name).strip()\nN = int(read('COUNT'))": {},
            "TEXT = os.getenv('COUNT')\nN = int(TEXT)": {"environment": ["COUNT"]},
        }.items():
            with mock.patch.object(subprocess, "check_output", run):
                self.assertEqual(self.call(text, "import os\ndef f(x): return N\n"), ([3], notes), text)

    def test_optional_import_is_not_replaced_with_an_equal_one(self) -> None:
        text = "try: import psutil\nexcept ImportError: psutil = None\ndef g(): import psutil\n"
        self.assertEqual(self.call(text + "def f(x): return not psutil or psutil.cpu_count() > 0", head="")[0], [True])

    def test_import_that_a_library_catches_is_reported_unless_it_is_an_accelerator(self) -> None:
        _, notes = self.call("import pydoc\ndef f(x): pydoc.safeimport('numexpr'), pydoc.safeimport('made')")
        notices = _notices.Notices({})
        with mock.patch.dict(sys.modules, made=types.ModuleType("made"), numexpr=types.ModuleType("numexpr")):
            notices.add_notes("f", (), notes)
            self.assertIn("on the client", notices.import_advice(ImportError("install made"), notes))
        self.assertWarnsRegex(shardy.PlatformWarning, "because pydoc did not find made", notices.show)

    def test_advised_filter_silences_a_caught_import(self) -> None:
        for action in ("error", "ignore"):
            notices = _notices.Notices({})
            with warnings.catch_warnings(), self.assertNoLogs("shardy.platform"):
                warnings.simplefilter(action)
                warnings.filterwarnings("ignore", ".* did not find")
                notices.add_notes("f", (), {"optional": ["psutil library"]})
                notices.show()

    def test_note_may_name_a_module_without_a_spec(self) -> None:
        notices = _notices.Notices({})
        with mock.patch.dict(sys.modules, made=types.ModuleType("made")):
            notices.add_notes("f", (), {"module": ["made"]})
        self.assertWarnsRegex(shardy.PlatformWarning, "made", notices.show)
