"""Tests how results are held and corrected, with a channel whose pipelines the test controls."""

import itertools
import math
import queue
import unittest
from collections.abc import Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._api._stop import Stop
from shardy._api._wire import BlobRef, Message, to_base64
from shardy._job._pages import with_lengths, write_page
from shardy._pipelines._hold import may_release
from shardy._pipelines._options import pipeline_spec
from shardy._pipelines._progress import parse_progress
from shardy._pipelines._report import AGREED, Totals, most_wrong
from shardy._pipelines._submit import submit
from shardy._values._codec import encode

from .deployment import TIMEOUT

ALL_CHECKED = {"chunks": 2, "checked": 2, "sampled": 2, "confidencePercent": 95}


def output(value: int) -> bytes:
    parts = with_lengths(encode(([value], {})), encode(({}, {})))
    return b"".join(write_page(parts, 0, 1 << 20))


class ScriptedChannel:
    """Serves one running pipeline with a sample."""

    address = "scripted"

    def __init__(self, **status: object) -> None:
        self.status: Message = {"state": "PIPELINE_STATE_RUNNING", "chunks": 2, "sample": {}, **status}
        self.script: queue.SimpleQueue[Message | Exception | str] = queue.SimpleQueue()  # A string is the final state.
        self.jobs = 0

    def operation(self) -> "ScriptedChannel":
        return self

    def call(self, *_: object, **__: object) -> Message:
        return {"id": "P", "pipeline": self.status, "job": {"deadLetter": {"status": "RESULT_STATUS_TRAP"}}}

    def stream(self, *_: object) -> Iterator[Message]:
        while not isinstance(step := self.script.get(), str):
            if isinstance(step, Exception):
                raise step
            yield step
        self.status = {**self.status, "state": f"PIPELINE_STATE_{step}", "sample": {**self.status["sample"], **ALL_CHECKED}}

    def send(self, chunk: int, *values: int | None) -> None:
        """Send outcomes of a chunk, each from a new job. None is a failure."""
        for value in values:
            self.jobs += 1
            content = {} if value is None else {"output": BlobRef.of(output(value)).message(), "data": to_base64(output(value))}
            self.script.put({"results": [{"chunk": chunk, "job": f"J{self.jobs}", **content}]})

    def ordered(self: Any, hold: float) -> Iterator[bytes]:
        return (result.data for result in shardy.Pipeline(self, "P", owned=False).results(ordered=True, hold=hold, timeout=TIMEOUT))

    def executor(self, hold: float, inputs: Any = (), outputs: Any = (), **options: Any) -> shardy.Executor:
        runtime = mock.Mock(provides=frozenset({"builtins"}), fuel_limit=10**12, totals=Totals())
        runtime.catalog.return_value = {}
        runtime.template.return_value = {}
        with mock.patch("shardy._execution._executor.Runtime", return_value=runtime):
            return shardy.Executor(mock.Mock(shardy.Client, _channel=self), hold=hold, inputs=inputs, outputs=outputs, options=shardy.Options(**options))


class OrderedResultsTest(unittest.TestCase):
    def test_thousands_of_chunks_are_corrected_repeatedly(self) -> None:
        channel = ScriptedChannel()
        for chunk in range(3000):
            channel.send(chunk, -1)
        for chunk in reversed(range(3000)):
            channel.send(chunk, None, -2, chunk)
        channel.script.put("COMPLETED")
        self.assertEqual(list(channel.ordered(math.inf)), list(map(output, range(3000))))

    def test_slow_pipeline_streams_and_reports_a_late_correction(self) -> None:
        channel = ScriptedChannel()
        results = channel.ordered(0.01)
        channel.send(0, -1)
        self.assertEqual(next(results), output(-1))
        channel.send(0, 1)
        with self.assertRaises(shardy.CorrectedError) as caught:
            next(results)
        self.assertEqual(caught.exception.chunks, [("P", 0)])

    def test_no_output_is_delivered_without_its_bound(self) -> None:
        channel = ScriptedChannel(requestedMaxWrongPerMillion=1000)
        channel.send(0, 1)
        channel.script.put("CANCELLED")
        with self.assertRaises(shardy.PipelineError):
            next(channel.ordered(0))

    def test_results_of_a_discarded_stage_are_dropped(self) -> None:
        channel = ScriptedChannel()
        channel.send(1, -1)
        channel.script.put(shardy.APIError("rewound", "aborted", "OUTPUT_CORRECTED"))
        channel.send(0, 1)
        channel.script.put("COMPLETED")
        self.assertEqual(list(channel.ordered(math.inf)), [output(1)])

    def test_early_release(self) -> None:
        caught = {"sample": {"caughtWorkers": 1}}
        cases: list[tuple[Message, bool, bool]] = [
            ({}, False, True),
            ({"settled": 2}, True, False),
            ({"settled": 2, "moreChunks": True}, False, True),
            (caught, True, False),
            ({**caught, "settled": 2, "moreChunks": True}, False, False),
            ({**caught, "settled": 2, "moreChunks": True}, True, True),
        ]
        for status, quiet, want in cases:
            self.assertEqual(may_release(parse_progress(ScriptedChannel(**status).status), quiet), want, status)

    def test_invalid_hold_is_refused(self) -> None:
        for hold in (-1, math.nan):
            with self.assertRaisesRegex(ValueError, "hold is"):
                next(ScriptedChannel().ordered(hold))


class ExecutorCorrectionTest(unittest.TestCase):
    def test_calls_get_their_final_values(self) -> None:
        for channel, hold in ((ScriptedChannel(), math.inf), (ScriptedChannel(requestedMaxWrongPerMillion=1), 0)):
            channel.send(0, -1, -2, 1)
            channel.send(1, None, 2)
            channel.script.put("COMPLETED")
            with channel.executor(hold) as pool:
                futures = pool.submit_all(abs, [1, 2])
                self.assertEqual([future.result(TIMEOUT) for future in futures], [1, 2])
                self.assertEqual(pool.statement, "checked 2 of 2 chunks, 0 wrong: the referee has confirmed them all")
            self.assertFalse(any(future.corrected for future in futures))

    def test_only_values_that_were_read_cause_an_error(self) -> None:
        channel = ScriptedChannel()
        pool = channel.executor(0.01)
        futures = read, unread, failing = pool.submit_all(abs, [1, 2, 3])
        for chunk, value in enumerate((-1, None, 3)):
            channel.send(chunk, value)
        self.assertFalse(shardy.wait(futures, TIMEOUT).not_done)
        self.assertEqual(read.result(), -1)
        self.assertIn("votes alone", pool.statement)
        with self.assertLogs("shardy"), self.assertRaisesRegex(shardy.CorrectedError, r"abs\(1\).*chunk 0 of pipeline P") as caught:
            channel.send(0, None, -2, 1)
            channel.send(1, 2)
            channel.send(2, None)
            channel.script.put("COMPLETED")
            pool.shutdown()
        self.assertEqual((caught.exception.chunks, read.result(), unread.result(), read.corrected), ([("P", 0)], 1, 2, True))
        self.assertIsInstance(failing.exception(), shardy.JobFailedError)

    def test_map_ends_only_after_its_pipelines(self) -> None:
        channel = ScriptedChannel()
        values = channel.executor(0).map(abs, [1, 2])
        channel.send(0, -1)
        channel.send(1, 2)
        self.assertEqual(next(values), -1)
        with self.assertLogs("shardy"), self.assertRaises(shardy.CorrectedError):
            channel.send(0, 1)
            channel.script.put("COMPLETED")
            next(values)

    def test_cancelled_pipeline_with_a_caught_worker_gives_no_value(self) -> None:
        channel = ScriptedChannel(sample={"caughtWorkers": 1})
        channel.send(0, -1)
        channel.script.put("CANCELLED")
        with channel.executor(0.01) as pool:
            self.assertIsInstance(pool.submit(abs, 1).exception(TIMEOUT), shardy.PipelineError)


class StatementTest(unittest.TestCase):
    def test_widened_bounds_keep_their_share_of_the_risk(self) -> None:
        for chunks, sampled, risk in itertools.product((30, 1000), (1, 7, 29), (0.045, 0.0025)):
            misses = [math.comb(chunks - wrong, sampled) / math.comb(chunks, sampled) for wrong in range(chunks + 1)]
            bound = next(wrong for wrong, miss in enumerate(misses) if miss <= risk)
            report = shardy.Report(chunks=chunks, checked=sampled, sampled=sampled, max_wrong_per_million=-(-bound * 10**6 // chunks))
            self.assertEqual(most_wrong(report, 1), bound - 1)
            self.assertLessEqual(sum(misses[most_wrong(report, number) + 1] for number in range(2, 2000)), risk / 5)

    def test_small_pipeline_hardly_weakens_the_combined_bound(self) -> None:
        totals = Totals()
        for chunks, sampled, bound in ((990, 100, 30_304), (10, 2, 800_000)):
            report = shardy.Report(chunks=chunks, checked=sampled, sampled=sampled, max_wrong_per_million=bound, confidence_percent=95)
            totals.ended(totals.submitted(chunks), chunks, report)
        want = "checked 102 of 1,000 chunks at random, 0 wrong: in 2 pipelines together, fewer than 3.8% are wrong, with 94% confidence"
        self.assertEqual(totals.statement(), want)
        totals.submitted(1000)
        self.assertEqual(totals.report().combined_wrong_per_million, 519_000)

    def test_totals_claim_agreement_only_if_it_holds_for_all(self) -> None:
        sampled = shardy.Report(chunks=1000, checked=100, sampled=100, max_wrong_per_million=30_000)
        full = shardy.Report(chunks=1, checked=1, sampled=1, max_wrong_per_million=0)
        replaced = shardy.Report(chunks=1, checked=1, sampled=1, max_wrong_per_million=0, wrong=1)
        for report, statement, want in ((sampled, AGREED, True), (full, "", True), (sampled, "", False), (replaced, "", False), (None, "", False)):
            totals = Totals()
            totals.ended(totals.submitted(1000), 1000, sampled, AGREED + "checked")
            totals.ended(totals.submitted(1), 1, report, statement)
            self.assertEqual(totals.statement().startswith(AGREED + "checked"), want, report)

    def test_totals_claim_the_weakest_bound(self) -> None:
        totals = Totals()
        for bound in (10_000, 30_000):
            report = shardy.Report(chunks=1000, sampled=100, max_wrong_per_million=bound, confidence_percent=95)
            totals.ended(totals.submitted(1000), 1000, report)
        self.assertRegex(totals.statement(), "200 of 2,000 chunks at random, 0 wrong: .*; in each pipeline, fewer than 3% are wrong")
        totals.submitted(5)
        self.assertIn("1 of 3 pipelines rest on votes alone", totals.statement())
        self.assertEqual(totals.report().max_wrong_per_million, 1_000_000)

    def test_bound_that_no_sample_establishes_is_reported(self) -> None:
        channel: Any = ScriptedChannel()
        with self.assertLogs("shardy") as logs:
            submit(channel, pipeline_spec(shardy.Options(max_wrong_per_million=7), {}), [shardy.Chunk(b"")], Stop())
        self.assertIn("only through its allowance", logs.output[0])
