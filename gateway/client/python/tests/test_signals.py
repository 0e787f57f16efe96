"""Tests Ctrl-C when a thread other than the main one receives it, and the signals that end a program."""

import importlib.util
import signal
import unittest

from . import deployment
from .program import echo

# The main thread blocks the signal, so the system has to choose the other one.
PRELUDE = """
import concurrent.futures, itertools, shardy, signal, sys, threading
signal.signal(signal.SIGINT, signal.default_int_handler)
threading.Thread(target=threading.Event().wait, daemon=True).start()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
options = shardy.Options(name=sys.argv[1], fuel=1e13)

def endless(start):
    return max(itertools.count(start))
"""

WAITS = {
    "result": "shardy.Executor(options=options).submit(endless, 0).result()",
    "timeout": "shardy.Executor(options=options).submit(endless, 0).result(3600)",
    "map": "list(shardy.Executor(options=options).map(endless, [0]))",
    "wait": "concurrent.futures.wait([shardy.Executor(options=options).submit(endless, 0)])",
    "as_completed": "next(concurrent.futures.as_completed([shardy.Executor(options=options).submit(endless, 0)]))",
    "shutdown": "with shardy.Executor(options=options) as pool: pool.submit(endless, 0)",
    "Pool.map": "shardy.Pool(options=options).map(endless, [0])",
    "Pool.join": "pool = shardy.Pool(options=options); pool.map_async(endless, [0]); pool.close(); pool.join()",
}

UPLOAD = """
def produce():
    yield from (b"%d" % n for n in range(20))
    threading.Event().wait()

with shardy.Client().submit(shardy.Program(sys.argv[2]), produce(), shardy.Options(name=sys.argv[1])) as pipeline:
    print("submitted", flush=True)
    pipeline.finish_upload()
"""


@unittest.skipUnless(hasattr(signal, "pthread_sigmask"), "this system has no signal masks")
class InterruptTest(unittest.TestCase):
    def test_calls_are_cancelled(self) -> None:
        site = deployment.with_runtime()
        directory = deployment.directory()
        for kind, statement in WAITS.items():
            name = f"interrupted {kind}"
            (directory / "main.py").write_text(PRELUDE + statement)
            with self.subTest(kind), site.python("main.py", name, cwd=directory) as process:
                self.assertIn("KeyboardInterrupt", site.interrupt(process, name))

    def test_termination_cancels_and_keeps_the_exit_status(self) -> None:
        site = deployment.with_runtime()
        directory = deployment.directory()
        program = site.client().admit(echo())
        in_thread = "threading.Thread(target=shardy.Pool(options=options).map, args=(endless, [0])).start()\n"
        in_thread += "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])"  # The main thread then waits for the other one.
        reading = UPLOAD.replace('print("submitted", flush=True)', "results = pipeline.results(); next(results); print(flush=True)")
        cases = (signal.SIGTERM, WAITS["shutdown"]), (signal.SIGHUP, in_thread), (signal.SIGTERM, reading), (signal.SIGHUP, reading)
        for at, (number, statement) in enumerate(cases):
            name = f"terminated {at}"
            (directory / "main.py").write_text(f"{PRELUDE}signal.signal(signal.SIGHUP, signal.SIG_DFL)\n{statement}")
            with self.subTest(at), site.python("main.py", name, program.name, cwd=directory) as process:
                if process.stdout and statement == reading:
                    process.stdout.readline()
                site.interrupt(process, name, number)
                self.assertEqual(process.returncode, -number)

    def test_pipeline_with_its_whole_input_outlives_the_terminal(self) -> None:
        site = deployment.Deployment("serve")
        self.addCleanup(site.stop)
        program = site.client().admit(echo())
        source = "import shardy, signal as s, sys\ns.signal(s.SIGHUP, s.SIG_DFL)\np = shardy.Client().submit(shardy.Program(sys.argv[1]), [b'a'])\n"
        source += "p.finish_upload()\nprint(p.id, flush=True)\np.wait(lambda _: s.raise_signal(int(sys.argv[2])))"
        for number, state in ((signal.SIGTERM, "cancelled"), (signal.SIGHUP, "running")):
            with site.python("-c", source, program.name, str(number.value), cwd=site.directory) as process:
                output, errors = process.communicate(timeout=deployment.TIMEOUT)
            self.assertEqual(process.returncode, -number, errors)
            self.assertEqual(site.client().pipeline(output.strip()).status().state, state)

    def test_own_handler_may_call_the_previous_one(self) -> None:
        site = deployment.with_runtime()
        source = "import shardy, signal as s\npool = shardy.Executor()\nold = s.signal(s.SIGTERM, lambda *args: old(*args))\n"
        source += "s.raise_signal(s.SIGTERM)\nprint('alive')"
        self.assertEqual(site.run_python("-c", source, cwd=site.directory), "alive\n")

    def test_handlers_are_left_as_they_were(self) -> None:
        site = deployment.with_runtime()
        source = "import shardy, signal as s\ns.signal(s.SIGHUP, print)\nwith shardy.Executor() as pool: pool.submit(abs, 1)\n"
        source += "print(s.getsignal(s.SIGHUP) is print, s.getsignal(s.SIGTERM) is s.SIG_DFL)"
        self.assertEqual(site.run_python("-c", source, cwd=site.directory), "True True\n")

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "this Python lacks gevent")
    def test_waiting_for_signals_does_not_block_other_greenlets(self) -> None:
        site = deployment.with_runtime()
        source = "import gevent.monkey\ngevent.monkey.patch_all()\nimport shardy\n"
        source += "with shardy.Executor() as pool: print(pool.submit(abs, -1).result())"
        self.assertEqual(site.run_python("-c", source, cwd=site.directory), "1\n")

    def test_upload_is_cancelled(self) -> None:
        site = deployment.with_liar()
        program = site.client().admit(echo())
        name = "interrupted upload"
        with site.python("-c", PRELUDE + UPLOAD, name, program.name, cwd=site.directory) as process:
            assert process.stdout
            self.assertEqual(process.stdout.readline(), "submitted\n")
            self.assertIn("KeyboardInterrupt", site.interrupt(process, name))
