"""Tests what the client does when an orchestrator is slow, or is restored from a backup."""

import concurrent.futures
import os
import signal
import unittest
from unittest import mock

import shardy
from shardy._api import _waiting

from . import deployment
from .program import echo


class InterruptionTest(unittest.TestCase):
    def start(self, *args: str) -> deployment.Deployment:
        site = deployment.Deployment(*args)
        self.addCleanup(site.stop)
        return site

    def test_waits_name_their_cause(self) -> None:
        site = self.start("serve")
        client = site.client()
        notices = mock.Mock(get=mock.Mock(return_value=_waiting._Notices()))
        with (
            mock.patch.multiple(_waiting, NOTICE_DELAY=0.05, NOTICE_INTERVAL=0.05, _notices=notices),
            self.assertLogs("shardy.waiting") as logs,
            concurrent.futures.ThreadPoolExecutor() as threads,
        ):

            def expect(text: str) -> None:
                deployment.wait_for(lambda: any(text in line for line in logs.output), text)

            site.process.send_signal(signal.SIGSTOP)
            try:
                program = threads.submit(client.admit, echo())
                expect("waiting for the orchestrator to compile and test the module")
            finally:
                site.process.send_signal(signal.SIGCONT)
            with client.submit(program.result(), b"x") as pipeline:
                threads.submit(pipeline.wait)
                expect("worker is connected")
                pipeline.cancel()

    def test_pipeline_reports_a_restore(self) -> None:
        files = deployment.directory()
        site = self.start("serve", "--data-dir", f"{files}/lost")
        client = site.client()
        pipeline = client.submit(client.admit(echo()), b"x")
        site.cli("backup", f"{files}/backup")
        site.stop()
        site.cli("restore", f"{files}/backup", "--data-dir", f"{files}/new")
        self.addCleanup(deployment.Deployment("serve", "--data-dir", f"{files}/new", listen=site.address).stop)
        with self.assertRaisesRegex(shardy.FailedPreconditionError, "restored from a backup"):
            pipeline.wait(timeout=deployment.TIMEOUT)
        self.assertEqual(client.pipeline(pipeline.id).status().state, "running")
        self.assertTrue(pipeline.cancel())

    def test_executor_continues_after_a_restore(self) -> None:
        files = deployment.directory()
        env = {"SHARDY_RUNTIMES": os.path.dirname(deployment._runtime())}
        dev = ("dev", "--workers", "2", "--data-dir")
        site = deployment.Deployment(*dev, f"{files}/lost", env=env)
        self.addCleanup(site.stop)
        with shardy.Executor(site.client()) as pool, self.assertLogs("shardy") as logs:
            site.cli("backup", f"{files}/backup")
            self.assertEqual(pool.submit(abs, -1).result(), 1)
            for worker in site.call("WorkerService/ListWorkers")["workers"]:
                site.call("WorkerService/BanWorker", key=worker["key"], reason="keeps the next call open")
            call = pool.submit(abs, -2)
            site.wait_for_pipeline("abs", "running")
            mapped = pool.map(hex, range(100))  # Its input is still open at the restore.
            site.wait_for_pipeline("hex", "running")
            site.stop()
            site.cli("restore", f"{files}/backup", "--data-dir", f"{files}/new")
            self.addCleanup(deployment.Deployment(*dev, f"{files}/new", listen=site.address).stop)
            self.assertEqual(call.result(), 2)
            self.assertEqual(list(mapped), list(map(hex, range(100))))
        self.assertIn("restored from a backup", "".join(logs.output))
