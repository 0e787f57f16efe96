"""Tests the executor against a real orchestrator with the Python runtime."""

import abc
import concurrent.futures
import datetime
import enum
import functools
import itertools
import logging
import os
import random
import re
import sys
import textwrap
import threading
import unittest
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import shardy

from . import deployment, program, samples, values


class ExecutorTest(unittest.TestCase):
    site: deployment.Deployment
    pool: shardy.Executor

    @classmethod
    def setUpClass(cls) -> None:
        cls.site = deployment.with_runtime()
        cls.pool = shardy.Executor(cls.site.client())
        cls.addClassCleanup(cls.pool.shutdown, cancel_futures=True)

    def executor(self, **options: Any) -> shardy.Executor:
        return shardy.Executor(self.site.client(), **options)

    def files(self, **sources: str) -> Path:
        directory = deployment.directory()
        for name, source in sources.items():
            (directory / f"{name}.py").write_text(textwrap.dedent(source))
        return directory

    def test_map_batches_small_items(self) -> None:
        futures = self.pool.submit_all(samples.square, range(20_000))
        self.assertEqual([future.result() for future in futures], [n * n for n in range(20_000)])
        self.assertLess(len({future.job for future in futures}), 200)
        self.assertEqual(list(self.pool.map(pow, [2, 3, 4], [100, 2])), [2**100, 9])
        self.assertEqual(list(self.pool.map(abs, [])), [])

    def test_map_is_one_pipeline(self) -> None:
        for bound in (0, 200_000):
            name = f"one map with the bound {bound}"
            with self.executor(options=shardy.Options(name=name, max_wrong_per_million=bound), max_tasks_per_child=4) as pool:
                self.assertEqual(list(pool.map(abs, range(120))), list(range(120)))
            listed = self.site.call("PipelineService/GetPipeline", id=self.site.wait_for_pipeline(name, "completed"))["pipeline"]
            self.assertGreaterEqual(listed["chunks"], 30)
            self.assertEqual((pool.report.chunks, pool.report.sampled), (listed["chunks"], listed["sample"]["sampled"]))
            self.assertLessEqual(pool.report.max_wrong_per_million, bound or 990_000)

    def test_loop_of_submit_is_batched_and_captures_each_value(self) -> None:
        futures = {self.pool.submit(lambda: n + 1): n for n in range(1000)}  # noqa: B023
        self.assertEqual({futures[future]: future.result() for future in concurrent.futures.as_completed(futures)}, {n: n + 1 for n in range(1000)})  # type: ignore[index]
        self.assertLess(len({future.job for future in futures}), 500)

    def test_functions_as_items(self) -> None:
        self.assertEqual(list(self.pool.map(lambda f: f(), [(lambda n=n: -n) for n in range(300)])), [-n for n in range(300)])

    def test_slow_items_are_not_batched(self) -> None:
        with self.executor(options=shardy.Options(fuel=2e9)) as pool:
            futures = pool.submit_all(lambda n: sum(i * i for i in range(n)), [200_000] * 12)
        self.assertEqual(len({future.job for future in futures if future.result()}), 12)

    def test_values_survive_the_round_trip(self) -> None:
        sent = [*values.EXAMPLES, *(values.generate(random.Random(seed)) for seed in range(100))]
        self.assertEqual([values.canonical(value) for value in self.pool.map(lambda value: value, sent)], [values.canonical(value) for value in sent])

    def test_module_travels_with_its_imports_and_classes(self) -> None:
        self.assertEqual(self.pool.submit(samples.measure, 2).result(), samples.Length(4, samples.Unit.METRE))
        with self.assertRaisesRegex(RuntimeError, "shardy.Executor cannot be used inside a job"):
            self.pool.submit(samples.start_executor).result()

    def test_local_classes_and_decorators_travel_as_source(self) -> None:
        class Colour(enum.Flag):
            RED = enum.auto()
            BLUE = enum.auto()

        class Point(NamedTuple):
            x: int
            colour: Colour = Colour.RED

        class Shape(abc.ABC):
            __slots__ = ("size",)

            def __init__(self, size: int) -> None:
                self.size = size

            @abc.abstractmethod
            def area(self) -> int: ...

        class Square(Shape):
            def __init__(self, side: int) -> None:
                super().__init__(side + 1)

            def area(self) -> int:
                return self.size**2

        def doubled(function: Callable[[int], int]) -> Callable[[int], int]:
            return functools.wraps(function)(lambda n: 2 * function(n))

        @functools.cache
        def fibonacci(n: int) -> int:
            return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

        @doubled
        def area(n: int) -> int:
            return Square(fibonacci(n)).area()

        def locate(n: int) -> Point:
            return Point(area(n), Colour.RED | Colour.BLUE)

        results = list(self.pool.map(locate, [3, 80]))
        self.assertEqual(results, [locate(3), locate(80)])
        self.assertEqual({(type(point), type(point.colour)) for point in results}, {(Point, Colour)})

    def test_library_functions_can_import_modules(self) -> None:
        parsed = self.pool.submit(lambda text: datetime.datetime.strptime(text, "%d %b %Y"), "29 Feb 2024").result()
        self.assertEqual(parsed, datetime.datetime(2024, 2, 29))

    def test_exception_has_its_traceback_item_and_job(self) -> None:
        def look_up(key: str, *, table: dict[str, int]) -> int:
            return table[key]

        good, bad = self.pool.submit_all(functools.partial(look_up, table={"a": 1}), ["a", "b"])
        self.assertEqual(good.result(), 1)
        with self.assertRaises(KeyError) as caught:
            bad.result()
        error = caught.exception
        assert isinstance(error, shardy.RemoteError)
        self.assertEqual((error.args, error.item, error.job, str(error)), (("b",), ("b",), bad.job, "'b'"))
        self.assertIn(f'File "{__file__}", line {look_up.__code__.co_firstlineno + 1}, in look_up\n    return table[key]', error.traceback)
        self.assertIn("look_up('b') failed in job", str(error.__cause__))
        self.site.cli("audit", "bundle", error.job, "--no-content", "-o", str(self.site.directory / "bundle"))

    def test_exit_and_unsendable_result_fail_only_their_call(self) -> None:
        futures = self.pool.submit_all(lambda n: sys.exit(4) if n == 1 else iter([]) if n == 2 else n, range(4))
        self.assertEqual([str(future.exception())[:13] for future in futures], ["None", "SystemExit: 4", "the function'", "None"])
        self.assertNotIsInstance(futures[1].exception(), SystemExit)
        self.assertIn("list_iterator", str(futures[2].exception()))

    def test_only_the_guilty_items_of_a_batch_fail(self) -> None:
        def work(n: int) -> int:
            while n == 150:
                pass
            if n == 170:
                os._exit(7)
            if n == 190:
                os._exit(0)
            return len(bytes(1 << 30)) if n == 210 else n

        with self.executor(memory_bytes=128 << 20, options=shardy.Options(fuel=3e9)) as pool:
            futures = pool.submit_all(work, range(300))
        errors = {n: error for n, future in enumerate(futures) if (error := future.exception())}
        self.assertEqual(list(errors), [150, 170, 190, 210])
        self.assertRegex(str(errors[150]), r"work\(150\) failed in job \w+: out of fuel")
        self.assertRegex(str(errors[170]), "exit status 7")
        self.assertIsInstance(errors[190], shardy.DataError)
        self.assertIsInstance(errors[210], MemoryError)
        self.assertEqual([future.result() for future in futures[211:]], list(range(211, 300)))

    def test_random_numbers_differ_between_calls_and_repeat_between_runs(self) -> None:
        def draws(seed: int | None, count: int) -> list[float]:
            with self.executor(seed=seed) as pool:
                return list(pool.map(lambda _: random.random(), [1000] * count))

        first = draws(0, 50)
        self.assertEqual(len(set(first)), 50)
        self.assertEqual(draws(0, 30), first[:30])
        self.assertFalse(set(first) & set(draws(1, 5) + draws(None, 5)))
        self.assertEqual(len(set(self.pool.map(os.urandom, [16] * 50))), 50)

    def test_repeated_run_reuses_its_jobs(self) -> None:
        def jobs() -> set[str | None]:
            with self.executor() as pool:
                futures = pool.submit_all(lambda n: n - 17, range(3))
            return {future.job for future in futures}

        seen: list[set[str | None]] = []
        deployment.wait_for(lambda: seen.append(jobs()) or seen[-1] in seen[:-1], "a run that reuses all verdicts")  # type: ignore[func-returns-value]

    def test_print_does_not_spoil_results(self) -> None:
        log = logging.getLogger("noisy")

        def noisy(n: int) -> int:
            log.warning("message")
            print("text")
            os.write(1, b"bytes")
            print("buffered", file=sys.__stdout__)
            return n

        self.assertEqual(list(self.pool.map(noisy, range(40))), list(range(40)))

    def test_large_constant_and_large_result(self) -> None:
        table = os.urandom(1 << 20)
        self.assertEqual(list(self.pool.map(lambda n: table[n:], [0, 5])), [table, table[5:]])

    def test_buffersize_reads_an_endless_iterable_lazily(self) -> None:
        numbers = itertools.count()
        self.assertEqual(list(itertools.islice(self.pool.map(samples.square, numbers, buffersize=10), 25)), [n * n for n in range(25)])
        self.assertLessEqual(next(numbers), 35)

    def test_packages_by_directory_and_wheel(self) -> None:
        root = deployment.directory()
        (root / "greeting").mkdir()
        (root / "greeting/__init__.py").write_text("import importlib.resources as r\nTEXT = r.files(__name__).joinpath('text.txt').read_text()\n")
        (root / "greeting/text.txt").write_text("hello")
        with zipfile.ZipFile(root / "loud-1-py3-none-any.whl", "w") as wheel:
            wheel.writestr("loud.py", "shout = str.upper\n")

        def greet() -> tuple[str, bool]:
            import greeting  # type: ignore[import-not-found]
            import loud  # type: ignore[import-not-found]

            return loud.shout(greeting.TEXT), os.path.exists(loud.__cached__)

        with self.assertRaisesRegex(shardy.TransferError, "greeting was not found"):
            self.pool.submit(greet)
        with self.executor(packages=[root / "greeting", root / "loud-1-py3-none-any.whl"]) as pool:
            self.assertEqual(pool.submit(greet).result(), ("HELLO", True))

    def test_refusal_names_the_value(self) -> None:
        lock = threading.Lock()
        with self.assertRaisesRegex(shardy.TransferError, "the variable 'lock' of .*_thread.lock"):
            self.pool.submit(lambda: lock.locked())
        with self.assertRaisesRegex(shardy.TransferError, "ssl .* lacks"):
            self.pool.submit(__import__("ssl").create_default_context)

    def test_timeout_cancel_and_shutdown(self) -> None:
        pool = self.executor(options=shardy.Options(name="endless", fuel=1e13, reuse=False))
        future = pool.submit(lambda: max(itertools.count()))
        with self.assertRaises(concurrent.futures.TimeoutError):
            future.result(timeout=0.01)
        self.site.wait_for_pipeline("endless", "running")
        self.assertTrue(future.cancel())
        self.assertEqual(shardy.wait([future]).done, {future})
        self.site.wait_for_pipeline("endless", "cancelled")
        with self.assertRaises(concurrent.futures.TimeoutError):
            next(pool.map(lambda _: max(itertools.count()), range(100), timeout=0))
        futures = pool.submit_all(lambda _: max(itertools.count()), range(100))
        pool.shutdown(cancel_futures=True)
        self.assertTrue(all(future.cancelled() for future in futures))
        with self.assertRaisesRegex(RuntimeError, "after shutdown"):
            pool.submit(abs, 1)

    def test_pool_restriction_covers_compilation(self) -> None:
        with self.executor(options=shardy.Options(pool="unknown")) as pool:
            error = pool.submit(abs, 1).exception()
        assert isinstance(error, shardy.APIError)
        self.assertEqual(error.reason, "POOL_UNKNOWN")

    def test_keyboard_interrupt_cancels(self) -> None:
        directory = self.files(
            main="""
            import itertools, shardy, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            pool = shardy.Executor(options=shardy.Options(name="interrupted", fuel=1e13))
            print(pool.submit(lambda: max(itertools.count())).result())
            """
        )
        with self.site.python("main.py", cwd=directory) as process:
            self.assertIn("KeyboardInterrupt", self.site.interrupt(process, "interrupted"))

    def test_script_without_a_main_guard(self) -> None:
        directory = self.files(
            helper="def triple(n):\n    return 3 * n\n",
            main="""
            import ssl, dataclasses, helper, shardy
            print("started")
            OFFSET = 1

            @dataclasses.dataclass
            class Score:
                value: int

            def score(n):
                return Score(helper.triple(n) + OFFSET)

            with shardy.Executor() as pool:
                print(list(pool.map(score, range(2))))
                OFFSET = 10
                print(pool.submit(score, 0).result() == Score(10))
            """,
        )
        self.assertEqual(self.site.run_python("main.py", cwd=directory), "started\n[Score(value=1), Score(value=4)]\nTrue\n")

    def test_recursive_functions_of_a_script(self) -> None:
        directory = self.files(
            main="""
            import functools, shardy
            def fib(n):
                return n if n < 2 else fib(n - 1) + fib(n - 2)
            def even(n):
                return n == 0 or odd(n - 1)
            def odd(n):
                return n != 0 and even(n - 1)
            class Numbers:
                def sum(self, n):
                    return sum(range(n))
            if __name__ == "__main__":
                @functools.cache
                def ways(n):
                    return 1 + sum(ways(k) for k in range(n))
                with shardy.Executor() as pool:
                    print(pool.submit(lambda n: (fib(n), even(n), Numbers().sum(n), ways(n)), 10).result())
            """
        )
        self.assertEqual(self.site.run_python("main.py", cwd=directory), "(55, True, 45, 1024)\n")

    def test_notebook_cells(self) -> None:
        """The cells run in IPython if it is installed, and otherwise as IPython runs them, with their source only in linecache."""
        directory = self.files(
            notebook="""
            import linecache, sys, types
            try:
                from IPython.core.interactiveshell import InteractiveShell
                from traitlets.config import Config
                shell = InteractiveShell.instance(config=Config(HistoryManager={"enabled": False}), ipython_dir=".")
                run = lambda number, cell: shell.run_cell(cell, store_history=True).raise_error()
            except ImportError:
                script, main = sys.modules["__main__"], types.ModuleType("__main__")
                sys.modules["__main__"] = main
                def run(number, cell):
                    name = f"<cell {number}>"
                    linecache.cache[name] = (len(cell), None, cell.splitlines(True), name)
                    exec(compile(cell, name, "exec"), vars(main))
            for number, cell in enumerate([
                "import math, shardy\\npool = shardy.Executor()",
                "class Circle:\\n    def __init__(self, r):\\n        self.r = r\\n    def area(self):\\n        return math.pi * self.r ** 2",
                "def describe(circle):\\n    return round(circle.area())",
                "print(list(pool.map(lambda r: describe(Circle(r)), [1, 2])))",
                "def describe(circle):\\n    return circle.r",
                "print(pool.submit(describe, Circle(5)).result())",
            ]):
                run(number, cell)
            """
        )
        self.assertEqual(self.site.run_python("notebook.py", cwd=directory), "[3, 13]\n5\n")

    def test_examples_of_the_manual(self) -> None:
        """Each Python block runs as a script. A text block that follows it directly is its output."""
        page = "".join((deployment.ROOT / f"../../../docs/reference/python-{name}.md").read_text() for name in ("client", "files"))
        examples = re.findall(r"```python\n(.*?)```\n(?:\n```text\n(.*?)```)?", page, re.DOTALL)
        self.assertGreaterEqual(len(examples), 3)
        for source, output in examples:
            with self.subTest(source=source):
                if "numpy" in source:
                    deployment.require_numpy()
                directory = self.files(example=source)
                (directory / "filter.wasm").write_bytes(program.echo())
                (directory / "access.log").write_text("GET /\n" * 2500)
                printed = self.site.run_python("example.py", cwd=directory)
                if output:
                    self.assertEqual(printed, output)
