"""Tests how the arguments and the tasks of joblib reach the executor."""

import concurrent.futures
import importlib.util
import unittest
from typing import Any
from unittest import mock

import shardy
from shardy import Options
from shardy._execution import _scheduler
from shardy._integrations import _joblib

from .test_runs import FakeOrchestrator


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


@unittest.skipUnless(importlib.util.find_spec("joblib"), "this Python lacks joblib")
class DispatchTest(unittest.TestCase):
    def setUp(self) -> None:
        self.joblib = importlib.import_module("joblib")
        shardy.register_joblib()
        self.site = FakeOrchestrator(batch_calls=4096)
        patch = mock.patch.object(_joblib, "Executor", lambda: self.site.executor(0))
        patch.start()
        self.addCleanup(patch.stop)

    def test_all_tasks_are_open_unless_the_program_limits_them(self) -> None:
        for arguments, count in (({"n_jobs": -1}, 300), ({"n_jobs": 2}, 300), ({"pre_dispatch": 100}, 100)):
            parallel = self.joblib.Parallel(backend="shardy", return_as="generator", **arguments)
            with self.site.lock:
                results = parallel(map(self.joblib.delayed(abs), range(300)))
                self.assertEqual(parallel.n_dispatched_tasks, count)
            self.assertEqual(list(results), list(range(300)))

    def test_tiny_tasks_fill_their_batches(self) -> None:
        self.assertEqual(self.joblib.Parallel(backend="shardy")(map(self.joblib.delayed(abs), range(3000))), list(range(3000)))
        self.assertLess(sum(len(pipeline.batches) for pipeline in self.site.pipelines), 60)

    def test_one_job_runs_in_the_caller(self) -> None:
        out: list[int] = []
        with self.joblib.parallel_config(backend="shardy"):
            self.joblib.Parallel(n_jobs=1)(map(self.joblib.delayed(out.append), range(3)))
        self.assertEqual((out, self.site.pipelines), ([0, 1, 2], []))

    def test_task_is_encoded_before_the_next_is_read(self) -> None:
        state: dict[str, int] = {}
        tasks = (self.joblib.delayed(dict)(state) for state["n"] in range(5))
        results = self.joblib.Parallel(backend="shardy")(tasks)  # The orchestrator returns the arguments.
        self.assertEqual([args[0]["n"] for args, _ in results], list(range(5)))

    def test_joblib_may_ignore_its_private_attribute(self) -> None:
        fixed = property(lambda _: _joblib.MIN_JOBS, lambda *_: None)
        with mock.patch.object(self.joblib.Parallel, "_cached_effective_n_jobs", fixed, create=True):
            with self.assertWarnsRegex(shardy.PlatformWarning, "copy"):
                results = self.joblib.Parallel(backend="shardy")(map(self.joblib.delayed(abs), range(40)))
        self.assertEqual(results, list(range(40)))

    @mock.patch.object(_scheduler, "MAX_WAITING_CALLS", 4)
    @mock.patch.object(_scheduler, "MAX_RUNS", 1)
    def test_full_queue_does_not_block_results(self) -> None:
        self.assertEqual(self.joblib.Parallel(backend="shardy")(map(self.joblib.delayed(abs), range(60))), list(range(60)))
