"""Tests Pool and process_map."""

import contextlib
import importlib.util
import io
import itertools
import multiprocessing
import multiprocessing.pool
import operator
import queue
import sys
import threading
import unittest
import warnings
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._api._wire import Message
from shardy._integrations import _pool, _process_map

from . import deployment
from .deployment import wait_for
from .test_runs import HANGS, TIMEOUT, FakeOrchestrator, LateReferee


def pool_of(site: FakeOrchestrator) -> shardy.Pool:
    with mock.patch.object(_pool, "Executor", return_value=site.executor(0)):
        return shardy.Pool()


def outcome(action: Callable[..., object], *args: object) -> object:
    try:
        return action(*args)
    except Exception as error:
        return next(kind for kind in type(error).__mro__ if kind.__module__ == "builtins")


def exercise(pool: Any) -> list[object]:
    def invert(n: int = 4, scale: int = 1) -> float:
        return scale / n

    log: list[object] = []
    callbacks = {"callback": log.append, "error_callback": lambda error: log.append(str(error))}
    with pool as entered:
        log += entered.map(invert, iter([1, 2]), 5), pool.starmap(invert, [(1, 2), iter([2]), ()])
        log += pool.apply(invert, [2], {"scale": 3}), sorted(pool.imap_unordered(invert, [1, 2]))
        for start, items in itertools.product((pool.apply_async, pool.map_async), ([1, 2], [0, 1], [])):
            result = start(invert, items, **callbacks)
            result.wait()
            log += result.ready(), result.successful(), outcome(result.get)
        for source in ([1, 0, 2], map(int, "102x"), []):
            values = pool.imap(invert, source)
            log += [outcome(values.next) for _ in range(5)]
        log += outcome(pool.join), outcome(pool.imap, invert, [], 0)
        late = pool.imap(invert, iter([5, 8]))
        pool.starmap_async(invert, [(8, 2)], **callbacks)
        pool.close()
        pool.join()
        log += [outcome(method, invert, []) for method in (pool.apply, pool.map, pool.imap)]
    return [*log, *late, outcome(pool.__enter__), pool.join()]


class DeploymentTest(unittest.TestCase):
    def test_pool_behaves_like_that_of_multiprocessing(self) -> None:
        pool = shardy.Pool(2, client=deployment.with_runtime().client())
        self.assertEqual(exercise(pool), exercise(multiprocessing.pool.ThreadPool(2)))


class SlowReferee(LateReferee):
    """Its pipelines seem to run until the event is set."""

    def __init__(self) -> None:
        super().__init__()
        self.checked = threading.Event()

    def serve(self, procedure: str, request: Message) -> Message | None:
        response = super().serve(procedure, request)
        if response and procedure == "GetPipeline" and not self.checked.is_set():
            response["pipeline"] |= {"state": "PIPELINE_STATE_RUNNING", "settled": 0}
        return response

    def stream(self, *args: Any) -> Iterator[Message]:
        yield from FakeOrchestrator.stream(self, *args)
        while not self.checked.wait(0.005):
            args[2].check()
        args[2].check()
        yield from super().stream(*args)


class PoolTest(unittest.TestCase):
    def test_timeouts_and_termination(self) -> None:
        site = FakeOrchestrator()
        callback = mock.Mock()
        with pool_of(site) as pool:
            result = pool.apply_async(abs, [HANGS], callback=callback, error_callback=callback)
            waits = result.get, pool.map_async(abs, [HANGS]).get, pool.imap_unordered(abs, [HANGS]).next
            for wait in waits:
                self.assertRaises(multiprocessing.TimeoutError, wait, 0.01)
            self.assertRaises(ValueError, result.successful)
            wait_for(site.states, "a pipeline")
        pool.join()
        for wait in waits:
            self.assertRaisesRegex(multiprocessing.TimeoutError, "terminated", wait)
        self.assertEqual((set(site.states()), result.ready(), callback.called), ({"CANCELLED"}, False, False))

    def test_end_of_the_block_waits_for_corrections(self) -> None:
        site = SlowReferee()
        pool = pool_of(site)
        scheduler = pool._executor._scheduler.get()
        join = scheduler.join

        def check_and_join(cancelled: bool) -> None:
            site.checked.set()
            join(cancelled)

        with mock.patch.object(scheduler, "join", check_and_join):
            with self.assertLogs("shardy"), self.assertRaises(shardy.CorrectedError), pool:
                self.assertEqual(pool.apply_async(abs, [0]).get(TIMEOUT), 0)

    def test_map_and_last_value_of_imap_are_checked(self) -> None:
        site = SlowReferee()
        received: list[object] = []
        with pool_of(site) as pool:
            result = pool.map_async(abs, [0], callback=received.append)
            values = pool.imap(abs, [0])
            wait_for(lambda: not pool._open, "the unchecked results")
            self.assertRaises(multiprocessing.TimeoutError, result.get, 0.05)
            self.assertRaisesRegex(multiprocessing.TimeoutError, "still checking", values.next, 0)
            site.checked.set()
            self.assertEqual((result.get(TIMEOUT), received, list(values)), ([1], [[1]], [1]))

    def test_results_without_a_bound_warn(self) -> None:
        with self.assertWarnsRegex(shardy.VerificationWarning, "did not complete"), pool_of(FakeOrchestrator()) as pool:
            self.assertEqual(pool.imap_unordered(abs, [HANGS, 3]).next(TIMEOUT), 3)
        with warnings.catch_warnings(), self.assertRaisesRegex(shardy.VerificationWarning, "votes alone"):
            warnings.simplefilter("error", shardy.VerificationWarning)
            with pool_of(FakeOrchestrator(sampled=0)) as pool:
                pool.map_async(abs, range(9), callback=len).wait(TIMEOUT)

    def test_callback_may_terminate_and_its_exception_is_raised(self) -> None:
        pool = pool_of(FakeOrchestrator())
        pool.apply_async(round, [HANGS])
        pool.apply_async(abs, [0], callback=lambda n: 1 / n).wait(TIMEOUT)
        pool.apply_async(abs, [1], callback=lambda _: pool.terminate())
        pool.close()
        self.assertRaises(ZeroDivisionError, pool.join)

    def test_items_may_depend_on_results(self) -> None:
        items = queue.SimpleQueue[int]()
        items.put(3)
        results = []
        with pool_of(FakeOrchestrator()) as pool:
            values = pool.imap(abs, iter(items.get, 0))
            for _ in range(3):
                results.append(values.next(TIMEOUT))
                items.put(results[-1] - 1)
            self.assertEqual(results + list(values), [3, 2, 1])

    @mock.patch.object(_pool, "MAX_UNREAD", 8)
    def test_imap_reads_a_bounded_number_of_items_until_join(self) -> None:
        items = iter(range(100))
        with pool_of(FakeOrchestrator()) as pool:
            values = pool.imap(abs, items)
            self.assertEqual(list(itertools.islice(values, 20)), list(range(20)))
            self.assertGreaterEqual(operator.length_hint(items), 100 - 20 - 8)
            pool.close()
            pool.join()
        self.assertEqual(list(values), list(range(20, 100)))

    def test_arguments_reach_the_executor(self) -> None:
        with mock.patch.object(_pool, "Executor") as executor:
            shardy.Pool(2, print, (1,), 3, inputs=["a"])
        executor.assert_called_once_with(max_workers=2, initializer=print, initargs=(1,), max_tasks_per_child=3, inputs=["a"])
        self.assertRaisesRegex(ValueError, "processes is 0", shardy.Pool, 0)


class ProcessMapTest(unittest.TestCase):
    def draw(self, **display: Any) -> str:
        text = io.StringIO()
        executor = mock.Mock(return_value=FakeOrchestrator().executor(0))
        with mock.patch.object(_process_map, "Executor", executor), contextlib.redirect_stderr(text):
            self.assertEqual(shardy.process_map(abs, range(9), max_workers=2, chunksize=3, seed=4, **display), list(range(9)))
        executor.assert_called_once_with(max_workers=2, seed=4)
        return text.getvalue()

    @unittest.skipUnless(importlib.util.find_spec("tqdm"), "this Python lacks tqdm")
    def test_tqdm_draws_the_bar(self) -> None:
        self.assertRegex(self.draw(desc="rows", unit="row"), "rows: 100%.* 9/9 .*row")

    def test_plain_bar_needs_no_package(self) -> None:
        with mock.patch.dict(sys.modules, {"tqdm.auto": None}):
            self.assertRegex(self.draw(desc="rows", unit="row"), r"(?s) 0/9.*rows: \|#{20}\| 9/9\n$")
            self.assertEqual(self.draw(disable=True), "")

    def test_unknown_argument_is_refused(self) -> None:
        self.assertRaisesRegex(TypeError, r"Options\(pool=", self.draw, pool="office")
        self.assertRaisesRegex(TypeError, "no argument 'option'", self.draw, option=None, disable=True)
