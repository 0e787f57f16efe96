"""A backend that runs the tasks of joblib.Parallel through an Executor."""

import concurrent.futures
import functools
import importlib
import itertools
from collections.abc import Callable
from typing import Any

from ._executor import Executor

# joblib keeps two groups of tasks open for each job, and does not use a backend that has only one job.
MIN_JOBS = 16
GROUP_TASKS = 64

Group = concurrent.futures.Future[list[concurrent.futures.Future[Any]]]


def register_joblib(**arguments: Any) -> None:
    """Register the joblib backend "shardy", which needs joblib 1.3 or later. The arguments are those of Executor."""
    parallel = importlib.import_module("joblib.parallel")
    body = {"make_executor": staticmethod(functools.partial(Executor, **arguments))}
    parallel.register_parallel_backend("shardy", type("ShardyBackend", (_Backend, parallel.ParallelBackendBase), body))


class _Backend:
    """The methods of the backend. Its base class exists only once joblib has been imported."""

    default_n_jobs = -1
    supports_retrieve_callback = True
    make_executor: Callable[[], Executor]
    _executor: Executor | None = None

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs is 0: want another number")
        return max(n_jobs or 0, MIN_JOBS)

    def compute_batch_size(self) -> int:
        return GROUP_TASKS

    def submit(self, func: Any, callback: Callable[[Group], object]) -> Group:
        """Submit the tasks of a group one by one, so that jobs do not need joblib."""
        group: Group = concurrent.futures.Future()
        group.add_done_callback(callback)
        try:
            self._executor = self._executor or self.make_executor()
            calls: list[concurrent.futures.Future[Any]]
            calls = [self._executor.submit(function, *args, **kwargs) for function, args, kwargs in func.items]
        except Exception as error:  # joblib also submits from callbacks, where an exception would be lost.
            group.set_exception(error)
            return group
        finished = itertools.count(1)

        def finish(_: object) -> None:
            if next(finished) == len(calls):
                group.set_result(calls)

        for call in calls:
            call.add_done_callback(finish)
        return group

    apply_async = submit  # the name before joblib 1.5

    def retrieve_result_callback(self, group: Group) -> list[Any]:
        return [call.result() for call in group.result()]

    def abort_everything(self, ensure_ready: bool = True) -> None:
        self._shutdown(cancel=True)

    def terminate(self) -> None:
        self._shutdown(cancel=False)

    def _shutdown(self, cancel: bool) -> None:
        executor = self._executor
        self._executor = None
        if executor:
            executor.shutdown(cancel_futures=cancel)
