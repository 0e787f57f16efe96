"""Tests how an executor's calls are divided into pipelines, with an orchestrator that returns each item at once."""

import concurrent.futures
import importlib.util
import itertools
import math
import queue
import sys
import threading
import unittest
import warnings
import weakref
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._api._stop import Stop
from shardy._api._wire import BlobRef, Message, from_base64, to_base64
from shardy._execution import _scheduler
from shardy._execution._batching import MAX_SIZE, TARGET_FUEL
from shardy._integrations import _joblib
from shardy._job._pages import with_lengths, write_page
from shardy._pipelines._hold import HOLD_SECONDS
from shardy._pipelines._report import AGREED
from shardy._values._codec import decode, encode

from . import test_corrections
from .deployment import wait_for

TIMEOUT = 60
TRAPS = -1  # A batch with this item fails.
HANGS = -2  # A batch with this item gets no result.


class FakePipeline:
    def __init__(self, spec: Message) -> None:
        self.bound = spec["stages"][0]["policy"]["maxWrongPerMillion"]
        self.state = "RUNNING"
        self.more = True
        self.parts = 0
        self.batches: list[list[int]] = []
        self.settled = 0
        self.results: queue.SimpleQueue[Message] = queue.SimpleQueue()

    def add(self, chunks: list[bytes], more: bool) -> None:
        assert self.more and (chunks or not more)
        self.parts += 1
        for data in chunks:
            items = [item for group in decode(data)[1] for item in group[-1]]
            self.batches.append(items)
            if HANGS not in items:
                self.answer(len(self.batches) - 1, items)
                self.settled += 1
        self.more = more
        if not more and self.settled == len(self.batches):
            self.state = "COMPLETED"

    def answer(self, chunk: int, values: list[int]) -> None:
        """Send a result, whose job is named after its number of calls."""
        data = b"".join(write_page(with_lengths(encode((values, {})), encode(({}, {}))), 0, 1 << 20))
        content = {} if TRAPS in values else {"output": BlobRef.of(data).message(), "data": to_base64(data)}
        self.results.put({"results": [{"chunk": chunk, "job": str(len(values)), **content}]})


class FakeOrchestrator(test_corrections.ScriptedChannel):
    def __init__(self, batch_calls: int = 4, **sample: int) -> None:
        self.fuel = TARGET_FUEL // batch_calls
        self.sample = {"sampled": 10, "maxWrongPerMillion": 250_000, "confidencePercent": 95, **sample}
        self.statement: Message = {}
        self.pipelines: list[FakePipeline] = []
        self.refusals: list[Exception] = []  # for the next calls of AddChunks
        self.blobs: dict[BlobRef, bytes] = {}
        self.lock = threading.Lock()

    def call(self, *args: Any, **_: object) -> Message:
        with self.lock:
            return self.serve(args[0].partition("/")[2], args[1]) or {}

    def serve(self, procedure: str, request: Message) -> Message | None:
        chunks = [from_base64(c["data"]) if "data" in c else self.blobs[BlobRef.parse(c["ref"])] for c in request.get("inputs", ())]
        number = int(request.get("id", 0))
        match procedure:
            case "FindBlobs":
                return {"found": [False] * len(request["sha256"])}
            case "PutBlobs":
                self.blobs.update({BlobRef.of(data): data for data in map(from_base64, request["data"])})
            case "SubmitPipeline":
                self.pipelines.append(FakePipeline(request["spec"]))
                self.pipelines[-1].add(chunks, request["spec"]["moreChunks"])
                return {"id": str(len(self.pipelines) - 1)}
            case "AddChunks":
                if self.refusals:
                    raise self.refusals.pop()
                assert request["first"] == len(self.pipelines[number].batches)
                self.pipelines[number].add(chunks, request["more"])
            case "CancelPipeline":
                self.pipelines[number].state = "CANCELLED"
            case "GetJob":
                return {"job": {"verdict": {"fuel": number * self.fuel}, "deadLetter": {"status": "RESULT_STATUS_TRAP"}}}
            case "GetPipeline":
                p = self.pipelines[number]
                status = {"state": f"PIPELINE_STATE_{p.state}", "chunks": len(p.batches), "settled": p.settled, "moreChunks": p.more}
                status |= self.statement
                return {"pipeline": {**status, "requestedMaxWrongPerMillion": p.bound, "sample": {"chunks": len(p.batches), **self.sample}}}
        return None

    def stream(self, *args: Any) -> Iterator[Message]:
        pipeline = self.pipelines[int(args[1]()["id"])]
        stop: Stop = args[2]
        while pipeline.state == "RUNNING" or not pipeline.results.empty():
            try:
                yield pipeline.results.get(timeout=0.005)
            except queue.Empty:
                stop.check()

    def states(self) -> list[str]:
        return [pipeline.state for pipeline in self.pipelines]


class LateReferee(FakeOrchestrator):
    """Once an input has ended, the referee finds the result for item 0 wrong."""

    parallel: Any = None  # Results wait until this instance of joblib.Parallel has filled its window.

    def stream(self, *args: Any) -> Iterator[Message]:
        wait_for(lambda: not self.parallel or self.parallel.n_dispatched_tasks >= _joblib.OPEN_TASKS, "the first tasks")
        yield from super().stream(*args)
        pipeline = self.pipelines[int(args[1]()["id"])]
        for chunk, items in enumerate(pipeline.batches):
            if 0 in items and pipeline.state == "COMPLETED":
                pipeline.answer(chunk, [item + 1 for item in items])
                yield pipeline.results.get()


class RunTest(unittest.TestCase):
    def check_map(self, pool: shardy.Executor, count: int, buffersize: int | None = None) -> None:
        self.assertEqual(list(pool.map(abs, range(count), timeout=TIMEOUT, buffersize=buffersize)), list(range(count)))

    def test_map_has_one_pipeline_and_one_statement(self) -> None:
        for hold, bound in ((0, 0), (3, 0), (math.inf, 0), (0, 250_000)):
            site = FakeOrchestrator()
            with site.executor(hold, max_wrong_per_million=bound) as pool:
                self.check_map(pool, 500)
            self.assertEqual(site.states(), ["COMPLETED"])
            self.assertGreater(site.pipelines[0].parts, 2)
            self.assertEqual(pool.statement, "checked 10 of 129 chunks at random, 0 wrong: fewer than 25% are wrong, with 95% confidence")

    def test_statement_repeats_that_workers_agreed(self) -> None:
        site = FakeOrchestrator()
        site.statement = {"statement": AGREED + "checked"}
        with site.executor(0) as pool:
            self.check_map(pool, 500)
        self.assertRegex(pool.statement, "^independent workers agreed .* collude: checked 10 of")

    def test_input_ends_with_the_last_wave(self) -> None:
        for count, parts in ((1, 1), (200, 2)):
            site = FakeOrchestrator(batch_calls=1)
            with site.executor(math.inf) as pool:
                self.check_map(pool, count)
            self.assertEqual([pipeline.parts for pipeline in site.pipelines], [parts])

    @mock.patch.object(_scheduler, "READ_SECONDS", math.inf)
    def test_pipeline_waits_for_the_items_of_its_map(self) -> None:
        site = FakeOrchestrator(MAX_SIZE)

        def items() -> Iterator[int]:
            for sent in (MAX_SIZE, 2 * MAX_SIZE):
                yield from range(MAX_SIZE)
                wait_for(lambda: sum(len(batch) for p in site.pipelines for batch in p.batches) == sent, "the slice")  # noqa: B023

        with site.executor(math.inf) as pool:
            self.assertEqual(list(pool.map(abs, items(), timeout=TIMEOUT)), 2 * list(range(MAX_SIZE)))
        self.assertEqual(site.states(), ["COMPLETED"])

    def test_items_may_depend_on_held_results(self) -> None:
        site = FakeOrchestrator(MAX_SIZE)

        def items() -> Iterator[int]:
            yield from range(MAX_SIZE)
            wait_for(lambda: site.states() == ["COMPLETED"], "the end of the first pipeline")
            yield pool.submit(abs, MAX_SIZE).result(TIMEOUT)

        with site.executor(math.inf) as pool:
            self.assertEqual(list(pool.map(abs, items(), timeout=TIMEOUT)), list(range(MAX_SIZE + 1)))
            self.check_map(pool, 100, buffersize=10)

    @mock.patch.object(_scheduler, "READ_SECONDS", math.inf)
    def test_window_that_outlasts_the_hold_has_one_pipeline(self) -> None:
        site = FakeOrchestrator()
        with site.executor(0) as pool:
            self.check_map(pool, 100, buffersize=10)
        self.assertEqual(site.states(), ["COMPLETED"])

    def test_window_of_quick_calls_does_not_wait_for_the_hold(self) -> None:
        for (hold, bound), buffersize in itertools.product(((10 * TIMEOUT, 0), (0, 250_000)), (1, 2, 10)):
            with mock.patch.object(_scheduler, "READ_SECONDS", math.inf), FakeOrchestrator().executor(hold, max_wrong_per_million=bound) as pool:
                self.check_map(pool, 25, buffersize)

    @mock.patch.object(_scheduler, "OPEN_SECONDS", 0.1)
    def test_input_ends_before_the_orchestrator_gives_up_on_it(self) -> None:
        site = FakeOrchestrator()
        pool = site.executor(HOLD_SECONDS)
        self.addCleanup(pool.shutdown, cancel_futures=True)
        pool.submit_all(abs, [HANGS] * 50)
        wait_for(lambda: site.pipelines and not site.pipelines[0].more, "the end of the input")

    def test_map_does_not_wait_for_a_later_one(self) -> None:
        site = FakeOrchestrator()
        with site.executor(math.inf) as pool:
            with site.lock:
                first = pool.map(abs, range(99), timeout=TIMEOUT)
                wait_for(lambda: pool._scheduler.get()._runs, "the first run")
                later = pool.submit(abs, HANGS)
            self.assertEqual(list(first), list(range(99)))
            later.cancel()

    def test_callback_may_wait_for_a_call_behind_its_map(self) -> None:
        site = FakeOrchestrator()
        inner = concurrent.futures.Future[int]()
        with site.executor(0) as pool:
            with site.lock:
                futures = pool.submit_all(abs, range(500))
                futures[0].add_done_callback(lambda _: inner.set_result(pool.submit(abs, 7).result(TIMEOUT)))
            self.assertEqual(inner.result(TIMEOUT), 7)
        self.assertEqual([future.result() for future in futures], list(range(500)))

    def test_retries_join_the_pipeline_or_share_another(self) -> None:
        for failing, pipelines in (({70}, 1), ({2800, 2900, 2999}, 2)):
            site = FakeOrchestrator(batch_calls=64)
            with site.executor(math.inf) as pool:
                futures = pool.submit_all(abs, [TRAPS if n in failing else n for n in range(3000)])
                self.assertEqual({n for n, future in enumerate(futures) if future.exception(TIMEOUT) or future.result() != n}, failing)
            self.assertEqual(site.states(), ["COMPLETED"] * pipelines)

    def test_cancellation_ends_an_open_input(self) -> None:
        site = FakeOrchestrator()
        with site.executor(3) as pool:
            futures = pool.submit_all(abs, [HANGS] * 4 + [5] * 50)
            wait_for(site.states, "the pipeline")
            for future in futures[:4]:
                future.cancel()
            self.assertEqual([future.result(TIMEOUT) for future in futures[4:]], [5] * 50)
        self.assertEqual(site.states(), ["CANCELLED", "COMPLETED"])

    def test_refused_wave_fails_only_its_own_calls(self) -> None:
        site = FakeOrchestrator()
        refusal = shardy.ResourceExhaustedError("over the quota")
        site.refusals = [refusal]
        with site.executor(3) as pool:
            errors = [future.exception(TIMEOUT) for future in pool.submit_all(abs, range(100))]
        self.assertEqual([error for error, _ in itertools.groupby(errors)], [None, refusal, None])
        self.assertEqual(site.states(), ["COMPLETED"] * 2)

    def test_waves_are_sent_again_after_a_restore(self) -> None:
        site = FakeOrchestrator()
        site.refusals = [shardy.APIError("restored", reason="RESTORED")] * 2
        with site.executor(0) as pool, self.assertLogs("shardy"):
            self.check_map(pool, 100)
        self.assertNotIn("RUNNING", site.states())

    @mock.patch.object(_scheduler, "RUN_BYTES", 10_000)
    def test_large_input_continues_in_another_pipeline(self) -> None:
        with FakeOrchestrator().executor(math.inf) as pool:
            self.check_map(pool, 1000)
        self.assertIn("in each pipeline", pool.statement)

    def test_delivered_calls_are_freed_and_still_corrected(self) -> None:
        site = FakeOrchestrator()
        pool = site.executor(0)
        futures = pool.submit_all(abs, [*range(300), HANGS])
        self.assertEqual(futures[5].result(TIMEOUT), 5)
        dropped = weakref.ref(futures.pop(5))
        wait_for(lambda: dropped() is None and not site.pipelines[0].more, "the future to be freed")
        pipeline = site.pipelines[0]
        with self.assertLogs("shardy"), self.assertRaisesRegex(shardy.CorrectedError, "a call of abs in chunk 5 "):
            pipeline.answer(5, [40, 50, 60, 70])
            pipeline.answer(len(pipeline.batches) - 1, [2])
            pipeline.state = "COMPLETED"
            pool.shutdown()
        self.assertEqual([future.result() for future in futures[3:8]], [3, 40, 60, 70, 8])


class LastResultTest(unittest.TestCase):
    def test_last_value_of_a_map_waits_for_the_checks(self) -> None:
        site = LateReferee()
        pool = site.executor(HOLD_SECONDS)
        with pool._scheduler.get().changed:  # The calls share a pipeline, which the last one keeps running.
            impatient = pool.map(abs, [7], timeout=0)
            values = pool.map(abs, [0, 1], timeout=TIMEOUT)
            pool.submit(abs, HANGS)
        self.assertEqual(next(values), 0)
        with self.assertRaisesRegex(concurrent.futures.TimeoutError, "still checking"):
            next(impatient)
        with self.assertLogs("shardy"), self.assertRaises(shardy.CorrectedError):
            site.pipelines[0].answer(3, [2])
            site.pipelines[0].state = "COMPLETED"
            next(values)

    def test_successful_exit_does_not_hide_a_correction(self) -> None:
        site = LateReferee()
        with self.assertLogs("shardy"), self.assertRaises(BaseException) as caught, site.executor(0) as pool:
            pool.submit_all(abs, [0, HANGS])[0].result(TIMEOUT)
            site.pipelines[0].answer(1, [2])
            site.pipelines[0].state = "COMPLETED"
            wait_for(lambda: not pool._scheduler.get()._runs, "the end of the run")
            sys.exit(0)
        self.assertIsInstance(caught.exception, shardy.CorrectedError)

    @unittest.skipUnless(importlib.util.find_spec("joblib"), "this Python lacks joblib")
    @mock.patch.object(_scheduler, "READ_SECONDS", math.inf)
    @mock.patch.object(_joblib, "OPEN_TASKS", 32)
    def test_joblib_waits_for_the_checks_of_one_pipeline(self) -> None:
        joblib = importlib.import_module("joblib")
        shardy.register_joblib()
        for return_as in ("list", "generator"):
            site = LateReferee()
            pool = site.executor(0)
            with mock.patch.object(_joblib, "Executor", return_value=pool), joblib.Parallel(backend="shardy", return_as=return_as) as parallel:
                site.parallel = parallel
                with self.assertLogs("shardy"), self.assertRaises(shardy.CorrectedError):
                    list(zip(range(200), parallel(map(joblib.delayed(abs), range(200))), strict=False))
            self.assertEqual(site.states(), ["COMPLETED"])


class VerificationTest(unittest.TestCase):
    def check_warns(self, action: Callable[[], object], *patterns: str) -> None:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            action()
        messages = [str(warning.message) for warning in caught if warning.category is shardy.VerificationWarning]
        self.assertEqual(len(messages), len(patterns), messages)
        for message, pattern in zip(messages, patterns, strict=True):
            self.assertRegex(message, pattern)

    def check_maps(self, site: FakeOrchestrator, hold: float, *patterns: str) -> None:
        pool = site.executor(hold)
        self.check_warns(lambda: list(pool.map(abs, range(50))), *patterns)
        self.assertEqual("votes alone" in pool.statement, bool(patterns))
        self.check_warns(lambda: list(pool.map(abs, range(50))))
        self.check_warns(pool.shutdown)

    def test_map_warns_once_without_a_bound(self) -> None:
        for hold in (0, 3):
            self.check_maps(FakeOrchestrator(), hold)
            self.check_maps(FakeOrchestrator(sampled=0), hold, "votes alone.*max_wrong_per_million")
            self.check_maps(FakeOrchestrator(maxWrongPerMillion=995_000), hold, "too few")

    def test_cancellation_warns_only_after_a_delivery(self) -> None:
        pool = FakeOrchestrator().executor(0)
        pool.submit(abs, HANGS)
        self.check_warns(lambda: pool.shutdown(cancel_futures=True))
        pool = FakeOrchestrator().executor(0)
        pool.submit_all(abs, [1, HANGS])[0].result(TIMEOUT)
        self.check_warns(lambda: pool.shutdown(cancel_futures=True), "did not complete")

    def test_catch_warns_of_unchecked_results_in_earlier_pipelines(self) -> None:
        def check(checked: int, *patterns: str) -> None:
            site = FakeOrchestrator(sampled=checked, checked=checked)
            with site.executor(HOLD_SECONDS) as pool:
                self.check_warns(lambda: list(pool.map(abs, range(3))))
                site.sample["caughtWorkers"] = 1
                self.check_warns(lambda: list(pool.map(abs, range(3))), *patterns)

        check(3)
        check(2, "a worker was caught")

    def test_failed_call_does_not_warn(self) -> None:
        channel = test_corrections.ScriptedChannel()
        channel.send(0, None)
        channel.script.put("FAILED")  # A pipeline fails if all its chunks do.
        pool = channel.executor(3)
        self.check_warns(pool.submit(abs, 1).exception)
        self.check_warns(pool.shutdown)

    @unittest.skipUnless(importlib.util.find_spec("joblib"), "this Python lacks joblib")
    def test_joblib_warns_once(self) -> None:
        joblib = importlib.import_module("joblib")
        shardy.register_joblib()
        tasks = [joblib.delayed(abs)(n) for n in range(2500)]
        with mock.patch.object(_joblib, "Executor", lambda: FakeOrchestrator(64, sampled=0).executor(math.inf)):
            self.check_warns(lambda: self.assertEqual(joblib.Parallel(backend="shardy")(tasks), list(range(2500))), "votes alone")

    def test_pipeline_without_a_sample_warns_once(self) -> None:
        status = {"pipeline": {"state": "PIPELINE_STATE_COMPLETED"}}
        channel = mock.Mock(call=lambda *_, **__: status, stream=lambda *_: (message for message in [status]))
        self.check_warns(shardy.Pipeline(channel, "P", owned=False).read, "enable the referee")

    def test_unconfirmed_omissions_are_stated(self) -> None:
        with FakeOrchestrator(sampled=2, maxWrongPerMillion=0, omitted=2, unconfirmedOmissions=1).executor(3) as pool:
            for _ in range(2):
                shardy.wait(pool.submit_all(abs, [1, TRAPS, TRAPS]))
        self.assertEqual((pool.report.omitted, pool.report.unconfirmed_omissions), (4, 2))
        self.assertEqual(pool.statement, "checked 4 of 6 chunks, 0 wrong; 4 failed, and the referee has not confirmed 2 of these failures")
