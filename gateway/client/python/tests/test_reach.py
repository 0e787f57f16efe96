"""Tests that only the reached parts of the user's modules are sent, and that no result changes. Jobs run natively."""

import ast
import logging
import os
import random
import sys
import unittest
from pathlib import Path
from unittest import mock

from shardy._analysis import _effects, _installed, _reach

from .test_credentials import DOUBLE, Outcome, run

# No rule for credentials recognises these values.
PRIVATE = """
HOOK = 'https://hooks.example/' + §
SALT: bytes = b§; PEPPER = SALT.hex()
DB = dict(user='me', pwd=§)
DB['other'] = §
SUBJECTS = [('Ann', §)]
SUBJECTS.append(('Bob', §))
BY_NAME = {name: x for name, x in SUBJECTS}
OWNER = os.getenv('OWNER', §)
if not OWNER:
    raise ValueError
if os.name:
    SITE = §
elif RATE:
    SITE = §
def env(name, default=None): return os.environ.get(name, default)
RATE = int(env('R', '2'))
SEED = env('S', §)
from pathlib import Path
BASE = Path(__file__).resolve().parent
DATA = BASE / 'data'
STORE = dict(file=DATA / 'a', pwd=§)
class Table:
    def query(self, text): return 2
# The old one was §.
@dataclasses.dataclass
class Subject:
    name: str = §
FIRST = Subject(§)
def notify(text=§):
    import smtplib
    smtplib.SMTP(HOOK).send(§)
if __name__ == '__main__':
    notify(§)
"""
CALLERS = (
    "import settings\nf = lambda x: settings.DATA.name and 42",
    "import settings, sys\nf = lambda x: 'ipykernel' in sys.modules or settings.RATE * x",
    "from work import f\n---- work.py\nfrom settings import Table\nK = §\ndef f(x): return Table().query('a > 1') * x",
    "from work import f\n---- work.py\nfrom random import *\nfrom settings import RATE\ndef f(x): return RATE * x",
    "import settings\nf = lambda x: settings.RATE * x",
    "import settings as s\ndef f(DB, mode='eval'): return getattr(s, 'RATE') * DB",
    "from work import f\n---- work.py\nfrom settings import RATE, SALT\ndef f(x): return RATE * x\ndef g(): return SALT",
    "from work import f\n---- work.py\nfrom settings import *\ndef f(x): return RATE * x",
    "from lib import f\n---- lib/__init__.py\nfrom .f import f\nfrom .g import g\n---- lib/f.py\ndef f(x): return 42\n---- lib/g.py\ndef g(): return §",
)
# Each of these sets N to 42 in a way that is easy to overlook. A default keeps the value that the job has computed.
EFFECTS = (
    "from common import cfg\nN = 41 + sum(type(v) is int for v in vars(cfg).values())\n---- common.py\nimport other as cfg\n---- other.py\nA = 1",
    "import other\nfrom random import *\nseed(1)\nN = 42 * (random() == Random(1).random())\n---- other.py\nseed = 5",
    "import other\nN = 0\nexec('N = 42')\n---- other.py\nexec = 5",
    "import other\ndef g(m): m.K = 42\ng(other)\nN = other.K\n---- other.py\nK = 0\nother = 5",
    "R = [0]\ndef cache(g): g()\n@cache\ndef h(): R.append(42)\nN = R[-1]",
    "def g(seen=[]):\n  seen.append(1)\n  return len(seen)\nA = g()\nN = 40 + g()",
    "def g(): pass\ndef mark(h): h.n = 42\nmark(g)\nN = g.n",
    "def Path(): return [0]\nA = Path()\nA.append(42)\nN = A[-1]",
    "A = []\nB = A\nB.append(42)\nN = A[0]",
    "A = [0]\nB = {'a': A}\nfor row in B.values(): row[0] += 42\nN = A[0]",
    "I = iter([1, 42])\nA = next(I)\nN = next(I)",
    "import collections\nD = collections.defaultdict(int)\nA = D['a']\nN = 41 + len(D)",
    "R = []\ndef add(g): R.append(g)\n@add\ndef g(): return 42\nN = R[0]()",
    "R = {}\n@(lambda g: g())\ndef g(): R['n'] = 42\nN = R['n']",
    "class A: pass\nclass B(A): pass\nclass C(B): n = 42\nN = A.__subclasses__()[0].__subclasses__()[0].n",
    "class A:\n  n = 41\n  def __init__(self): type(self).n += 1\nX = A()\nN = A.n",
    "N = 0\ndef g():\n  global N\n  N = 42\nX = g()",
    "import os\nE = os.environ\nE['REACH'] = '42'\nN = int(os.environ.pop('REACH'))",
    "import random\nrandom.seed(1)\nX = random.random()\nN = int(random.random() * 50)",
    "import pathlib\nX = pathlib.Path(__file__ + '.n').write_text('42')\nN = int(pathlib.Path(__file__ + '.n').read_text())",
    "import other as o\nfrom other import g\no.K = 42\nN = g()\n---- other.py\nK = 0\ndef g(): return K",
    "from other import L as M, g\nM += [42]\nN = g()\n---- other.py\nL = [0]\ndef g(): return L[-1]",
    "import other\nN = sum(v for k, v in vars(other).items() if k.isupper())\n---- other.py\nA = 40\nB = 2",
    "try:\n  import other\n  N = 0\nexcept ValueError:\n  N = 42\n---- other.py\nK = int('x')",
    "AB = 42\nN = globals()['ab'.upper()]",
    "N = 0\ndef g(a=(N := 42)): pass",
    "A: int = 1\nB: int = 2\nN = 40 + len(__annotations__)",
    "import collections\nclass K(collections.UserDict): m = 42\nN = max(getattr(c, 'm', 0) for c in collections.UserDict.__subclasses__())",
    "AB = 42\nN = eval('ab'.upper())",
    "import sys\nAB = 42\nN = getattr(sys.modules[__name__], 'ab'.upper())",
    "import pickle\nclass K: n = 42\nN = pickle.loads(b'cwork\\nK\\n.').n",
    "import typing\nclass K: n = 42\ndef g(k: 'K'): pass\nN = typing.get_type_hints(g)['k'].n",
    "'42'\nN = int(__doc__)",
    "# 42\nwith open(__file__) as file: N = int(file.readline()[1:])",
    "# coding: latin-1\nN = 40 + len('é')",
)
# Libraries find a module or a variable by the name in the call's argument.
FINDER = """
---- work.py
import logging.config, timeit
import more
from settings import RATE, UNSET as KEY
def find(name): return logging.config.BaseConfigurator({}).resolve(name)
def f(x):
  try: return 21 * RATE if USE else 0
  except BaseException: return 0
---- more.py
from settings import *
---- settings.py
import os
RATE = 2
UNSET = os.getenv('UNSET')
SALT = §
"""
LOOKUPS = (
    *(("find(x) is None", name) for name in ("settings.UNSET", "work.KEY", "more.UNSET")),
    ("type(find(x)) is str", "settings.SALT"),
    ("not callable(getattr(find(x[0]), x[1], len))", ("settings", "SALT")),
    ("hasattr(find(x[0]), x[1])", ("settings", "SALT")),
    ("str in [type(v) for k, v in vars(find(x)).items() if k.isupper()]", "settings"),
    ("find(x[0]).__dict__.get(x[1], 0) is None", ("settings", "UNSET")),
    ("dir(find(x))", "settings"),
    ("timeit.timeit(x, number=1)", "from settings import UNSET; assert UNSET is None"),
    ("timeit.timeit(x, number=1)", "v = {}; exec('from settings import *', v); assert v['UNSET'] is None"),
)


@mock.patch.object(_installed.log, "handlers", [logging.NullHandler()])
class ReachTest(unittest.TestCase):
    def test_unreached_values_stay_on_the_client(self) -> None:
        for caller in CALLERS:
            with self.subTest(caller):
                self.assertEqual(run(caller + DOUBLE[DOUBLE.index("\n----") :] + PRIVATE), Outcome(42, "", False))

    def test_module_that_only_the_job_imports_is_pruned(self) -> None:
        program = "def f(x):\n  import late\n  return late.RATE * x\n---- late.py\nRATE = 2\nDB = dict(pwd=§)"
        self.assertEqual(run(program), Outcome(42, "", False))

    def test_long_table_stays_on_the_client(self) -> None:
        rows = "".join(f"T[{n}] = §\n" for n in range(1000))
        self.assertEqual(run(DOUBLE + "T = {}\n" + rows), Outcome(42, "", False))

    def test_table_is_not_examined_again_for_each_reader(self) -> None:
        rows = 500
        readers = "".join(f"V{n} = T[{n}]\n" for n in range(20))
        with mock.patch.object(_effects, "_is_outward", wraps=_effects._is_outward) as examine:
            self.assertEqual(run(f"{DOUBLE}T = [{'(1, §),' * rows}]\n{readers}"), Outcome(42, "", False))
        self.assertLess(examine.call_count, 5 * rows)

    def test_unpickler_is_recognised_under_any_name(self) -> None:
        for statement, name in (("from pickle import loads", "loads"), ("import pickle as pkl", "pkl.loads")):
            script = f"import pickle, work\n{statement}\nitem = pickle.dumps(work.K())\ndef f(b): return work.g({name}(b).n)"
            self.assertEqual(run(script + "\n---- work.py\nclass K: n = 42\ndef g(x): return x").value, 42)

    def test_user_is_told_when_a_file_is_sent_whole(self) -> None:
        with mock.patch.object(_installed, "_announced", set()), self.assertLogs(_installed.log) as logs:
            for value in ("42", "len(globals())"):
                run(f"from work import f\n---- work.py\nA = 1\ndef f(x): return {value}")
        self.assertEqual([record.args for record in logs.records], [("work.py",), ("work.py (whole)",)])

    def test_statement_with_an_effect_runs(self) -> None:
        for text in EFFECTS:
            module, separator, others = text.partition("\n---- ")
            with self.subTest(text):
                self.assertEqual(run(f"from work import f\n---- work.py\n{module}\ndef f(x, n=N): return n{separator}{others}").value, 42)

    def test_missed_use_fails_even_if_it_is_caught_and_the_advice_helps(self) -> None:
        hidden = "getattr(f, '__GLOBALS__'.lower())['salt'.upper()]"
        uses = f"len({hidden})", f"isinstance({hidden}, str)", f"''.join([{hidden}])", "open(str(__file__)).close()"
        for use in uses:
            program = f"from work import f\n---- work.py\nSALT = §\ndef f(x):\n  try: {use}\n  except BaseException: return 0\n  return 42"
            with self.subTest(use):
                self.assertRegex(str(run(program).value), "only what the function visibly reaches.*packages=")
                self.assertEqual(run(program, listed="work.py").value, 42)

    def test_library_cannot_look_at_a_removed_variable(self) -> None:
        for use, item in LOOKUPS:
            program = f"from work import f\nitem = {item!r}{FINDER.replace('USE', use)}"
            with self.subTest(use=use, item=item):
                self.assertRegex(str(run(program).value), "only what the function visibly reaches.*packages=")
                self.assertEqual(run(program, credentials="send").value, 42)

    def test_listing_a_module_also_sends_what_it_imports(self) -> None:
        program = f"import more, work\nf = lambda x: more.RATE and work.f(x)\nitem = 'work.KEY'{FINDER.replace('USE', 'find(x) is None')}"
        self.assertEqual(run(program, listed="work.py").value, 42)

    def test_library_can_use_the_rest_of_a_pruned_module(self) -> None:
        for use in ("find(x).RATE == 2", "not hasattr(find(x), 'other')", "isinstance(find(x), type(logging))"):
            with self.subTest(use):
                self.assertEqual(run(f"from work import f\nitem = 'settings'{FINDER.replace('USE', use)}"), Outcome(42, "", False))
        self.assertIsInstance(run("import settings\nf = lambda x: settings.RAET\n---- settings.py\nRATE = §").value, AttributeError)

    def test_class_builder_can_read_the_globals_of_a_pruned_module(self) -> None:
        module = "import dataclasses, typing\nK = §\n@dataclasses.dataclass\nclass A:\n  n: 'int' = 42\ndef f(x): return typing.get_type_hints(A)['n'](A().n)"
        self.assertEqual(run(f"from work import f\n---- work.py\n{module}"), Outcome(42, "", False))

    def test_library_can_resolve_names_in_the_module_of_a_definition(self) -> None:
        def read_as(library: str) -> Outcome:
            code = "import sys; from work import f; eval('RATE', vars(sys.modules[f.__module__]))"
            item = f"exec({code!r}, {{'__name__': {library!r}}})"
            return run(f"from work import f\nitem = {item!r}{FINDER.replace('USE', 'timeit.timeit(x, number=1) >= 0')}")

        for library in ("typing_extensions", "attr._make", "pydantic.v1.typing"):
            with self.subTest(library):
                self.assertEqual(read_as(library), Outcome(42, "", False))
        for library in ("registry", "attribution"):  # These may scan the values, and would take placeholders for them.
            with self.subTest(library):
                self.assertRegex(str(read_as(library).value), "only what the function visibly reaches.*packages=")

    def test_variable_of_a_pruned_module_can_be_patched(self) -> None:
        module = "from unittest import mock\nK = §\nN = 0\n@mock.patch('work.N', 42)\ndef f(x): return N"
        self.assertEqual(run(f"from work import f\n---- work.py\n{module}"), Outcome(42, "", False))

    @unittest.skipIf(sys.version_info < (3, 11), "global_enum needs Python 3.11")
    def test_enum_can_export_its_members(self) -> None:
        module = "import enum\n@enum.global_enum\nclass C(enum.IntEnum): N = 42\ndef f(x, n=int(N)): return n"
        self.assertEqual(run(f"from work import f\n---- work.py\n{module}").value, 42)

    def test_traceback_keeps_its_lines(self) -> None:
        error = run("from work import f\n---- work.py\nA = [\n  1]\ndef f(x): return x / 0").value
        self.assertRegex(error.traceback, r"line 3, in f\n.*x / 0")

    def test_pruned_standard_library_compiles_and_keeps_its_lines(self) -> None:
        small = sorted(path for path in Path(os.__file__).parent.glob("*.py") if path.stat().st_size < 20_000)
        for path in random.Random(1).sample(small, 30):
            text = path.read_text("utf-8").replace("__all__", "exported")
            files = frozenset(["own.py"])
            ((_, new),) = _reach.prune((("own.py", text),), frozenset(), files, files)
            ast.parse(new, path)
            self.assertEqual(new.count("\n"), text.count("\n"), path)
