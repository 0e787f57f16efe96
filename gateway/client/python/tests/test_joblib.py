"""Tests that the arguments of joblib reach the executor."""

import concurrent.futures
import importlib.util
import unittest
from typing import Any
from unittest import mock

import shardy
from shardy import Options, _joblib


class ReportingExecutor(concurrent.futures.ThreadPoolExecutor):
    """Each call returns the pool and the seed of its executor."""

    def __init__(self, options: Options | None = None, seed: int = 0) -> None:
        super().__init__(1)
        self._settings = (options or Options()).pool, seed
        self._scheduler = mock.Mock(get=lambda: mock.Mock(corrections={}))

    def _submit(self, *_: Any) -> Any:
        return super().submit(lambda: self._settings)


@unittest.skipUnless(importlib.util.find_spec("joblib"), "this Python lacks joblib")
@mock.patch.object(_joblib, "Executor", ReportingExecutor)
class ArgumentsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.joblib = importlib.import_module("joblib")
        self.tasks = [self.joblib.delayed(abs)(1)]
        shardy.register_joblib(seed=1)
        self.addCleanup(shardy.register_joblib)

    def test_pool_is_kept_wherever_it_is_given(self) -> None:
        office = Options(pool="office")
        self.assertEqual(self.joblib.Parallel(backend="shardy", options=office)(self.tasks), [("office", 1)])
        with self.joblib.parallel_config(backend="shardy", options=office, seed=2):
            for arguments in ({}, {"backend": "shardy"}, {"options": Options(priority=1)}, {"options": None}):
                self.assertEqual(self.joblib.Parallel(**arguments)(self.tasks), [("office", 2)], arguments)

    def test_open_instances_keep_their_own_pools(self) -> None:
        with self.joblib.parallel_config(backend="shardy"):
            with self.joblib.Parallel(options=Options(pool="office")) as private, self.joblib.Parallel() as public:
                self.assertEqual(public(self.tasks) + private(self.tasks), [("", 1), ("office", 1)])

    def test_unknown_argument_is_refused(self) -> None:
        with self.assertRaisesRegex(TypeError, r"Options\(pool="):
            self.joblib.parallel_config(backend="shardy", pool="office")
        with self.assertRaisesRegex(TypeError, "no argument 'option'"):
            self.joblib.Parallel(backend="shardy", option=Options())(self.tasks)
