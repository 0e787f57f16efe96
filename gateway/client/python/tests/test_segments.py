"""Tests long work against real orchestrators."""

import unittest
from typing import Any

import shardy

from . import deployment
from .program import echo


def job(site: deployment.Deployment, id: str | None) -> Any:
    return site.call("JobService/GetJob", id=id)["job"]


class ProgramTest(unittest.TestCase):
    def setUp(self) -> None:
        self.site = deployment.with_liar()
        self.client = self.site.client()
        self.program = self.client.admit(echo(), args=["long"])

    def segment_fuel(self, program: shardy.Program, **limits: Any) -> int:
        (result,) = self.client.submit(program, b"a", shardy.Options(reuse=False, **limits)).results()
        self.assertTrue(result.data.endswith(b"long\0a"))
        return int(job(self.site, result.job)["spec"].get("segmentFuel", 0))

    def test_only_a_long_time_limit_implies_segments(self) -> None:
        self.assertEqual(self.segment_fuel(self.program, time_limit=3 * 86400), 120 * 10**10)
        self.assertEqual(self.segment_fuel(self.program, time_limit=300), 0)
        self.assertEqual(self.segment_fuel(self.program, time_limit=3600, segment=0), 0)
        self.assertEqual(self.segment_fuel(self.program, fuel=1e14), 0)
        self.assertRaisesRegex(ValueError, "segment is -1", shardy.Options, segment=-1)

    def test_impossible_segments_are_not_ignored(self) -> None:
        named = shardy.Program(self.program.name)
        with self.assertLogs("shardy", "WARNING") as logged:
            self.assertEqual(self.segment_fuel(named, time_limit=3600), 0)
        self.assertIn("without segments", "".join(logged.output))
        self.assertRaisesRegex(shardy.FailedPreconditionError, "segment=0", self.segment_fuel, named, segment=60)

    def test_resumption_with_more_time(self) -> None:
        pipeline = self.client.submit(self.program, b"~", shardy.Options(time_limit=0.01, segment=0.005, reuse=False))
        self.assertRaises(shardy.PipelineError, pipeline.wait)
        pipeline.resume(time_limit=10)
        (result,) = pipeline.results(ordered=True)
        self.assertEqual(result.data, self.client.run(self.program, b"~"))
        self.assertGreater(job(self.site, result.job)["progress"]["segments"], 1)


class FunctionTest(unittest.TestCase):
    def test_call_runs_in_segments_and_warns_of_a_state_above_the_limit(self) -> None:
        def work(size: int) -> int:
            held = b"x" * size
            return sum(i * i for i in range(1_000_000)) + len(held)

        site = deployment.with_runtime()
        options = shardy.Options(time_limit=600, segment=0.1)
        with shardy.Executor(site.client(), options=options) as pool:
            small = pool.submit(work, 1)
            self.assertEqual(small.result(), work(1))
            self.assertGreater(job(site, small.job)["progress"]["segments"], 1)
        with self.assertLogs("shardy", "WARNING") as logged:
            with shardy.Executor(site.client(), options=options) as pool:
                self.assertEqual(pool.submit(work, 20 << 20).result(), work(20 << 20))
            self.assertNotIn("too large to move", "".join(logged.output))
            with site.policy(max_input_bytes=16 << 20), shardy.Executor(site.client(), options=options) as pool:
                self.assertEqual(pool.submit(work, 21 << 20).result(), work(21 << 20))
        self.assertEqual("".join(logged.output).count("too large to move"), 1)
