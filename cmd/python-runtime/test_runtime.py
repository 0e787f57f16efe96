"""Tests of the Python runtime. SHARDY names the shardy binary, and PYTHON_RUNTIME the directory that build.sh has installed."""

import bz2
import gzip
import json
import lzma
import os
import random
import re
import subprocess
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path
from typing import Any, NamedTuple

SHARDY = os.environ.get("SHARDY", "shardy")
RUNTIME = Path(os.environ.get("PYTHON_RUNTIME", ""))
TESTDATA = Path(__file__).parent / "testdata"

scratch = tempfile.TemporaryDirectory()
SNAPSHOT = Path(scratch.name, "snapshot.wasm")


class Result(NamedTuple):
    ok: bool
    stdout: bytes
    stderr: str  # the job's standard error, and the command's report with the exit status


def settings(memory_mib: int = 0) -> list[str]:
    memory_mib = memory_mib or json.loads((RUNTIME / "runtime.json").read_text())["memory_mib"]
    return ["--data", f"lib.zip={RUNTIME / 'lib.zip'}", "--memory", str(memory_mib)]


def setUpModule() -> None:
    if not (RUNTIME / "runtime.json").is_file():
        raise RuntimeError(f"PYTHON_RUNTIME is {str(RUNTIME)!r}, which has no runtime.json; set it to the directory that build.sh has installed")
    subprocess.run([SHARDY, "wasm", "snapshot", RUNTIME / "python.wasm", *settings(), "-o", SNAPSHOT], check=True)


def tearDownModule() -> None:
    scratch.cleanup()


def record(kind: bytes, name: bytes, data: bytes) -> bytes:
    return kind + len(name).to_bytes(4, "little") + name + len(data).to_bytes(4, "little") + data


def file(name: str, text: str) -> bytes:
    return record(b"F", name.encode(), textwrap.dedent(text).encode())


def job(**fields: Any) -> bytes:
    return record(b"J", b"", json.dumps({"mode": "script", "main": "main.py"} | fields).encode())


def run(data: bytes, program: Path = SNAPSHOT, memory_mib: int = 0, fuel: int = 10**12) -> Result:
    path = Path(scratch.name, "input")
    path.write_bytes(data)
    limits = [*settings(memory_mib), "--fuel", str(fuel), "--run-timeout", "1h"]
    done = subprocess.run([SHARDY, "wasm", "run", program, *limits, "--input", path], capture_output=True)
    return Result(done.returncode == 0, done.stdout, done.stderr.decode(errors="replace"))


def run_script(source: str, chunk: bytes = b"", files: bytes = b"", **fields: Any) -> Result:
    return run(file("main.py", source) + files + job(**fields) + chunk)


class RuntimeTest(unittest.TestCase):
    def output(self, result: Result) -> bytes:
        self.assertTrue(result.ok, result.stderr)
        return result.stdout

    def fuel(self, result: Result) -> int:
        self.output(result)
        (fuel,) = re.findall(r"(\d+) fuel", result.stderr)
        return int(fuel)

    def assert_exit(self, result: Result, status: int, *messages: str) -> None:
        self.assertRegex(result.stderr, rf"exit status {status}\b")
        for message in messages:
            self.assertIn(message, result.stderr)

    def assert_native_output(self, name: str) -> None:
        source = TESTDATA / name
        native = subprocess.check_output([sys.executable, source], text=True).splitlines()
        self.assertGreater(len(native), 20)
        self.maxDiff = None
        self.assertEqual(self.output(run_script(source.read_text())).decode().splitlines(), native)


class ScriptTest(RuntimeTest):
    def test_arguments_and_environment(self) -> None:
        source = "import os, sys; print(__name__, __file__, sys.argv, os.environ['A'], os.environ['B'], sys.stdin.read())"
        result = run_script(source, b"B=" + b"x" * 9000 + b"\0B=2=3\0\0" + "größe".encode(), args=["-v", "é"], env=["A=1", "B=1"], chunk_env=True)
        self.assertEqual(self.output(result).decode(), "__main__ /tmp/site/main.py ['main.py', '-v', 'é'] 1 2=3 größe\n")

    def test_only_a_batch_has_a_clock_that_ignores_the_chunk(self) -> None:
        source = "import gzip, time; print(int(time.time()), gzip.compress(b'', mtime=None))"
        batch = file("shardy_job.py", source) + job(main="shardy_job.py")
        self.assertEqual(self.output(run(batch + b"1")), self.output(run(batch + b"2")))
        self.assertNotEqual(self.output(run_script(source, b"1")), self.output(run_script(source, b"2")))

    def test_time_limit_arrives(self) -> None:
        source = """
            import time
            end = time.monotonic() + 0.05
            while time.monotonic() < end:
                sum(range(20000))
        """
        self.output(run(file("main.py", source) + job(), fuel=10**9))

    def test_stdin_is_exactly_the_chunk(self) -> None:
        source = """
            import fileinput, os, sys
            chunk = sys.stdin.read()
            sys.stdin.seek(0)
            assert "".join(fileinput.input()) == open("/dev/stdin").read() == chunk
            assert sys.stdin.fileno() == 0 and os.fstat(0).st_size == len(chunk) and os.pread(0, 5, 0) == b"line\\n"
            sys.stdout.write(chunk)
        """
        chunk = b"line\n" * 30_000
        self.assertEqual(self.output(run_script(source, chunk)), chunk)

    def test_files_form_packages(self) -> None:
        files = file("pkg/__init__.py", "value = 'old and longer'") + file("pkg/__init__.py", "value = 'new'") + file("pkg/data/é.txt", "data")
        files += file("pkg-1.5.dist-info/METADATA", "Name: pkg\nVersion: 1.5\n") + file("statistics.py", "mean = 'own'")
        source = """
            import importlib.metadata, importlib.resources, pkg, statistics
            print(pkg.value, (importlib.resources.files(pkg) / "data/é.txt").read_text(), importlib.metadata.version("pkg"), statistics.mean)
        """
        self.assertEqual(self.output(run_script(source, files=files)), b"new data 1.5 own\n")

    def test_exit_runs_handlers_and_finalisers_and_flushes_files(self) -> None:
        source = """
            import atexit, gzip, sys
            out = gzip.open(open(1, "wb", closefd=False), "wt")
            class Last:
                def __del__(self):
                    out.write("finaliser")
            last = Last()
            atexit.register(out.write, "handler ")
            out.write("body ")
            sys.exit()
        """
        self.assertEqual(gzip.decompress(self.output(run_script(source))), b"body handler finaliser")

    def test_replaced_stdout_is_flushed(self) -> None:
        source = "import io, sys; print('a'); sys.stdout = io.TextIOWrapper(sys.stdout.detach(), 'latin-1'); print('é')"
        self.assertEqual(self.output(run_script(source)), b"a\n\xe9\n")

    def test_exit_statuses(self) -> None:
        self.assertEqual(self.output(run_script("print('kept'); exit(3)", ok_statuses=[3])), b"kept\n")
        self.assert_exit(run_script("exit(4)", ok_statuses=[3]), 4)
        self.assert_exit(run_script("exit('the reason')"), 1, "the reason")

    def test_uncaught_exception_fails_with_the_scripts_frames(self) -> None:
        result = run_script("import functools\n@functools.cache\ndef f(): return 1 / 0\nf()", ok_statuses=[1])
        self.assert_exit(result, 1, 'File "/tmp/site/main.py", line 3, in f', "def f(): return 1 / 0", "ZeroDivisionError")
        self.assertEqual(result.stderr.count('File "'), 2, result.stderr)

    def test_errors_name_their_remedy(self) -> None:
        self.assert_exit(run_script("import yaml.parser"), 1, "ModuleNotFoundError", "--package yaml")
        self.assert_exit(run_script("kept = None\nwhile True: kept = [kept, bytes(300)]"), 1, "line 2", "MemoryError", "--memory")

    def test_runs_without_a_snapshot(self) -> None:
        self.assertEqual(self.output(run(file("main.py", "print(input())") + job() + b"hello", RUNTIME / "python.wasm")), b"hello\n")


class CompileTest(RuntimeTest):
    def test_bytecode_is_used_instead_of_the_source(self) -> None:
        sources = file("main.py", "import p.m; print(p.m.f.__code__.co_filename)") + file("p/m.py", "def f(): pass")
        compiled = self.output(run(job(mode="compile") + sources + file("broken.py", "def (") + file("notes.txt", "x = 1")))
        self.assertIn(b"p/__pycache__/m.cpython-313.pyc", compiled)
        self.assertEqual(compiled.count(b"__pycache__/"), 2)
        self.assertEqual(self.output(run_script("raise KeyError", files=file("p/m.py", "raise KeyError") + compiled)), b"/tmp/site/p/m.py\n")

    def test_syntax_error_is_reported_without_the_runners_frames(self) -> None:
        result = run_script("def (")
        self.assert_exit(result, 1, "SyntaxError")
        self.assertEqual(result.stderr.count('File "'), 1, result.stderr)


class MalformedInputTest(RuntimeTest):
    def test_cause_is_named(self) -> None:
        main = file("main.py", "")
        cases = [
            (main, "without a job record"),
            (b"plain text", "a kind other than F and J"),
            (main + job()[:-1], "byte 16 is truncated"),
            (file("../escape.py", "") + main + job(), "'../escape.py'"),
            (record(b"F", b"\xff", b"") + main + job(), "not UTF-8"),
            (main + file("main.py/below", "") + job(), "'main.py/below' cannot be created"),
            (main + record(b"J", b"", b"[" * 5000), "not JSON"),
            (main + job(main="other.py"), "'other.py'"),
            (main + job(args=[1]), "args is not a list of str"),
            (main + job(env=["A"]), "'A' is not NAME=VALUE"),
            (main + job(chunk_env=True) + b"A=1\0", "one more zero byte"),
            (job(mode="compile") + job(), "is not a file"),
        ]
        for data, cause in cases:
            with self.subTest(cause):
                self.assert_exit(run(data), 2, "malformed input", cause)

    def test_mutated_input_never_fails_without_a_message(self) -> None:
        valid = file("main.py", "") + file("a/b.py", "") + job(env=["A=B"], chunk_env=True) + b"C=D\0\0"
        for seed in range(12):
            draw = random.Random(seed)
            data, at = bytearray(valid), draw.randrange(len(valid))
            data[at : at + draw.randrange(3)] = draw.choice([b"", b"\0", b"/", b"\xff\xff", draw.randbytes(1)])
            with self.subTest(seed=seed, data=bytes(data)):
                if not (result := run(bytes(data))).ok:
                    self.assert_exit(result, 2, "malformed input")


class LibraryTest(RuntimeTest):
    def test_notices_cover_the_libraries(self) -> None:
        notices = (RUNTIME / "NOTICES.txt").read_bytes()
        for holder in (b"Python Software Foundation", b"Mark Adler", b"Seward", b"Rich Felker", b"HACL* Contributors"):
            self.assertTrue(holder in notices, holder)
        for holder in (b"Secret Labs", b"Independent JPEG Group", b"D. R. Commander", b"SQLite", b"the tz code"):
            self.assertTrue(holder in notices, holder)
        provides = json.loads((RUNTIME / "runtime.json").read_text())["provides"]
        self.assertEqual(b"NumPy Developers" in notices, "numpy" in provides)

    def test_manifest_lists_exactly_the_modules_that_import(self) -> None:
        provides = json.loads((RUNTIME / "runtime.json").read_text())["provides"]
        source = """
            import contextlib, importlib, io, json, sys
            found = []
            for name in sorted({*json.load(sys.stdin), *sys.stdlib_module_names}):
                with contextlib.suppress(ImportError), contextlib.redirect_stdout(io.StringIO()):
                    importlib.import_module(name)
                    found.append(name)
            print(json.dumps(found))
        """
        self.assertEqual(json.loads(self.output(run_script(source, json.dumps(provides).encode()))), provides)

    def test_compression_and_temporary_files(self) -> None:
        source = """
            import bz2, gzip, lzma, sys, tempfile
            with tempfile.TemporaryDirectory() as directory, tempfile.NamedTemporaryFile(dir=directory) as f:
                f.write(gzip.decompress(bz2.decompress(lzma.decompress(sys.stdin.buffer.read()))).upper())
                f.seek(0)
                sys.stdout.buffer.write(lzma.compress(bz2.compress(gzip.compress(f.read())), preset=3))
        """
        packed = self.output(run_script(source, lzma.compress(bz2.compress(gzip.compress(b"text " * 1000)))))
        self.assertEqual(gzip.decompress(bz2.decompress(lzma.decompress(packed))), b"TEXT " * 1000)

    def test_random_numbers_depend_on_the_chunk(self) -> None:
        source = "import os, random, tempfile; print(hash('a'), random.random(), random.Random().random(), tempfile.mkdtemp(), os.urandom(8).hex())"
        first, again, other = (self.output(run_script(source, chunk)).split() for chunk in (b"1", b"1", b"2"))
        self.assertEqual(first, again)
        self.assertEqual([a == b for a, b in zip(first, other, strict=True)], [True, False, False, False, False])

    def test_lru_cache_behaves_like_cpythons(self) -> None:
        source = """
            import _functools, functools, itertools, random
            assert functools._lru_cache_wrapper is not _functools._lru_cache_wrapper
            for size, typed in itertools.product((None, 0, 1, 5), (False, True)):
                ours = functools.lru_cache(size, typed)(lambda *a, **k: repr((a, k)))
                theirs = _functools._lru_cache_wrapper(ours.__wrapped__, size, typed, functools._CacheInfo)
                for step in range(500):
                    args = random.choices((1, 1.0, True, "a", (1,)), k=random.randrange(3))
                    kwargs = random.choice(({}, {}, {"x": 1}, {"x": 1.0}))
                    assert (ours(*args, **kwargs), ours.cache_info()) == (theirs(*args, **kwargs), theirs.cache_info()), (size, typed, step)
                    if step == 250:
                        ours.cache_clear(), theirs.cache_clear()
        """
        self.output(run_script(source))


class PackageTest(RuntimeTest):
    def test_sqlite_time_zones_and_pbkdf2_equal_those_of_native_python(self) -> None:
        self.assert_native_output("library_cases.py")

    def test_hashes_and_the_order_of_sets_equal_those_of_native_python(self) -> None:
        self.assert_native_output("hash_cases.py")

    def test_sqlite_random_numbers_depend_on_the_chunk(self) -> None:
        source = "import sqlite3; print(*sqlite3.connect('').execute('select random()'))"
        first, again, other = (self.output(run_script(source, chunk)) for chunk in (b"1", b"1", b"2"))
        self.assertEqual(first, again)
        self.assertNotEqual(first, other)

    def test_readings_of_the_date_are_counted(self) -> None:
        source = """
            import _shardy, datetime, sqlite3, xml.etree.ElementTree as tree
            def reads(function, *args):
                before = _shardy.date_readings()
                function(*args)
                return _shardy.date_readings() > before
            query = sqlite3.connect("").execute
            assert reads(query, "select unixepoch()") and reads(datetime.datetime.now)
            assert not reads(query, "select random(), date('2024-01-01')") and not reads(tree.fromstring, "<a/>")
        """
        self.output(run_script(source))

    def test_job_may_send_its_own_time_zones(self) -> None:
        self.assertNotIn("tzdata", json.loads((RUNTIME / "runtime.json").read_text())["provides"])
        files = file("tzdata/__init__.py", "") + file("tzdata/zones", "Own/Zone")
        result = run_script("import zoneinfo; print(*zoneinfo.available_timezones())", files=files)
        self.assertEqual(self.output(result), b"Own/Zone\n")

    def test_images_equal_those_of_native_pillow(self) -> None:
        self.assert_native_output("pillow_cases.py")

    def test_corrupt_images_raise_exceptions(self) -> None:
        self.assertGreater(int(self.output(run_script((TESTDATA / "corrupt_images.py").read_text()))), 50)

    def test_text_is_drawn_only_with_the_bitmap_font(self) -> None:
        source = """
            from PIL import Image, ImageDraw, ImageFont
            draw = ImageDraw.Draw(Image.new("L", (20, 20)))
            draw.text((0, 0), "bitmap", font=ImageFont.load_default_imagefont())
            draw.text((0, 0), "default")
        """
        self.assert_exit(run_script(source), 1, '"default"', "no FreeType", "load_default_imagefont")

    def test_ctypes_has_only_sizes(self) -> None:
        source = """
            import ctypes
            assert ctypes.sizeof(ctypes.c_long) == 4 and not hasattr(ctypes, "windll")
            ctypes.CDLL(None)
        """
        self.assert_exit(run_script(source), 1, "ImportError: ctypes.CDLL is not available")


class NumPyTest(RuntimeTest):
    def setUp(self) -> None:
        if "numpy" not in json.loads((RUNTIME / "runtime.json").read_text())["provides"]:
            self.skipTest("the runtime was built with --no-numpy")

    def test_results_equal_those_of_native_numpy(self) -> None:
        self.assert_native_output("numpy_cases.py")

    def test_large_indexes_are_not_truncated(self) -> None:
        source = """
            import numpy as np, unittest
            a = np.arange(3)
            uses = ["a[i]", "a[i] = 0", "a[i.tolist()]", "a.flat[i]", "a.flat[i] = 0", "a.take(i, mode='wrap')",
                    "np.add.at(a, i, 1)", "np.bincount(i)", "np.bincount(i.tolist())", "np.unravel_index(i, (3,))",
                    "np.ravel_multi_index([i], (3,))", "np.partition(a, i)"]
            for i in (np.array([2**32 + 1]), np.array([2**32 - 1], np.uint32), np.array([2**32], np.uint64)):
                for use in uses:
                    with unittest.TestCase().assertRaisesRegex(IndexError, str(i[0]), msg=use):
                        exec(use)
        """
        self.output(run_script(source))

    def test_errors_that_numpy_detects_are_raised(self) -> None:
        source = """
            import numpy as np, unittest, warnings
            check = unittest.TestCase()
            singular = np.ones((2, 2))
            with warnings.catch_warnings(action="error"):
                check.assertRaises(np.linalg.LinAlgError, np.linalg.solve, singular, [1, 2])
                check.assertRaises(np.linalg.LinAlgError, np.linalg.inv, [singular, np.eye(2)])
                check.assertRaises(np.linalg.LinAlgError, np.linalg.cholesky, -singular)
                check.assertRaises(np.linalg.LinAlgError, np.linalg.svd, np.full((3, 3), np.nan))
                assert np.linalg.inv(np.eye(2)).trace() == 2
            with check.assertWarnsRegex(RuntimeWarning, "np.isfinite"), np.errstate(all="raise"):
                check.assertRaises(FloatingPointError, np.floor_divide, [1], [0])
                check.assertRaises(FloatingPointError, lambda: np.int64(2**62) * 2)
        """
        self.output(run_script(source))

    def test_arrays_are_saved_and_loaded(self) -> None:
        source = """
            import io, numpy as np
            arrays = [np.arange(3), np.arange(60_000.0).reshape(200, 300).T, np.arange(9000)[::3], np.array(["é"])]
            want = io.BytesIO()
            with open("a.npy", "wb") as out:
                for array in arrays:
                    for stream in (out, want):
                        np.save(stream, array)
                        stream.write(b"gap")
            assert open("a.npy", "rb").read() == want.getvalue()
            with open("a.npy", "rb") as stored:
                for array in arrays:
                    assert np.array_equal(np.load(stored), array) and stored.read(3) == b"gap"
            for separator in ("", ","):
                arrays[2].tofile("raw", separator)
                assert np.array_equal(np.fromfile("raw", int, sep=separator), arrays[2])
            print(np.load("a.npy"), np.fromfile("/dev/stdin", np.uint8, offset=1), arrays[0].ctypes.data > 0)
        """
        self.assertEqual(self.output(run_script(source, b"abc")), b"[0 1 2] [98 99] True\n")

    def test_matrix_product_adds_in_the_order_of_the_index(self) -> None:
        source = """
            import itertools, numpy as np
            draw = np.random.default_rng(1)
            shapes = [*itertools.product((1, 3, 4, 9), (0, 4, 5, 6), (1, 3, 8, 13)), (5, 513, 9), (6, 257, 515)]
            layouts = [np.array, np.asfortranarray, lambda m: m[::-1].repeat(2, 1)[::-1, ::2]]
            for dtype, (rows, depth, columns) in itertools.product((np.float32, np.float64), shapes):
                a = draw.standard_normal((rows, depth), dtype)
                b = draw.standard_normal((depth, columns), dtype)
                a[1:2, :2] = np.inf
                want = np.zeros((rows, columns), dtype)
                for k in range(depth):
                    want += a[:, k, None] * b[k]
                for layout in layouts:
                    x, y = layout(a), layout(b)
                    out = layout(np.ones_like(want))
                    for got in (x @ y, x.dot(y), np.inner(x, y.T), np.matmul(x, y, out), (np.stack([x, x]) @ y)[1]):
                        assert got.tobytes() == want.tobytes(), (dtype, rows, depth, columns)
            for product in (np.dot, np.matmul):
                square = draw.random((300, 300))
                want = square @ square
                assert np.array_equal(product(square, square, out=square), want)
        """
        self.output(run_script(source))

    def test_matrix_product_needs_less_fuel_than_a_scalar_loop(self) -> None:
        source = """
            import numpy as np
            for a in (np.ones((500, 500), np.float32), np.ones((500, 500))):
                a @ a, a.dot(a)
        """
        self.assertLess(self.fuel(run_script(source)) / (4 * 500**3), 4.5)

    def test_linear_system_needs_less_fuel_than_scalar_loops(self) -> None:
        source = "import numpy as np; a = np.random.default_rng(1).random((1000, 1000)); np.linalg.solve(a, a[0])"
        self.assertLess(self.fuel(run_script(source)) / (1000**3 / 3), 8)

    def test_factorisations_of_matrices_that_lapack_divides(self) -> None:
        source = """
            import numpy as np
            from numpy import linalg
            draw = np.random.default_rng(1)

            def check(got, want):
                np.testing.assert_allclose(got, want, atol=1e-8)

            for n in (8, 9, 17, 63, 65, 150, 203):
                a = draw.standard_normal((n, n))
                for columns in (1, 7, 8, 70):
                    x = draw.standard_normal((n, columns))
                    check(linalg.solve(a, a @ x), x)
                check(linalg.inv(a) @ a, np.eye(n))
                check(linalg.slogdet(a), linalg.slogdet(a + 0j))
                check(np.matmul(*linalg.qr(a)), a)
                u, s, vt = linalg.svd(a[:, : n // 2], full_matrices=False)
                check(u * s @ vt, a[:, : n // 2])
                check(linalg.lstsq(a, a @ x)[0], x)
                lower = linalg.cholesky(a @ a.T)
                check(lower @ lower.T, a @ a.T)
                for m, decompose in ((a + a.T, linalg.eigh), (a, linalg.eig)):
                    values, vectors = decompose(m)
                    check(m @ vectors, vectors * values)
                for column in (0, n // 2, n - 1):
                    singular = a.copy()
                    singular[:, column] = 0
                    np.testing.assert_raises(linalg.LinAlgError, linalg.inv, singular)
        """
        self.output(run_script(source))

    def test_random_numbers_depend_on_the_chunk(self) -> None:
        source = "import numpy as np; print(np.random.random(), np.random.default_rng().random())"
        first, again, other = (self.output(run_script(source, chunk)).split() for chunk in (b"1", b"1", b"2"))
        self.assertEqual(first, again)
        self.assertFalse(set(first) & set(other))

    def test_public_modules_import(self) -> None:
        names = "char dtypes exceptions fft lib.recfunctions lib.stride_tricks linalg ma matlib polynomial random rec strings testing typing"
        self.output(run_script("from numpy import *\n" + "\n".join(f"import numpy.{name}" for name in names.split())))

    def test_errors_name_their_cause(self) -> None:
        self.assert_exit(run_script("import numpy as np; np.ones(10**8)"), 1, "Unable to allocate 763. MiB", "--memory")
        self.assert_exit(run_script("import numpy as np; np.fft.fft(np.ones(1_500_007, complex))"), 1, "Fourier transform", "--memory")
        self.assert_exit(run_script("import numpy as np; np.repeat([1], np.array([2**32 + 1]))"), 1, "TypeError: Cannot cast")


class RecursionTest(RuntimeTest):
    def test_deep_recursion_raises_recursion_error(self) -> None:
        depths = json.loads(self.output(run_script((TESTDATA / "recursion_cases.py").read_text())))
        least = {"plain": 980, "cache": 980, "lru_cache": 980, "json.loads": 500, "compile brackets": 45}
        self.assertEqual({name: depth for name, depth in depths.items() if depth < least.get(name, 90)}, {})

    def test_memoised_recursion_follows_the_recursion_limit(self) -> None:
        source = """
            import functools, sys
            sys.setrecursionlimit(50_100)
            count = functools.cache(lambda n: n and count(n - 1) + 1)
            print(count(50_000))
        """
        self.assertEqual(self.output(run_script(source)), b"50000\n")

    def test_uncaught_recursion_error_has_a_traceback(self) -> None:
        self.assert_exit(run_script("def f(x): sorted([x], key=f)\nf(0)"), 1, "Previous line repeated", "RecursionError")

    def test_deeply_nested_objects_are_freed(self) -> None:
        source = """
            import collections, functools, itertools
            freed = 0
            class Node:
                def __init__(self, inner):
                    self.inner = inner
                def __del__(self):
                    global freed
                    freed += 1
            def suspended(inner):
                yield inner
            wrappers = [Node, lambda x: [x], lambda x: (x,), lambda x: {0: x}, lambda x: lambda: x, lambda x: collections.deque([x]),
                        suspended, slice, itertools.repeat, KeyError, lambda x: functools.partial(print, x)]
            def free_all():
                for wrap in wrappers:
                    value = Node(None)
                    for _ in range(10_000):
                        value = wrap(value)
                    del value
            def free_near_the_limit(levels):
                return sorted([levels - 1], key=free_near_the_limit) if levels else free_all()
            free_all()
            free_near_the_limit(90)
            print(freed == 2 * (10_000 + len(wrappers)))
        """
        self.assertEqual(self.output(run_script(source)), b"True\n")


if __name__ == "__main__":
    unittest.main()
