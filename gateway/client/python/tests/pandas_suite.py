"""Tests pandas on a deployment. Discovery omits this module, because few builds have the runtime python-pandas.

This Python must have the runtime's pandas, and PANDAS_3_PYTHON must name one with pandas 3.
"""

import collections
import functools
import importlib
import os
import sys
import unittest
import warnings
from typing import Any
from unittest import mock

import shardy

from . import deployment, frames
from .test_programs import LOCAL_IMPORT, REMOTE_IMPORT, classify, read_programs, run

pd = importlib.import_module("pandas")


class PandasTest(unittest.TestCase):
    def setUp(self) -> None:
        self.site = deployment.with_runtime()

    def test_only_the_import_changes(self) -> None:
        counts = collections.Counter[str]()
        for program in read_programs("pandas/*.txt"):
            with self.subTest(program.name):
                outcome, text = classify(self.site, program)
                counts[outcome] += 1
                self.assertEqual(outcome, program.outcome, text)
                self.assertIn(program.words, text)
        print(f"\n{counts.total()} programs with pandas: {dict(counts)}", file=sys.stderr)
        self.assertGreaterEqual(counts["same"], 10)

    def test_patterns_of_public_uses(self) -> None:
        for program in read_programs("public/*.txt"):
            with self.subTest(program.name), mock.patch.object(sys, "executable", os.environ["PANDAS_3_PYTHON"]):
                outcome, text = classify(self.site, program)
                self.assertEqual(outcome, program.outcome, text)
                self.assertIn(program.words, text)

    def test_pandas_3_gets_its_result_with_a_warning(self) -> None:
        programs = {program.name: program.text for program in read_programs("pandas/*.txt")}
        for name in ("sales_by_region", "merge_with_global", "resample_sensors"):
            with self.subTest(name), mock.patch.object(sys, "executable", os.environ["PANDAS_3_PYTHON"]):
                _, want, _ = run(self.site, programs[name])
                status, got, errors = run(self.site, programs[name].replace(LOCAL_IMPORT, REMOTE_IMPORT))
                self.assertEqual((status, got), (0, want), errors)
                self.assertRegex(errors, "PlatformWarning: .* install pandas==2.2.3")

    def test_values_arrive_and_return_unchanged(self) -> None:
        values = frames.examples()
        with shardy.Executor(self.site.client()) as pool, warnings.catch_warnings():
            warnings.simplefilter("error", shardy.PlatformWarning)
            results = list(pool.map(lambda at, one: (one, values[at], repr(values[at])), range(len(values)), values))
        for at, (argument, shared, text) in enumerate(results):
            with self.subTest(at):
                frames.assert_same(argument, values[at])
                frames.assert_same(shared, values[at])
                self.assertEqual(text, repr(values[at]))

    def test_calls_do_not_see_each_others_changes(self) -> None:
        def change(frame: Any, statement: str) -> str:
            before = repr((frame, frame["a"], frame.attrs))
            exec(statement, {"f": frame, "pd": pd})
            return before

        statements = """
            f.loc[0,'a']=9 f.loc[0,'b']='z' f.loc[0,'c']=None f['d']=1 f.index.name='n' f.columns=[1,2,3] f.attrs[1]=2
            f['a'].name='n' f.drop(0,inplace=True) pd.set_option('display.precision',1) pass
        """.split()
        frame = pd.DataFrame({"a": [1.234, 2], "b": ["x", "y"], "c": pd.array([1, 2])})
        with shardy.Executor(self.site.client()) as pool:
            seen = set(pool.map(functools.partial(change, frame), statements * 4, chunksize=50))
        self.assertEqual(seen, {change(frame, "pass")})
