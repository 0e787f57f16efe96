"""Tests which credentials are withheld, and that the others are announced. The job's code runs natively."""

import ast
import logging
import os
import random
import runpy
import sys
import unittest
import warnings
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import shardy
from shardy._analysis import _installed, _secrets
from shardy._functions import _literals

from . import deployment, native

SECRET = "Zq8-invented-41"  # Only a name reveals it. In a program, "§" stands for its literal.
KEY = "ghp_" + "q7" * 18  # Its format reveals it. In a program, "¶" stands for it.
IMPORTS = "import collections, configparser, copy, dataclasses, functools, json, os, re, types\nitem = 21\n"
DOUBLE = "import settings\nf = lambda x: settings.RATE * x\n---- settings.py\nimport dataclasses, os\nRATE = 2\n"
PACKAGE = 'from app import f\n---- app/db.json\n{"password": §}\n---- app/__init__.py\nimport pathlib\n'

UNUSED = [
    DOUBLE + "API_KEY = §",
    DOUBLE + "def login(password):\n  '''Log in.\n\n  password: string\n  '''",
    DOUBLE + "NAME, PASSWORD = 'é', b§  # an old one: ¶",
    DOUBLE + "VALUE = ('¶'\n  '')\nCOPY = VALUE",
    DOUBLE + "VALUE = os.getenv('NO_SUCH_PASSWORD', §)\nif not VALUE: raise ValueError",
    DOUBLE + "PASSWORD = §\nURL = f'db://me:{PASSWORD}@host'\nHEADERS = {'X': 'Bearer ' + PASSWORD}",
    DOUBLE + "DB = {'main': dict(rate=2, password=§)}\nRATE = DB['main']['rate']",
    DOUBLE + "@dataclasses.dataclass\nclass Config:\n  api_key: str = §\nconfig = Config(api_key=§)",
    DOUBLE + "class Api:\n  def __init__(self, secret): self.s = secret\nSECRET = §\napi = Api(SECRET)",
    DOUBLE + "class Db:\n  def __init__(s, user, password): s.password = password\ndb = Db('me', §)",
    DOUBLE + "def publish(api_key=§): print(password=§)\nif __name__ == '__main__': publish('¶')",
    DOUBLE + "def publish():\n  import credentials\n  print(credentials.PASSWORD)\n---- credentials.py\nPASSWORD = §",
    "import config\nconfig.V['API_KEY'] = §\nf = lambda x: config.V['n'] * x\n---- config.py\nV = {'n': 2}",
    "os.environ['ANYTHING'] = §\nENV = dict(os.environ)\nf = lambda x: ENV.get('RATE', 2) * x",
    "C = {'a': [{'b': {'c': {'api_keys': [§], 'auth': ('me', '¶')}}}], 'n': 2}\n"
    "f = lambda x: copy.deepcopy(C)['n'] * x",
    *(
        form.replace("ENTRY", entry)
        for form in ("C = {'n': 2, ENTRY}\nf = lambda x: C['n'] * int(str(x))", DOUBLE + "C = {ENTRY}")
        for entry in (
            "'PASSWORD_DB': §",
            "'passwords': {'ann': §}",
            "'auth': ('me', §)",
            "'p': [('password', §)], 'q': [['Authorization', 'Bearer ¶']]",
            "'db': 'host=db password=Zq8-invented-41 dbname=y'",
        )
    ),
    "os.environ['MYKEYFILE'] = §\nC = {'n': 2, 'a': 600 * 'a' + §}\nf = lambda x: C['n'] * x",
    "C = {'auth': {'n': 2, 'password': §}}\nf = lambda x: C['auth']['n'] * x",
    "C = {'a': [2], 'secret': §}\ndef g(c): return sum(c['a'])\nf = lambda x: g(dict(C)) * x",
    "item = [{'n': 42, 'secret': §}]\nf = lambda rows: sum(i + row['n'] for i, row in enumerate(rows))",
    "C = configparser.ConfigParser()\nC['a'] = {'n': '2', 'password': §}\nf = lambda x: C.getint('a', 'n') * x",
    "class S:\n  def __init__(self): self.api_key = §\n  def go(self, x): return 2 * x\nf = S().go",
    "@dataclasses.dataclass\nclass S:\n  n: int = 2\n  secret: str = §\nf = lambda x: S().n * x",
    "def f(x, api_key=§, *, password=§): return 2 * x",
    "def make(c): return lambda x: c.n * x\nf = make(types.SimpleNamespace(n=2, secret=§))",
    "item = collections.namedtuple('Row', 'n password')(21, §)\nf = lambda row: 2 * row.n",
    "f = functools.partial(lambda c, x: c['n'] * x, collections.OrderedDict(n=2, password=§))",
    "item = ({'n': 2, 'secret': §}, 21)\ndef f(task):\n  c, x = task\n  return c['n'] * abs(x)",
    "C = {'n': 2, 'secret': §}\ng = lambda c, k: c[k]\nf = lambda x: g(C, 'n') * x",
    "item = {'n': 42, 'secret': §}\ndef d(g): return lambda *a: g(*a)\n@d\ndef f(c): return c['n']",
    "from s import f\n---- s.py\nC = {'n': 2, 'secret': §}\nU = 'a' + C['secret']\ndef f(x): return C['n'] * x",
    PACKAGE + "from . import local\ndef f(x): return 2 * x\n---- app/local.py\nSECRET = §",
]
# Each program returns 42, and has the words of its warning.
NEEDED = {
    **{
        form.replace("USE", use): "secret in"
        for form in (
            "K = 'secret'\nC = {K: §}\nf = lambda x: USE and 42",
            "K = 'secret'\nitem = [{K: §}]\ndef g(C): return USE and 42\ndef f(rows):\n  for r in rows: return g(r)",
            "from s import f\n---- s.py\nimport json\nK = 'secret'\nC = {'secret': §}\ndef f(x): return USE and 42",
        )
        for use in (
            "json.dumps({'c': C})",
            "f'{C}'",
            "(lambda **k: str(k))(**C)",
            "[len(v) for v in C.values()]",
            "len(C[K])",
            "all([type(C[k]) is str for k in C])",
        )
    },
    "class S:\n  def go(self, x): return str(self.c) and 42\ns = S()\ns.c = {'secret': §}\nf = s.go": "secret in",
    "C = {'secret': §}\ndef g(): return [C]\nf = lambda x: str(g()[0]) and 42": "secret in",
    "item = {'customer_key': 2 * §}\nf = lambda r: eval('str(r)') and 42": "customer_key in the arguments",
    "os.environ['MODE'] = §\nitem = {'MODE': §}\nf = lambda r: eval('str(r)') and 42": "MODE in the arguments",
    "os.environ['SORT_KEY'] = §\nitem = {'q': 'by ' + §}\nf = lambda r: str(r) and 42": "q in the arguments",
    "os.environ['MODEL'] = 2 * §\nC = {'model': 2 * §}\nf = lambda x: str(C) and 42": "model in the global",
    **{
        f"import s\nf = lambda x: {use} and 42\n---- s.py\nT = {{'id': 'INT', 'password': §}}": "password in"
        for use in ("sorted(s.T.values())", "[f'{k} {v}' for k, v in s.T.items()]", "json.dumps(s.T)")
    },
    "import s\nf = lambda x: len(s.API_KEY) + 27\n---- s.py\nAPI_KEY = §": "API_KEY in s.py",
    "def f(x):\n  import s\n  return s.g()\n---- s.py\nSECRET = §\ndef g(): return len(SECRET) + 27": "SECRET in s.py",
    DOUBLE + "SECRET = §\nDATA = SECRET.encode()": "SECRET in settings.py",
    DOUBLE + "C = {'secret': §}\nTEXT = repr(C)": "secret in settings.py",
    DOUBLE + "def g():\n  'Use ¶.'": "the file settings.py",
    DOUBLE + "'''\nPASSWORD = §\n'''": "PASSWORD in a docstring of settings.py",
    "TOKEN = '¶'[:-1] + 'x'\nitem = [bytearray(b'a ¶')]\nf = lambda x: TOKEN and 42": "in the arguments",
    "PASSWORD = §\nf = lambda x: len(PASSWORD) + 27": "PASSWORD in the globals",
    "def make(secret): return lambda x: len(secret) + 27\nf = make(§)": "secret in the closure",
    "def f(x, secret=§): return len(secret) + 27": "secret in the defaults",
    "def g(secret): return len(secret) + 27\nitem = {'secret': §}\nf = lambda c: g(**c)": "secret in the arguments",
    "C = {'secret': §}\nitem = lambda c: len(c['secret']) + 27\nf = lambda g: g(C)": "secret in the global 'C'",
    "C = {'secret': §}\nf = lambda x: len('{secret}'.format(**C)) + 27": "secret in the global 'C'",
    "f = functools.partial(lambda x, **k: 42, secret=§)": "secret in the values bound",
    "item = [bytearray(b'a ¶')]\nf = lambda x: 42": "in the arguments",
    "item = json.dumps({'password': §})\nf = lambda x: 42": "password in the arguments",
    "item = os.environ['MY_SECRET'] = §\nf = lambda x: 42": "MY_SECRET in the arguments",
    PACKAGE + "def f(x): return len(pathlib.Path(__file__).with_name('db.json').read_text()) + 11": "app/db.json",
}
USES = "len(v)|v == ''|v != ''|v <= ''|'a' in v|f'{v}'|'%s' % v|v.upper()|str([v])|{v}|list(v)|int(v)|(v + 'a')[0]"
NATIVE_USES = "''.join([v])|v in 'abc'|json.dumps([v])|re.match('a', v)|'a'.startswith(v)|str.upper(v)"
CATCHING = (  # The key is computed, so the client cannot see the use.
    "C = {'secret': §}\ndef f(x):\n  v = C['SECRET'.lower()]\n  try: USE\n  except BaseException: pass\n  return 0"
)


@dataclass
class Outcome:
    value: Any
    warnings: str
    is_disclosed: bool


def run(program: str, listed: str = "", **arguments: Any) -> Outcome:
    """Compute f(item) for a script, in which a line "---- FILE" begins another file. The package app is always listed."""
    root = deployment.directory()
    for section in f"main.py\n{IMPORTS}{program}".replace("§", f'"{SECRET}"').replace("¶", KEY).split("\n---- "):
        name, _, text = section.partition("\n")
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text, "utf-8")
    sent: list[bytes] = []
    notes: object = ""
    with mock.patch.object(sys, "path", [str(root), *sys.path]), mock.patch.dict(os.environ, clear=True):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            script = runpy.run_path(str(root / "main.py"))
            try:
                listed = "app" if "---- app" in program else listed
                prepared = native.prepare(script["f"], [str(root / listed)] if listed else [], **arguments)
                (value,), notes = native.run_prepared(prepared, [script["item"]], sent)
            except shardy.Error as error:
                value = error
    for name, module in list(sys.modules.items()):
        if str(vars(module).get("__file__")).startswith(str(root)):
            del sys.modules[name]
    messages = "".join(str(one.message) for one in caught) + (str(notes) if "withheld" in str(notes) else "")
    return Outcome(value, messages, any(text.encode() in data for text in (SECRET, KEY) for data in sent))


class CredentialsTest(unittest.TestCase):
    def setUp(self) -> None:
        handler = logging.NullHandler()
        _installed.log.addHandler(handler)
        self.addCleanup(_installed.log.removeHandler, handler)

    def test_examples_are_classified(self) -> None:
        for line in Path(__file__).with_name("credentials.txt").read_text().replace("~", "").splitlines():
            verdict, name, value = line.split(" ", 2)
            if name.endswith(".py"):
                self.assertEqual(bool(_literals.redact(((name, value),), frozenset()).literals), verdict == "secret", line)
            elif "." in name:
                self.assertEqual(bool(_secrets.setting_in(value.encode())), verdict == "secret", line)
            elif verdict != "#":
                data = f'{{"{name}": "{value}"}}'.encode()
                in_file = bool(_secrets.setting_in(data)) or any(_secrets.formatted_in(data))
                self.assertEqual([_secrets.looks_secret(name, value), in_file], [verdict == "secret"] * 2, line)

    def test_unused_credential_stays_on_the_client(self) -> None:
        for program in UNUSED:
            with self.subTest(program):
                self.assertEqual(run(program, credentials="refuse"), Outcome(42, "", False))
                if program.startswith(DOUBLE):  # A listed module is sent whole.
                    self.assertEqual(run(program, "settings.py", credentials="refuse"), Outcome(42, "", False))

    def test_needed_credential_is_named_or_refused(self) -> None:
        for program, words in NEEDED.items():
            with self.subTest(program):
                listed = "settings.py" if program.startswith(DOUBLE) else ""  # Otherwise its unreached parts are not sent.
                warned = run(program, listed)
                refused = run(program, listed, credentials="refuse")
                self.assertEqual((warned.value, warned.is_disclosed, refused.is_disclosed), (42, True, False))
                self.assertIsInstance(refused.value, shardy.TransferError)
                for message in (warned.warnings, str(refused.value)):
                    self.assertIn(words, message)
                    self.assertNotRegex(message, f"{SECRET}|{KEY[:10]}")

    def test_setting_is_found_among_many_arguments(self) -> None:
        prepared = native.prepare(len, credentials="refuse")
        for text in ["x" * 1000] * 100 + [f'{{"password": "{SECRET}"}}']:
            prepared.argument((text,), {})
        with self.assertRaisesRegex(shardy.TransferError, "password in the arguments"):
            prepared.setup()

    def test_preview_lists_a_removed_comment(self) -> None:
        package = deployment.directory() / "notes"
        package.mkdir()
        (package / "__init__.py").write_text(f"RATE = 2\n# PASSWORD = '{SECRET}'\n")
        preview = native.prepare(len, [str(package)]).preview()
        self.assertEqual(preview.withheld, ["the comment in line 2 of notes/__init__.py"])

    def test_caught_use_fails_the_call(self) -> None:
        # Jobs have Python 3.13, whichever version runs this test.
        for use in (f"{USES}|{NATIVE_USES}" if hasattr(sys, "monitoring") else USES).split("|"):
            with self.subTest(use):
                self.assertIn("secret in the global 'C' of f may be", str(run(CATCHING.replace("USE", use)).value))
        reading = "def f(x):\n  try: open('app/db.js' + chr(111) + 'n')\n  except BaseException: return 0"
        self.assertIn("the file app/db.json may be", str(run(PACKAGE + reading).value))

    def test_use_that_a_job_cannot_detect_is_warned_of(self) -> None:
        self.assertIn("type()", run(CATCHING.replace("USE", "type(v) is str")).warnings)
        if hasattr(sys, "monitoring"):
            for use in ("import datetime; datetime.date.fromisoformat(v)", "bytes(v, 'ascii')"):
                self.assertIn("withheld", run(CATCHING.replace("USE", use)).warnings)

    def test_table_of_words_is_data(self) -> None:
        table = dict.fromkeys("abcdefghijklmnop", "x") | {"password": "mot de passe", "secrets": ["noun"]}
        program = f"from words import f\nitem = 'password'\n---- words.py\nT = {table}\n"
        outcome = run(program + "def f(word): return T[word].title(), len(str(T))", credentials="refuse")
        self.assertEqual(outcome, Outcome(("Mot De Passe", len(str(table))), "", False))

    def test_word_under_a_computed_key_is_sent(self) -> None:
        outcome = run("T = {'password': 'Passwort'}\nitem = 'Password'\nf = lambda word: T[word.lower()].upper()")
        self.assertEqual(outcome.value, "PASSWORT")

    def test_send_withholds_nothing(self) -> None:
        self.assertEqual(run(CATCHING.replace("USE", "return len(v)"), credentials="send"), Outcome(15, "", True))

    def test_withheld_value_returns_in_a_result(self) -> None:
        outcome = run("item = {'secret': §}\nf = lambda c: {**c, 'n': 1}")
        self.assertEqual(outcome, Outcome({"secret": SECRET, "n": 1}, "", False))

    def test_own_files_are_announced(self) -> None:
        with mock.patch.object(_installed, "_announced", set()), self.assertLogs("shardy.packages") as logs:
            run(DOUBLE)
        self.assertIn("files of yours, which workers can read: settings.py", logs.output[0])

    def test_redacted_source_compiles_and_keeps_its_lines(self) -> None:
        forms = "[%s, 'é']|(%s\n)|f'''{1}\n'''+%s|{'é': %s}|g(%s)|(0 or%s)|(lambda a=%s: a)|dict(a=%s)|%s[0]".split("|")
        for seed in range(300):
            draw = random.Random(seed)
            text = draw.choice([f"'{KEY}'", f"'''{KEY}\n'''", f"(f'{KEY} {{g}}')"])
            for form in draw.choices(forms, k=3):
                text = form % (text if text[0] in "'([{" else f"({text})")
            text = draw.choice(["é = %s; b = 1", "def h():\n\treturn %s # é", "\fclass A: a = %s"]) % text
            redaction = _literals.redact((("a.py", text),), frozenset())
            (new,) = redaction.texts
            ast.parse(new, f"seed {seed}")
            self.assertEqual((new.count("\n"), KEY in new), (text.count("\n"), redaction.literals[0].is_sent), seed)
