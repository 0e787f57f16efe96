"""Tests the results of a pipeline whose first check needs hours more."""

import time
import unittest
from collections.abc import Callable, Iterator
from typing import Any

import shardy
from shardy._api._wire import Message
from shardy._errors import InvalidArgumentError

from .deployment import TIMEOUT
from .test_corrections import ALL_CHECKED, ScriptedChannel, output


class DeferringChannel(ScriptedChannel):
    """Serves a pipeline with two results, which completes as soon as somebody waits for its check."""

    def __init__(self) -> None:
        super().__init__(settled=2, checkDueUs=str(int((time.time() + 33 * 3600) * 1e6)))
        self.values = [1, 2]
        self.corrected: list[int] | None = None  # the values after the check, if they differ
        self.released = False  # The orchestrator is of a release without the offer.

    def stream(self, *args: Any) -> Iterator[Message]:
        request: Callable[[], Message] = args[1]
        if args[0] == "PipelineService/WatchPipeline":
            yield {"pipeline": self.status}
            yield {"pipeline": self.complete()}
            return
        if "acceptUnchecked" in request() and self.released:
            raise InvalidArgumentError("unknown field", "invalid_argument", "")
        unchecked = "acceptUnchecked" in request() and "checkDueUs" in self.status
        if not unchecked:
            self.complete()
        for chunk, value in enumerate(self.values):
            self.send(chunk, value)
            message = self.script.get()
            assert isinstance(message, dict)
            yield message
        if unchecked:
            yield {"unchecked": True}

    def complete(self) -> Message:
        self.values = self.corrected or self.values
        self.status = {"state": "PIPELINE_STATE_COMPLETED", "chunks": 2, "sample": ALL_CHECKED, "uncheckedOutputChanged": bool(self.corrected)}
        return self.status

    def pipeline(self: Any, wait_for_check: bool = False) -> shardy.Pipeline:
        return shardy.Pipeline(self, "P", owned=False, wait_for_check=wait_for_check)


class UncheckedTest(unittest.TestCase):
    def test_results_come_before_the_check_and_wait_reports_a_change(self) -> None:
        channel = DeferringChannel()
        channel.corrected = [1, 3]
        pipeline = channel.pipeline()
        with self.assertWarnsRegex(shardy.VerificationWarning, "not checked yet.*about 33 hours.*shardy pipeline watch P"):
            self.assertEqual(pipeline.read(TIMEOUT), output(1) + output(2))
        self.assertEqual((pipeline.status().state, pipeline.status().statement), ("running", ""))
        with self.assertRaisesRegex(shardy.CorrectedError, "have changed"):
            pipeline.wait(timeout=TIMEOUT)
        with self.assertWarnsRegex(shardy.VerificationWarning, "have changed"):
            self.assertEqual(pipeline.read(TIMEOUT), output(1) + output(3))

    def test_caller_can_wait_from_the_start(self) -> None:
        pipeline = DeferringChannel().pipeline(wait_for_check=True)
        self.assertEqual(len(list(pipeline.results(timeout=TIMEOUT))), 2)
        self.assertEqual(pipeline.status().state, "completed")

    def test_earlier_orchestrator_is_waited_for(self) -> None:
        channel = DeferringChannel()
        channel.released = True
        self.assertEqual(len(list(channel.pipeline().results(timeout=TIMEOUT))), 2)
        self.assertEqual(channel.status["state"], "PIPELINE_STATE_COMPLETED")

    def test_executor_delivers_with_a_warning_and_claims_no_check(self) -> None:
        channel = DeferringChannel()
        with self.assertWarnsRegex(shardy.VerificationWarning, "not checked yet"), channel.executor(3) as pool:
            self.assertEqual(list(pool.map(abs, [1, 2], timeout=TIMEOUT)), [1, 2])
        self.assertIn("votes alone", pool.statement)
        self.assertEqual(channel.status["state"], "PIPELINE_STATE_RUNNING")

    def test_executor_can_wait_from_the_start(self) -> None:
        with DeferringChannel().executor(3, wait_for_check=True) as pool:
            self.assertEqual(list(pool.map(abs, [1, 2], timeout=TIMEOUT)), [1, 2])
        self.assertIn("confirmed them all", pool.statement)
