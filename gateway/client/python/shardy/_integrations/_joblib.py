"""A backend that runs the tasks of joblib.Parallel through an Executor."""

import concurrent.futures
import contextlib
import copy
import dataclasses
import importlib
import inspect
import threading
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from .._errors import PlatformWarning
from .._execution._executor import Executor
from .._pipelines._options import Options
from ._serial import Serial, when_done

MIN_JOBS = 16  # Programs divide their data by this number, so it does not describe the fleet.
OPEN_TASKS = 1 << 14  # It replaces joblib's default of two for each job.
SERIES = 0  # An executor serves only one Parallel, whose calls do not overlap.

_READ_AHEAD = "_cached_effective_n_jobs"  # Parallel has no public setting for it.

# joblib passes these to every backend. They concern local processes.
_LOCAL_ARGUMENTS = ("context", "max_nbytes", "mmap_mode", "prefer", "require", "temp_folder", "verbose")

Calls = list[concurrent.futures.Future[Any]]
Group = concurrent.futures.Future[Calls]


def register_joblib(**arguments: Any) -> None:
    """Register the joblib backend "shardy", which needs joblib 1.3 or later. The arguments are those of Executor."""
    parallel = importlib.import_module("joblib.parallel")
    body = {"registered": _merged({}, arguments)}
    parallel.register_parallel_backend("shardy", type("ShardyBackend", (_Backend, parallel.ParallelBackendBase), body))


def _merged(outer: Mapping[str, Any], inner: Mapping[str, Any]) -> dict[str, Any]:
    """Merge arguments of Executor. The inner ones take precedence, but cannot drop a pool or a tenant."""
    for name in inner:
        if name not in inspect.signature(Executor).parameters:
            is_option = any(field.name == name for field in dataclasses.fields(Options))
            remedy = f"pass options=shardy.Options({name}=...)" if is_option else "it takes those of shardy.Executor"
            raise TypeError(f"the joblib backend shardy has no argument {name!r}: {remedy}")
    merged = {**outer, **inner}
    if old := outer.get("options"):
        new = merged["options"] or old
        merged["options"] = dataclasses.replace(new, pool=new.pool or old.pool, tenant=new.tenant or old.tenant)
    return merged


class _Groups:
    """Runs the groups of tasks of one Parallel. It is safe for concurrent use.

    The last open group is done only when the referee's checks have ended. Waiting at shutdown would be too late, because
    joblib returns results before that from a generator or within a with block.
    """

    def __init__(self, executor: Executor) -> None:
        self.executor = executor
        # joblib's callback needs a lock that joblib holds while it submits, which may wait for a pipeline's thread.
        self.deliveries = Serial()
        self._lock = threading.Lock()
        self._open = 0  # guarded by _lock

    def submit(self, group: Group, tasks: Iterable[Any]) -> None:
        """Submit the tasks one by one, so that jobs do not need joblib."""
        calls: Calls = [self.executor._submit(function, args, kwargs, SERIES) for function, args, kwargs in tasks]
        with self._lock:
            self._open += 1
        when_done(calls, lambda: self.deliveries.add(lambda: self._deliver(group, calls)))

    def end(self) -> None:
        """Stop waiting for further tasks. If some follow nevertheless, they may need another pipeline."""
        self.executor._scheduler.get().end_series(SERIES)

    def _deliver(self, group: Group, calls: Calls) -> None:
        scheduler = self.executor._scheduler.get()
        with self._lock:
            self._open -= 1
            others = self._open
        if not others:
            scheduler.await_checks(SERIES, None)
        if scheduler.corrections:
            group.set_exception(scheduler.correction())
        else:
            group.set_result(calls)
        with self._lock:
            replaced = self._open > others
        if not replaced:  # While joblib has tasks, it submits a group for each one that it receives.
            self.end()


class _Backend:
    """The methods of the backend. Its base class exists only once joblib has been imported."""

    default_n_jobs = -1
    supports_retrieve_callback = True
    parallel: Any = None
    registered: Mapping[str, Any]  # the arguments of register_joblib

    def __init__(
        self, nesting_level: int | None = None, inner_max_num_threads: int | None = None, **arguments: Any
    ) -> None:
        """Receive the arguments of parallel_config."""
        base: Any = super()
        base.__init__(nesting_level=nesting_level, inner_max_num_threads=inner_max_num_threads)
        # Within parallel_config, Parallel(backend="shardy") creates another backend, which must keep the pool.
        active, _ = importlib.import_module("joblib.parallel").get_active_backend()
        outer = active._configured if isinstance(active, _Backend) else {}
        self._configured: dict[str, Any] = _merged(_merged(self.registered, outer), arguments)
        self._arguments = self._configured
        self._groups: _Groups | None = None

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **arguments: Any) -> int:
        """Receive the arguments of Parallel."""
        # All instances of Parallel within one parallel_config get the same backend, and several may be open at once.
        # Each is therefore told to continue with a copy, so that its tasks never run with the pool of another.
        if parallel is not None and parallel is not self.parallel:
            own = copy.copy(self)
            own.parallel = parallel
            own._groups = None
            raise importlib.import_module("joblib.parallel").FallbackToBackend(own)
        given = {name: value for name, value in arguments.items() if name not in _LOCAL_ARGUMENTS}
        self._arguments = _merged(self._configured, given)
        return self.effective_n_jobs(n_jobs)

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs is 0: want another number")
        return 1 if n_jobs == 1 else max(n_jobs or 0, MIN_JOBS)  # joblib runs a single job in the caller.

    def start_call(self) -> None:
        if str(self.parallel.pre_dispatch).replace(" ", "") == "2*n_jobs":
            self.parallel.pre_dispatch = max(OPEN_TASKS, 2 * self.parallel.n_jobs)
        # joblib reads this many tasks before it submits the first, whose arguments a generator may have changed by then.
        if hasattr(self.parallel, _READ_AHEAD):
            with contextlib.suppress(AttributeError):
                setattr(self.parallel, _READ_AHEAD, 1)
        if getattr(self.parallel, _READ_AHEAD, None) != 1:
            cause = f"this version of joblib may read {MIN_JOBS} or more tasks before it submits the first"
            warnings.warn(f"{cause}: if your generator changes an argument, give each task a copy", PlatformWarning, stacklevel=3)

    def submit(self, func: Any, callback: Callable[[Group], object]) -> Group:
        group: Group = concurrent.futures.Future()
        group.add_done_callback(callback)
        try:
            self._groups = self._groups or _Groups(Executor(**self._arguments))
            self._groups.submit(group, func.items)
        except Exception as error:  # joblib also submits from callbacks, where an exception would be lost.
            group.set_exception(error)
        return group

    apply_async = submit  # the name before joblib 1.5

    @contextlib.contextmanager
    def retrieval_context(self) -> Iterator[None]:
        """joblib has submitted its first tasks. They are all that it has unless they fill its window."""
        window = self.parallel.pre_dispatch
        if self._groups and (window == "all" or (type(window) is int and self.parallel.n_dispatched_tasks < window)):
            self._groups.end()
        yield

    def retrieve_result_callback(self, group: Group) -> list[Any]:
        return [call.result() for call in group.result()]

    def abort_everything(self, ensure_ready: bool = True) -> None:
        self._shutdown(cancel=True)

    def terminate(self) -> None:
        self._shutdown(cancel=False)

    def _shutdown(self, cancel: bool) -> None:
        groups = self._groups
        self._groups = None
        if groups:
            groups.executor.shutdown(cancel_futures=cancel)
            if cancel:  # The next call of the same Parallel must not receive the cancelled tasks.
                groups.deliveries.join()
