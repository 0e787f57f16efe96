"""Tests the package in programs that have several processes."""

import os
import pickle
import textwrap
import unittest

import shardy
from shardy._api import _wire
from shardy._execution import _outcomes
from shardy._functions import _calls
from shardy._values import _codec

from . import deployment
from .program import echo

PRELUDE = """
import multiprocessing, os, sys, threading, warnings
import shardy
warnings.filterwarnings("ignore", ".*multi-threaded")
"""


@unittest.skipUnless(hasattr(os, "fork"), "this system cannot fork")
class ForkTest(unittest.TestCase):
    def run_script(self, site: deployment.Deployment, source: str) -> list[str]:
        directory = deployment.directory()
        (directory / "echo.wasm").write_bytes(echo())
        (directory / "main.py").write_text(PRELUDE + textwrap.dedent(source))
        return site.run_python("-u", "main.py", cwd=directory).splitlines()

    def test_children_receive_their_own_results(self) -> None:
        script = """
            client = shardy.Client()
            program = client.admit("echo.wasm")
            def echo(n):
                return client.run(program, b"<%d>" % n).endswith(b"<%d>" % n)
            echo(0)
            with multiprocessing.get_context("fork").Pool(4) as pool:
                print(all(pool.map(echo, range(24), 1)), echo(24))
        """
        self.assertEqual(self.run_script(deployment.with_liar(), script), ["True True"])

    def test_child_leaves_the_pipeline_and_the_stream_of_its_parent_intact(self) -> None:
        script = """
            client = shardy.Client()
            forked = threading.Event()
            def chunks():
                yield from (b"%d" % n for n in range(20))
                forked.wait()
                yield b"last"
            with client.submit(client.admit("echo.wasm"), chunks()) as pipeline:
                results = pipeline.results(ordered=True)
                next(results)
                if not os.fork():
                    sys.exit()
                os.wait()
                if os.fork():
                    forked.set()
                    os.wait()
                print([result.chunk for result in results] == list(range(1, 21)))
        """
        self.assertEqual(self.run_script(deployment.with_liar(), script), ["True", "True"])

    def test_child_uses_a_busy_executor(self) -> None:
        script = """
            with shardy.Executor() as pool:
                with pool._scheduler.get().changed:  # While this lock is held, the call cannot be sent.
                    pending = pool.submit(abs, -1)
                    child = os.fork()
                if not child:
                    try:
                        pending.result()
                    except RuntimeError as error:
                        print("before a fork" in str(error), list(pool.map(abs, [-2, -3])))
                    sys.exit()
                os.wait()
                print(pending.result())
        """
        self.assertEqual(self.run_script(deployment.with_runtime(), script), ["True [2, 3]", "1"])

    def test_child_cannot_wait_for_calls_of_its_parent(self) -> None:
        script = """
            with shardy.Pool() as pool:
                with pool._executor._scheduler.get().changed:  # While this lock is held, the calls cannot be sent.
                    pending = [pool._executor.submit(abs, -1)]
                    result = pool.apply_async(abs, [-2])
                    child = os.fork()
                if not child:
                    for wait in (lambda t: shardy.wait(pending, t), lambda t: next(shardy.as_completed(pending, t)), result.get):
                        try:
                            wait(5)
                        except RuntimeError as error:
                            print("before a fork" in str(error))
                    os._exit(0)
                os.wait()
                print(result.get())
        """
        self.assertEqual(self.run_script(deployment.with_runtime(), script), ["True", "True", "True", "2"])


class PickleTest(unittest.TestCase):
    def test_pickles_of_earlier_releases_are_read(self) -> None:
        stored = {
            "_client.Program": shardy.Program,
            "_codec.EncodeError": _codec.EncodeError,
            "_disclosure.Preview": shardy.Preview,
            "_errors.Failure": shardy.Failure,
            "_inputs.Chunk": shardy.Chunk,
            "_options.Options": shardy.Options,
            "_outcomes._new_remote_error": _outcomes._new_remote_error,
            "_progress.Progress": shardy.Progress,
            "_report.Report": shardy.Report,
            "_wire.BlobRef": _wire.BlobRef,
        }
        for path, definition in stored.items():
            module, name = path.split(".")
            self.assertIs(pickle.loads(f"cshardy.{module}\n{name}\n.".encode()), definition)

    def test_errors_can_leave_a_process(self) -> None:
        failure = shardy.Failure(chunk=1, origin="a.txt", job="j", cause="trap", stderr="oops", status="trap")
        errors: list[shardy.Error] = [
            shardy.NotFoundError("no such job", "not_found", "JOB_UNKNOWN", {"id": "j"}),
            shardy.JobFailedError("the job has failed", failure),
            shardy.PipelineError("p", "failed", "one chunk has failed", [failure]),
        ]
        setup = _calls.Setup(_calls.Code("f", (), (), (), frozenset()), (), b"", {})
        for name in ("Custom", *_outcomes._CATCHABLE):
            description: object = (name, [name], "text", _codec.encode((2, "text")), "traceback", {})
            errors.append(_outcomes.remote_error(description, "f(1)", "j", setup, ()))
        for error in errors:
            with self.subTest(kind=type(error)):
                copy = pickle.loads(pickle.dumps(error))
                self.assertIs(type(copy), type(error))
                self.assertEqual((copy.args, str(copy), vars(copy)), (error.args, str(error), vars(error)))
