"""Tests warnings, printed text, random numbers, large values and joblib against a real orchestrator."""

import contextlib
import datetime
import functools
import gzip
import importlib
import importlib.util
import io
import logging
import os
import pickle
import platform
import random
import re
import sqlite3
import sys
import tempfile
import time
import traceback
import unittest
import uuid
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import shardy
from shardy._pipelines import _content

from . import deployment


def executor(**arguments: Any) -> shardy.Executor:
    return shardy.Executor(deployment.with_runtime().client(), **arguments)


class WarningTest(unittest.TestCase):
    def warnings_of(self, function: Callable[[], object], **arguments: Any) -> list[str]:
        with warnings.catch_warnings(record=True) as caught, contextlib.redirect_stderr(io.StringIO()):
            warnings.simplefilter("always")
            with executor(**arguments) as pool:
                list(pool.map(lambda _: str(function()), range(2)))
        return [str(warning.message) for warning in caught if warning.category is shardy.PlatformWarning]

    def test_each_difference_raises_one_warning(self) -> None:
        here = os.path.dirname(__file__)
        cases: list[tuple[str, Callable[[], object]]] = [
            ("clock", datetime.datetime.now),
            ("clock", time.perf_counter),
            ("clock", lambda: time.strftime("%Y")),
            ("clock", lambda: sqlite3.connect(":memory:").execute("select date()").fetchall()),
            ("(PATH)", lambda: "PATH" in os.environ),
            ("environment", lambda: dict(os.environ)),
            (here, lambda: os.path.isdir(here)),
            ("path '.'", lambda: list(Path().glob("*.csv"))),
            ("out.txt", lambda: Path("out.txt").write_text("x")),
            ("os.uname", lambda: platform.system()),
            ("hash()", lambda: hash((1, "a"))),
            ("discarded", lambda: print("x" * (2 << 20), file=sys.stderr)),
        ]
        for words, function in cases:
            with self.subTest(words):
                found = self.warnings_of(function)
                self.assertEqual([words in message for message in found], [True], found)

    def test_caught_lack_of_a_capability_raises_one_warning(self) -> None:
        def attempt(statement: str) -> None:
            with contextlib.suppress(Exception):
                exec(statement)

        image = "import io; from PIL import Image; Image."
        for statement, words in {
            "import os; os.system('true')": ["start a process"],
            "import socket; socket.socket()": ["no sockets"],
            "import signal; signal.alarm(0)": ["signal.alarm"],
            image + "open(io.BytesIO(b'RIFF0000WEBPVP8 '))": ["codec WEBP"],
            image + "new('L', (1, 1)).save(io.BytesIO(), 'WEBP')": ["codec WEBP"],
            image + "new('L', (1, 1)).save(io.BytesIO(), 'JPEG2000')": ["codec jpeg2k"],
            "import os; hasattr(os, 'fork'); os.misspelt": [],
            image + "open(io.BytesIO(b'no image'))": [],
            image + "new('L', (1, 1)).save(io.BytesIO(), 'misspelt')": [],
            image + "new('L', (1, 1)).misspelt": [],
            "'a'.encode('misspelt')": [],
        }.items():
            with self.subTest(statement):
                found = self.warnings_of(functools.partial(attempt, statement))
                self.assertEqual(len(found), len(words), found)
                self.assertIn("".join(words), "".join(found))

    def test_differences_of_numpy_raise_warnings(self) -> None:
        deployment.require_numpy()
        np = importlib.import_module("numpy")
        self.assertIn("clock", self.warnings_of(lambda: np.datetime64("NOW"))[0])
        self.assertIn("np.isfinite", self.warnings_of(lambda: np.seterr(divide="raise"))[0])

        def strict_logarithm() -> object:
            warnings.simplefilter("error")
            return np.log(0)

        self.assertIn("np.isfinite", self.warnings_of(strict_logarithm)[0])
        with np.errstate(all="raise"):
            self.assertIn("np.isfinite", self.warnings_of(lambda: np.ones(1) / 0)[0])
        self.assertEqual(self.warnings_of(lambda: (np.seterr(all="ignore"), np.linalg.inv(np.eye(2)))), [])

    def test_order_that_depends_on_the_cpu_raises_a_warning(self) -> None:
        deployment.require_numpy()
        np = importlib.import_module("numpy")
        rows = np.array([[1, 2], [1, 3]])
        self.assertIn("numpy.argsort", self.warnings_of(lambda: np.argsort(rows, axis=0))[0])
        self.assertIn("numpy.argsort", self.warnings_of(lambda: rows.argsort(axis=None))[0])
        self.assertIn("numpy.argpartition", self.warnings_of(lambda: np.argpartition(rows, 1))[0])
        fixed = self.warnings_of(lambda: (rows.argsort(), rows.argsort(0, "stable"), np.unique_inverse(rows)))
        self.assertEqual(fixed, [])

    def test_vectors_that_depend_on_the_cpu_raise_a_warning(self) -> None:
        deployment.require_numpy()
        np = importlib.import_module("numpy")
        repeated = np.eye(3) + 1
        distinct = np.diag([1, 2, 3]) + 1

        def draw(covariance: Any, method: str = "svd") -> object:
            return np.random.default_rng(1).multivariate_normal(np.zeros(3), covariance, method=method)

        self.assertIn("linalg.svd", self.warnings_of(lambda: draw(repeated))[0])
        self.assertIn("linalg.eig", self.warnings_of(lambda: np.linalg.eig(distinct))[0])
        fixed = self.warnings_of(lambda: (draw(repeated, "cholesky"), draw(np.eye(3)), draw(distinct, "eigh")))
        self.assertEqual(fixed, [])

    def test_sets_of_numbers_have_the_order_that_pickle_gives_them(self) -> None:
        cells = [(x, y / 2) for x in range(9) for y in range(-5, 4)]
        with executor() as pool:
            for kind in (set, frozenset):
                want = list(pickle.loads(pickle.dumps(kind(cells))))
                self.assertEqual(pool.submit(list, kind(cells)).result(), want)
                self.assertEqual(list(pool.submit(kind, cells).result()), want)

    def test_draw_without_a_seed_raises_one_warning(self) -> None:
        deployment.require_numpy()
        rng = importlib.import_module("numpy.random")

        def seeded() -> object:
            random.seed(1)
            rng.seed(1)
            own = random.Random(1), rng.default_rng(1), rng.RandomState(1)
            return random.random(), rng.rand(), [generator.random() for generator in own]

        draws: list[Callable[[], object]] = [
            random.random,
            lambda: random.Random().random(),
            lambda: rng.rand(),
            lambda: rng.default_rng().random(),
            lambda: rng.RandomState().rand(),
        ]
        for at, draw in enumerate(draws):
            self.assertEqual(["seed=None" in text for text in self.warnings_of(draw)], [True], at)
        self.assertEqual(self.warnings_of(seeded), [])
        for seed in (None, 0):
            self.assertEqual(self.warnings_of(random.random, seed=seed), [])

    def test_initializer_that_seeds_raises_a_warning(self) -> None:
        self.assertIn("Executor(seed=", self.warnings_of(random.random, initializer=random.seed, initargs=[1])[0])

    def test_libraries_raise_no_warning(self) -> None:
        def work() -> object:
            logging.getLogger("today").warning("a record has a time and a process ID")
            time.sleep(1)
            sqlite3.connect("").close()
            with tempfile.TemporaryDirectory() as directory:
                Path(directory, "a.gz").write_bytes(gzip.compress(b"a"))
            day = datetime.datetime.strptime("2024", "%Y").strftime("%A")
            return day, uuid.uuid4(), traceback.format_stack(), os.getenv("SET_NOWHERE"), os.path.exists("nowhere")

        with mock.patch.dict(os.environ, TMPDIR=tempfile.gettempdir()):
            self.assertEqual(self.warnings_of(work), [])

    def test_calls_do_not_find_each_others_files(self) -> None:
        with self.assertWarns(shardy.PlatformWarning), executor() as pool:
            self.assertEqual(list(pool.map(lambda _: open("new", "x").close(), range(20))), [None] * 20)

    def test_failed_call_shows_its_escaped_text(self) -> None:
        def work(n: int) -> int:
            print("\x1b[2J", n)
            return 1 // n

        with contextlib.redirect_stdout(io.StringIO()) as output, executor() as pool:
            self.assertIsInstance(pool.submit(work, 0).exception(), ZeroDivisionError)
            self.assertEqual(output.getvalue(), "\\x1b[2J 0\n")


class RandomTest(unittest.TestCase):
    def draws(self, **arguments: Any) -> list[object]:
        with executor(**arguments) as pool:
            rows = pool.map(lambda _: (random.random(), random.Random().random(), uuid.uuid4().int), range(8))
            return [value for row in rows for value in row]

    def test_executors_do_not_repeat_each_other(self) -> None:
        self.assertEqual(len({*self.draws(), *self.draws()}), 48)

    def test_batches_do_not_matter(self) -> None:
        self.assertEqual(self.draws(seed=5), self.draws(seed=5, max_tasks_per_child=1))

    def test_second_run_repeats_samples_but_not_unique_values(self) -> None:
        source = "import os, random, shardy, warnings\nwarnings.filterwarnings('ignore', '.*seed=None')\np = shardy.Executor()\n"
        source += "print(p.submit(random.random).result(), p.submit(os.urandom, 16).result().hex())"
        site = deployment.with_runtime()
        first, second = (site.run_python("-c", source, cwd=site.directory).split() for _ in range(2))
        self.assertEqual(first[0], second[0])
        self.assertNotEqual(first[1], second[1])


class LimitTest(unittest.TestCase):
    def test_shared_value_of_100_mb_is_uploaded_once(self) -> None:
        deployment.require_numpy()
        table = importlib.import_module("numpy").random.default_rng().random(12_500_000)
        look_up = functools.partial(lambda values, at: values[at], table)
        with mock.patch.object(_content, "_put", wraps=_content._put) as put, executor() as pool:
            self.assertEqual(list(pool.map(look_up, range(-6, 0))), list(table[-6:]))
        self.assertLess(sum(len(blob) for call in put.call_args_list for blob in call.args[1]), 101e6)

    def test_argument_of_100_mb(self) -> None:
        deployment.require_numpy()
        table = importlib.import_module("numpy").arange(12_500_000)
        with executor() as pool:
            self.assertEqual(pool.submit(lambda values, at: values[at], table, -1).result(), table[-1])

    def test_result_of_100_mb(self) -> None:
        deployment.require_numpy()
        arange = importlib.import_module("numpy").arange
        with executor() as pool:
            self.assertTrue((pool.submit(arange, 12_500_000).result() == arange(12_500_000)).all())

    def test_arguments_that_exceed_a_chunk(self) -> None:
        def join(a: bytes, n: int, b: bytes) -> bytes:
            return a[-n:] + b[-n:]

        with executor() as pool:
            self.assertEqual(pool.submit(join, b"a" * 20_000_000, 2, b=b"b" * 20_000_000).result(), b"aabb")

    def test_advice_on_fuel_works(self) -> None:
        with executor(options=shardy.Options(fuel=1e9)) as pool:
            message = str(pool.submit(sum, range(1_000_000)).exception())
        advised = re.findall(r"Options\(fuel=(.*?)\)", message)[0]
        with executor(options=shardy.Options(fuel=float(advised))) as pool:
            self.assertEqual(pool.submit(sum, range(1_000_000)).result(), sum(range(1_000_000)))

    def test_own_limits_hold_and_are_named(self) -> None:
        with executor(memory_bytes=128 << 20, options=shardy.Options(max_output_bytes=10_000)) as pool:
            output, memory = (str(future.exception()) for future in pool.submit_all(bytes, [20_000, 200 << 20]))
        self.assertIn("Options(max_output_bytes=", output)
        self.assertIn("Executor(memory_bytes=512 << 20)", memory)
        self.assertNotIn("--", output + memory)


@unittest.skipUnless(importlib.util.find_spec("joblib"), "this Python lacks joblib")
class JoblibTest(unittest.TestCase):
    def test_backend_runs_tasks_in_jobs_and_reports_errors(self) -> None:
        joblib = importlib.import_module("joblib")
        shardy.register_joblib(client=deployment.with_runtime().client())
        with joblib.parallel_config(backend="shardy"), joblib.Parallel() as parallel:
            with self.assertRaises(shardy.RemoteError):
                parallel([joblib.delayed(divmod)(1, 0)])
            with self.assertRaises(shardy.TransferError):
                parallel([joblib.delayed(list)(n for n in "ab")])
            self.assertEqual(parallel(joblib.delayed(pow)(n, exp=2) for n in range(300)), [n * n for n in range(300)])
