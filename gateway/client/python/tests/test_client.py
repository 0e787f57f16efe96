"""Tests the client against real orchestrators."""

import os
import shutil
import socket
import subprocess
import threading
import unittest
from collections.abc import Iterator
from unittest import mock

import shardy

from . import deployment
from .program import echo

FRESH = shardy.Options(reuse=False)


class ProgramTest(unittest.TestCase):
    site: deployment.Deployment
    client: shardy.Client
    program: shardy.Program
    prefix: bytes  # the program's name, with which every output begins

    @classmethod
    def setUpClass(cls) -> None:
        cls.site = deployment.with_liar()
        cls.client = cls.site.client()
        cls.program = cls.client.admit(echo())
        cls.prefix = cls.client.run(cls.program, b"")

    def outputs(self, pipeline: shardy.Pipeline) -> list[bytes]:
        return [result.data.removeprefix(self.prefix) for result in pipeline.results(ordered=True)]

    def test_lying_worker_is_outvoted(self) -> None:
        inputs = [b"chunk %d" % n for n in range(100)]
        self.assertEqual(self.outputs(self.client.submit(self.program, iter(inputs), FRESH)), inputs)
        deployment.wait_for(lambda: any(job.get("contradicted") for job in self.site.call("JobService/ListJobs", pageSize=500)["jobs"]), "a detected lie")

    def test_results_arrive_while_the_input_is_produced(self) -> None:
        received = threading.Event()

        def produce() -> Iterator[bytes]:
            yield from (b"%d" % n for n in range(20))
            received.wait(deployment.TIMEOUT)
            yield b"last" if received.is_set() else b"too late"

        outputs = {}
        for result in self.client.submit(self.program, produce()).results():
            received.set()
            outputs[result.chunk] = result.data
        self.assertEqual((len(outputs), outputs[20]), (21, self.prefix + b"last"))

    def test_file_is_split_and_progress_reported(self) -> None:
        path = deployment.directory() / "words.txt"
        path.write_bytes(b"a\nb\nc\nd\ne")
        pipeline = self.client.submit(self.program, shardy.split_lines(path, lines=2))
        states: list[shardy.Progress] = []
        self.assertEqual(pipeline.wait(states.append), states[-1])
        self.assertEqual((states[-1].state, states[-1].settled), ("completed", 3))
        attached = self.client.pipeline(pipeline.id)
        self.assertEqual([r.origin for r in attached.results(ordered=True)], ["words.txt lines 1-2", "words.txt lines 3-4", "words.txt line 5"])
        self.assertEqual(self.client.run(self.program, path), self.prefix + path.read_bytes())

    def test_large_output_is_downloaded_and_its_verdict_reused(self) -> None:
        data = b"x" + os.urandom(1 << 20)
        (first,) = self.client.submit(self.program, data).results()
        self.assertEqual((first.data, first.reused), (self.prefix + data, False))
        again = deployment.wait_for(lambda: next((r for r in self.client.submit(self.program, data).results() if r.reused), None), "reuse")
        self.assertEqual(again.data, first.data)

    def test_settings_reach_the_program(self) -> None:
        large = b"x" + os.urandom(1 << 20)
        program = self.client.admit(echo(), args=["-v"], env={"A": "b"}, data={"small": b"s", "large": large}, chunk_env=True, ok_statuses=[3])
        outputs = self.outputs(self.client.submit(program, [shardy.Chunk(b"in", env={"C": "d"}), b"@data/small", b"@data/large", b"!"]))
        self.assertEqual(outputs, [b"-v\0A=b\0C=d\0in", b"-v\0A=b\0s", b"-v\0A=b\0" + large, b"-v\0A=b\0"])

    def test_large_module_is_sent_once(self) -> None:
        module = echo(padding=300_000)
        with mock.patch.object(self.client._channel, "call", wraps=self.client._channel.call) as calls:
            self.assertEqual(self.client.admit(module, args=["x"]), self.client.admit(module, args=["x"]))
        self.assertEqual(["module" in call.args[1] for call in calls.call_args_list], [False, True, False])

    def test_failed_chunk_has_its_cause_and_escaped_stderr(self) -> None:
        inputs = [shardy.Chunk(b"fine"), shardy.Chunk(b"!bad\x1b[2J", origin="second")]
        with self.assertRaisesRegex(shardy.PipelineError, r"second \(chunk 1\) failed: exit status 3\n  \| !bad") as caught:
            self.client.run(self.program, inputs)
        self.assertNotIn("\x1b", str(caught.exception))
        pipeline = self.client.submit(self.program, inputs, max_failures=5)
        good, bad = pipeline.results(ordered=True)
        self.assertEqual((good.ok, bad.ok, [bad.failure]), (True, False, list(pipeline.failures())))
        with self.assertRaisesRegex(shardy.JobFailedError, "exit status 3"):
            pipeline.read()

    def test_resume_with_more_fuel(self) -> None:
        pipeline = self.client.submit(self.program, [b"quick", b"~slow"], shardy.Options(fuel=1e7, reuse=False))
        with self.assertRaises(shardy.PipelineError) as caught:
            pipeline.wait()
        self.assertEqual([(f.chunk, f.status) for f in caught.exception.failures], [(1, "out_of_fuel")])
        pipeline.resume(fuel=1e10)
        self.assertEqual(self.outputs(pipeline), [b"quick", b"~slow"])

    def test_request_id_continues_an_interrupted_upload(self) -> None:
        inputs = [b"part %d" % n for n in range(60)]

        def broken() -> Iterator[bytes]:
            yield from inputs[:40]
            raise OSError("the disk is gone")

        first = self.client.submit(self.program, broken(), request_id="monday")
        with self.assertRaisesRegex(OSError, "the disk is gone"):
            first.wait()
        with self.assertRaisesRegex(shardy.ConflictError, "chunks 16 to 31"):
            self.client.submit(self.program, [*inputs[:20], b"other", *inputs[21:]], request_id="monday")
        second = self.client.submit(self.program, inputs, request_id="monday")
        self.assertEqual((second.id, self.outputs(second)), (first.id, inputs))
        self.assertEqual(self.client.submit(self.program, inputs, request_id="monday").id, first.id)
        with self.assertRaises(shardy.APIError):
            self.client.submit(self.program, [*inputs, b"more"], request_id="monday")

    def test_unreadable_input_cancels_the_pipeline(self) -> None:
        pipeline = self.client.submit(self.program, [*[b"x"] * 20, 7])  # type: ignore[list-item]
        with self.assertRaisesRegex(TypeError, "chunk 20 is of type int"):
            list(pipeline.results())
        self.assertEqual(pipeline.status().state, "cancelled")

    def test_pool_restricts_and_cancel_ends(self) -> None:
        with self.assertRaises(shardy.APIError) as caught:
            self.client.submit(self.program, b"x", shardy.Options(pool="unknown"))
        self.assertEqual(caught.exception.reason, "POOL_UNKNOWN")
        self.site.cli("pool", "create", "empty")
        pipeline = self.client.submit(self.program, b"x", shardy.Options(pool="empty"))
        self.assertEqual(self.site.call("PipelineService/GetPipeline", id=pipeline.id)["pipeline"]["pool"], "empty")
        with self.assertRaises(TimeoutError):
            pipeline.wait(timeout=0.05)
        self.assertTrue(pipeline.cancel())
        with self.assertRaisesRegex(shardy.PipelineError, "cancelled"):
            list(pipeline.results())

    def test_options_reach_the_job(self) -> None:
        options = shardy.Options(title="Primes", tenant="lab", priority=5, fuel=1e9, max_output_bytes=999, margin=2, in_turn=True)
        (result,) = self.client.submit(self.program, b"options", options).results()
        job = self.site.call("JobService/GetJob", id=result.job)["job"]
        spec = job["spec"]
        self.assertEqual(spec["title"], "Primes")
        self.assertEqual((spec["tenant"], spec["priority"], spec["fuelLimit"], spec["output"]["maxBytes"]), ("lab", 5, "1000000000", "999"))
        self.assertTrue(job["policy"]["inTurn"])

    def test_keyboard_interrupt_cancels(self) -> None:
        self.site.cli("pool", "create", "nobody")
        script = f"""if True:
            import shardy, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            pipeline = shardy.Client().submit(shardy.Program({self.program.name!r}), b"x", shardy.Options(name="interrupted", pool="nobody"))
            pipeline.wait(lambda _: print("waiting", flush=True))
        """
        with self.site.python("-c", script, cwd=self.site.directory) as process:
            assert process.stdout
            self.assertEqual(process.stdout.readline(), "waiting\n")
            self.assertIn("KeyboardInterrupt", self.site.interrupt(process, "interrupted"))

    def test_errors_are_typed(self) -> None:
        with self.assertRaises(shardy.NotFoundError):
            self.client.pipeline("0" * 26)
        with self.assertRaises(shardy.InvalidArgumentError):
            self.client.admit(b"not WebAssembly")
        with self.assertRaisesRegex(shardy.NotFoundError, "runtime add") as caught:
            shardy.Executor(self.client)
        self.assertEqual(caught.exception.reason, "RUNTIME_UNKNOWN")

    def test_failover_leaves_an_unreachable_address(self) -> None:
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            dead = f"127.0.0.1:{closed.getsockname()[1]}"
            with shardy.Client([dead, self.site.address]) as client:
                self.assertEqual(client.run(self.program, b"moved"), self.prefix + b"moved")
                self.assertEqual(client.address, f"http://{self.site.address}")
            with self.assertRaisesRegex(shardy.UnavailableError, f"cannot reach an orchestrator at http://{dead}"):
                shardy.Client(dead).admit(echo())


class OwnOrchestratorTest(unittest.TestCase):
    def test_colluders_do_not_change_the_outputs(self) -> None:
        inputs = [b"chunk %d" % n for n in range(200)]
        site = deployment.Deployment("dev", "--workers", "4", "--colluders", "2")
        self.addCleanup(site.stop)
        site.wait_for_workers(6)
        client = site.client()
        pipeline = client.submit(client.admit(echo()), inputs, shardy.Options(max_wrong_per_million=1000, redundancy=1))
        self.assertTrue(pipeline.status().estimate)
        outputs = [result.data for result in pipeline.results(ordered=True)]
        prefix = outputs[0].removesuffix(inputs[0])
        self.assertEqual(outputs, [prefix + chunk for chunk in inputs])
        self.assertEqual(pipeline.read(), b"".join(outputs))
        status = pipeline.status()
        assert status.report
        self.assertEqual((status.max_wrong_per_million, status.report.max_wrong_per_million), (1000, 0))
        self.assertGreater(status.report.wrong, 0)
        self.assertIn("checked 200 of 200 chunks", status.statement)

    def test_tokens_tls_and_contexts(self) -> None:
        files = deployment.directory()
        if not shutil.which("openssl"):
            self.skipTest("install openssl, which makes the test's certificate")
        certificate = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*certificate.split(), "-keyout", "key", "-out", "cert"], cwd=files, check=True, capture_output=True)
        create = [deployment.binary(), "token", "create", "--file", "tokens"]
        subprocess.run([*create, "root", "--role", "admin"], cwd=files, check=True, capture_output=True)
        token = subprocess.run([*create, "ci", "--role", "client", "--tenant", "lab"], cwd=files, check=True, capture_output=True, text=True).stdout.strip()
        site = deployment.Deployment("dev", "--workers", "2", "--tokens", f"{files}/tokens", "--tls-cert", f"{files}/cert", "--tls-key", f"{files}/key")
        self.addCleanup(site.stop)
        address = "https://" + site.address.removeprefix("https://")

        with self.assertRaisesRegex(shardy.UnavailableError, "SSL_CERT_FILE"):
            shardy.Client(address, token=token).admit(echo())
        with shardy.Client(address, token="wrong", ca=files / "cert") as client, self.assertRaises(shardy.UnauthenticatedError) as caught:
            client.admit(echo())
        self.assertEqual(caught.exception.reason, "BAD_TOKEN")

        with mock.patch.dict(os.environ, XDG_CONFIG_HOME=str(files), SSL_CERT_FILE=f"{files}/cert", SHARDY_ADDRESS=""):
            save = [deployment.binary(), "context", "add", "prod", "--to", address, "--token-stdin"]
            subprocess.run(save, input=token, text=True, check=True, capture_output=True)
            client = shardy.Client(context="prod")
        with client:
            program = client.admit(echo())
            data = b"x" + os.urandom(300_000)
            self.assertTrue(client.run(program, data).endswith(data))
            with self.assertRaises(shardy.PermissionDeniedError):
                client.submit(program, b"x", shardy.Options(tenant="other"))

    def test_results_continue_after_a_restart(self) -> None:
        args = ("dev", "--workers", "2", "--data-dir", str(deployment.directory() / "data"))
        site = deployment.Deployment(*args)
        self.addCleanup(site.stop)
        restarted = threading.Event()

        def produce() -> Iterator[bytes]:
            yield from (b"%d" % n for n in range(20))
            restarted.wait(deployment.TIMEOUT)
            yield b"20"

        client = site.client()
        results = client.submit(client.admit(echo()), produce()).results()
        chunks = [next(results).chunk]
        site.stop()
        restarted.set()
        self.addCleanup(deployment.Deployment(*args, listen=site.address).stop)
        self.assertEqual(sorted(chunks + [result.chunk for result in results]), list(range(21)))
