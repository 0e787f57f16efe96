"""Tests calls that read and write declared files, on a real deployment."""

import functools
import glob
import gzip
import os
import random
import shutil
import sqlite3
import tempfile
import unittest
import warnings
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from unittest import mock

import shardy
from shardy import _content, _declared

from . import deployment


def create(files: dict[str, Any]) -> None:
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(content if isinstance(content, bytes) else str(content).encode())


def tree(directory: str) -> dict[str, bytes | None]:
    return {str(path): path.read_bytes() if path.is_file() else None for path in Path(directory).rglob("*")}


class InDirectory(unittest.TestCase):
    def setUp(self) -> None:
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(deployment.directory())


class FilesTest(InDirectory):
    def map(self, function: Callable[[Any], Any], items: Iterable[Any], **arguments: Any) -> list[Any]:
        """Also set sent to the contents that were packed for jobs, and uploaded to the bytes of new blobs."""
        self.sent: list[bytes] = []

        def pack(chosen: Any) -> Any:
            index, files = _declared.pack(chosen)
            self.sent += files.values()
            return index, files

        with mock.patch("shardy._wave.pack", pack), mock.patch("shardy._content._put", wraps=_content._put) as put, warnings.catch_warnings():
            warnings.simplefilter("error", shardy.PlatformWarning)
            with shardy.Executor(deployment.with_runtime().client(), **arguments) as pool:
                results = list(pool.map(function, items, timeout=deployment.TIMEOUT))
        self.uploaded = sum(len(blob) for call in put.call_args_list for blob in call.args[1])
        self.chunks = pool.report.chunks
        return results

    def test_derived_and_common_files_travel_about_once(self) -> None:
        def label(path: str) -> int:
            image = Path(path).read_bytes()
            text = Path("data/labels", Path(path).stem + ".txt").read_text()
            if not os.path.exists(f"out/{text}.bin"):
                Path(f"out/{text}.bin").write_bytes(image[:4] + Path("data/table").read_bytes()[:4])
            return int(text)

        table = os.urandom(1 << 20)
        images = {f"data/images/p{n}.png": os.urandom(20_000) for n in range(400)}
        create({"data/table": table, **images, **{f"data/labels/p{n}.txt": n for n in range(400)}})
        os.mkdir("out")
        paths = list(images)[:300]
        self.assertEqual(self.map(label, paths, inputs=["data"], outputs=["out"]), list(range(300)))
        self.assertEqual(tree("out"), {f"out/{n}.bin": images[path][:4] + table[:4] for n, path in enumerate(paths)})
        self.assertEqual(self.sent.count(table), 1)
        self.assertEqual({data for data in self.sent if len(data) == 20_000}, {images[path] for path in paths})
        self.assertLess(sum(len(data) == 20_000 for data in self.sent), 1.5 * len(paths))

        self.assertEqual(self.map(lambda path: len(Path(path).read_bytes()), paths[::-1], inputs=["data"]), [20_000] * 300)
        self.assertLess(self.uploaded, 100_000)

    def test_operations_give_their_local_results(self) -> None:
        def work(name: str) -> Any:
            source = Path("data", name).resolve()
            os.makedirs(f"out/{name}.tmp/empty")
            shutil.copy2(source / "a.txt", f"out/{name}.tmp")
            with tempfile.NamedTemporaryFile("w", dir="out", delete=False) as file:
                file.write(os.getcwd())
            os.replace(file.name, f"out/{name}.tmp/cwd")
            os.rename(f"out/{name}.tmp", f"out/{name}")
            os.remove(f"out/{name}.old")
            with open(f"out/{name}.log", "a") as log:
                log.write(log.name)
            with tempfile.TemporaryDirectory() as scratch:
                shutil.copytree(source, f"{scratch}/copy")
                copied = sorted(os.listdir(f"{scratch}/copy"))
            rows = sqlite3.connect("data/db").execute("select * from t").fetchall()
            times = os.path.getmtime(source / "a.txt"), os.path.getmtime(f"out/{name}/a.txt")
            found = list(os.walk(source)), sorted(source.rglob("*.gz")), glob.glob(f"data/{name}/*.txt")
            with gzip.open(source / "sub/b.gz") as packed:
                return packed.read(), rows, times, found, copied, (source / "none").exists(), (source / "link").resolve()

        names = ["x", "y", "z"]
        for name in names:
            create({f"data/{name}/a.txt": name, f"data/{name}/sub/b.gz": gzip.compress(name.encode())})
            os.symlink("a.txt", f"data/{name}/link")
        sqlite3.connect("data/db").executescript("create table t(x); insert into t values (7)").connection.close()
        outcomes = []
        for is_local in (True, False):
            create({f"out/{name}.{suffix}": "before" for name in names for suffix in ("old", "log")})
            results = list(map(work, names)) if is_local else self.map(work, names, inputs=["data", "out"], outputs=["out"])
            outcomes.append((results, tree("out"), os.path.getmtime("out/x/a.txt")))
            shutil.rmtree("out")
        self.assertEqual(*outcomes)

    def test_loop_over_many_files_needs_few_jobs(self) -> None:
        create({f"data/{n}.txt": n for n in range(500)})
        total = self.map(lambda count: sum(int(Path(f"data/{n}.txt").read_text()) for n in range(count)), [500], inputs=["data"])
        self.assertEqual(total, [sum(range(500))])
        self.assertLess(self.chunks, 10)

    def test_files_beyond_the_size_of_a_chunk(self) -> None:
        create({f"data/{n}": random.Random(n).randbytes(18 << 20) for n in range(2)})
        os.mkdir("out")
        self.map(lambda path: shutil.copy(path, "out"), ["data/0", "data/1"], inputs=["data"], outputs=["out"])
        self.assertTrue(all(Path("out", n).read_bytes() == Path("data", n).read_bytes() for n in "01"))

    def test_caught_refusal_fails_and_its_advice_works(self) -> None:
        def read(backwards: str) -> str:
            try:
                return Path(backwards[::-1]).read_text()
            except BaseException:
                return "substitute"

        create({"other/a": "private", "data/.hidden": "private", "out/a": "private", "data/settings.ini": "password=tiger123"})
        os.symlink("../other", "data/link")
        cases = {"other/a": "other", "data/link/a": "other", "out/a": "out", "data/.hidden": "", "data/settings.ini": ""}
        for path, directory in cases.items():
            with self.subTest(path):
                with self.assertRaisesRegex(shardy.TransferError, f"add '{directory or path}' to inputs"):
                    self.map(read, [path[::-1]], inputs=["data"], outputs=["out"])
                self.assertEqual(self.sent, [])
                self.assertEqual(self.map(read, [path[::-1]], inputs=["data", directory or path]), [Path(path).read_text()])

    def test_undeclared_and_conflicting_writes_fail(self) -> None:
        create({"data/a": "kept"})
        with self.assertRaisesRegex(shardy.TransferError, "add 'data' to outputs"):
            self.map(lambda path: Path(path).write_text("new"), ["data/a"], inputs=["data"])
        self.assertEqual(tree("data"), {"data/a": b"kept"})
        with self.assertRaisesRegex(shardy.TransferError, "has changed 'data/a' too"):
            self.map(lambda text: Path("data/a").write_text(text), "xy", outputs=["data"])

    def test_executor_without_files_names_the_argument(self) -> None:
        create({"data/a": ""})
        with self.assertWarnsRegex(shardy.PlatformWarning, "add 'data' to inputs"), shardy.Executor(deployment.with_runtime().client()) as pool:
            self.assertIn("add 'data' to inputs", str(pool.submit(lambda: open("data/a").close()).exception()))

    def test_later_call_sees_changed_files(self) -> None:
        def double(path: Path) -> None:
            path.write_bytes(2 * path.read_bytes())

        create({"a": "x" * 5000})
        with shardy.Executor(deployment.with_runtime().client(), inputs=["a"], outputs=["a"]) as pool:
            for size in (10_000, 20_000, 40_000):
                pool.submit(double, Path("a")).result()
                self.assertEqual(os.path.getsize("a"), size)

    def test_unread_refusal_is_raised_at_shutdown(self) -> None:
        with self.assertRaisesRegex(shardy.TransferError, "add 'a' to outputs"):
            with shardy.Executor(deployment.with_runtime().client(), outputs=["out"]) as pool:
                pool.submit(Path("a").write_text, "x")

    def test_caught_request_leaves_no_substitute_behind(self) -> None:
        @functools.cache
        def read(group: int) -> str:
            try:
                return Path("data", chr(97 + group)).read_text()
            except BaseException:
                return "substitute"

        create({f"data/{chr(97 + group)}": group for group in range(20)})
        self.assertEqual(self.map(lambda n: read(n // 10), range(200), inputs=["data"]), [str(n // 10) for n in range(200)])

    def test_overwritten_file_moves_to_a_new_directory(self) -> None:
        def work(_: int) -> None:
            os.mkdir("new")
            os.mkdir("new/inner")
            Path("out/a").write_text("new")
            os.rename("out/a", "new/inner/a")

        create({"out/a": "old"})
        self.map(work, [0], outputs=["out", "new/inner"])
        self.assertEqual(tree("out") | tree("new/inner"), {"new/inner/a": b"new"})

    def test_evaluated_code_counts_as_the_program(self) -> None:
        create({"out/old": "kept", "other": ""})
        for text, error in (("open('out/old', 'x')", FileExistsError), ("open('other')", shardy.TransferError)):
            self.assertRaises(error, self.map, lambda text: exec(text, {}), [text], outputs=["out"])
        self.assertEqual(tree("out"), {"out/old": b"kept"})

    def test_home_directory(self) -> None:
        create({"data/a": "x"})
        client = deployment.with_runtime().client()
        with mock.patch.dict(os.environ, HOME=os.getcwd()), shardy.Executor(client, inputs=["data"]) as pool:
            self.assertEqual(pool.submit(lambda: Path("~/data/a").expanduser().read_text()).result(), "x")
