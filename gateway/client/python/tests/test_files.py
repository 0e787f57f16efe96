"""Tests calls that read and write declared files, on a real deployment."""

import base64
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
import zipfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from unittest import mock

import shardy
from shardy._api._channel import Channel
from shardy._execution import _declared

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

        spy = mock.patch.object(Channel, "call", autospec=True, side_effect=Channel.call)
        with mock.patch("shardy._execution._wave.pack", pack), spy as calls, warnings.catch_warnings():
            warnings.simplefilter("error", shardy.PlatformWarning)
            with shardy.Executor(deployment.with_runtime().client(), **arguments) as pool:
                results = list(pool.map(function, items, timeout=deployment.TIMEOUT))
        self.requests = [call.args[1:3] for call in calls.call_args_list]
        self.uploaded = sum(len(base64.b64decode(blob)) for name, body in self.requests if name.endswith("PutBlobs") for blob in body["data"])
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

    def test_small_files_and_first_batches_are_not_uploaded_again(self) -> None:
        files = {f"data/{n}": os.urandom(4000) for n in range(200)} | {"data/large": os.urandom(1 << 20)}
        create(files)
        for number, paths in enumerate((list(files), list(files)[::-1], ["data/large"])):
            self.assertEqual(self.map(lambda path: Path(path).read_bytes()[-9:], paths, inputs=["data"]), [files[path][-9:] for path in paths])
            if number:
                self.assertLess(len(str(self.requests)), 200_000)

    def test_permissions_and_times_are_the_local_ones(self) -> None:
        def work(_: int) -> Any:
            shutil.copy("data/tool", "out/copy")
            shutil.copy2("out/copy", "out/recent")
            shutil.copytree("data", "out/tree")
            os.mkdir("out/private", 0o700)
            os.close(os.open("out/key", os.O_WRONLY | os.O_CREAT, 0o600))
            for name in ("old", "kept", "new"):
                Path("out", name).write_text("")
            os.chmod("out/old", os.stat("out/old").st_mode | 0o100)
            os.utime("out/new", (7.5, 0))
            with open("out/open", "w") as file, open("data/tool") as tool:
                os.chmod(file.fileno(), 0o604)
                return os.fstat(tool.fileno()).st_mtime, os.stat("out/new")[7:9], os.stat("out/new").st_mode

        self.addCleanup(os.umask, os.umask(0o027))
        create({"data/tool": "x"})
        os.chmod("data/tool", 0o775)
        outcomes = []
        for is_local in (True, False):
            create({"out/old": "", "out/kept": ""})
            os.chmod("out/old", 0o600)
            os.chmod("out/kept", 0o666)
            results = [work(0)] if is_local else self.map(work, [0], inputs=["data"], outputs=["out"])
            modes = {path: path.stat().st_mode for path in Path("out").rglob("*")}
            outcomes.append((results, modes, os.path.getatime("out/new"), os.path.getmtime("out/new"), os.path.getmtime("out/tree/tool")))
            self.assertGreaterEqual(os.path.getmtime("out/recent"), os.path.getmtime("data/tool"))
            shutil.rmtree("out")
        self.assertEqual(*outcomes)

    def test_renamed_file_has_the_permissions_of_its_first_name(self) -> None:
        def work(name: str) -> None:
            Path("out", name).write_text("new")
            os.rename(f"out/{name}", f"out/{name}.between")
            os.rename(f"out/{name}.between", f"out/{name}.final")

        self.addCleanup(os.umask, os.umask(0o022))
        for name in ("out/old", "out/new.final"):
            create({name: ""})
            os.chmod(name, 0o600)
        self.map(work, ["old", "new"], outputs=["out"])
        self.assertEqual({name: os.stat(name).st_mode & 0o777 for name in tree("out")}, {"out/old.final": 0o600, "out/new.final": 0o644})

    @mock.patch.multiple("time", timezone=0, daylight=0)
    def test_copies_and_archives_keep_the_times_of_directories(self) -> None:
        def work(source: str) -> None:
            shutil.copytree(source, "out/draft")
            Path("out/draft/rewritten/a").write_text("new")
            Path("out/draft/extended/b").write_text("new")
            os.remove("out/draft/emptied/a")
            os.rename("out/draft", "out/copy")
            shutil.make_archive("out/all", "zip", source)

        create({"out/old": "", "data/rewritten/a": "", "data/extended/a": "", "data/emptied/a": ""})
        for path in ("data", *tree("data")):
            os.utime(path, (1e9, 1e9))
        self.map(work, ["data"], inputs=["data"], outputs=["out"])
        self.assertEqual({path for path in tree("out") if os.path.getmtime(path) == 1e9}, {"out/copy", "out/copy/rewritten", "out/copy/extended/a"})
        with zipfile.ZipFile("out/all.zip") as archive:
            self.assertEqual({entry.date_time[0] for entry in archive.infolist()}, {2001})
        self.map(lambda source: shutil.copytree(source, "out/copy", dirs_exist_ok=True), ["data"], inputs=["data"], outputs=["out"])
        self.assertEqual({path for path in tree("out") if os.path.getmtime(path) != 1e9}, {"out/old", "out/all.zip", "out/copy/extended/b"})
        with self.assertRaisesRegex(shardy.TransferError, "add '.' to outputs"):
            self.map(lambda path: os.utime(path, (1, 1)), ["."], inputs=["."], outputs=["out"])

    @mock.patch.multiple("time", timezone=0, daylight=0)
    def test_advice_for_undated_archive_works(self) -> None:
        def work(times: tuple[float, float] | None) -> None:
            Path("new").write_text("")
            os.utime("new", times)
            with zipfile.ZipFile("all.zip", "w") as archive:
                archive.write("new")

        with self.assertRaisesRegex(shardy.PlatformWarning, "entries of an archive.*os.utime"):
            self.map(work, [None], outputs=["."])
        self.map(work, [(1e9, 1e9)], outputs=["."])
        with zipfile.ZipFile("all.zip") as archive:
            self.assertEqual(archive.getinfo("new").date_time[0], 2001)
        with mock.patch("time.timezone", 3600), self.assertRaisesRegex(shardy.PlatformWarning, "times in UTC"):
            self.map(work, [(1e9, 1e9)], outputs=["."])

    def test_only_a_new_name_changes_the_time_that_a_directory_was_given(self) -> None:
        def work(name: str) -> None:
            os.utime(os.path.dirname(name), (1e9, 1e9))
            with open(name, "a" if "append" in name else "w") as file:
                file.write("new")

        create({"out/append/a": "", "out/write/a": "", "out/write-new/a": ""})
        self.map(work, ["out/append/a", "out/write/a", "out/write-new/b"], inputs=["out"], outputs=["out"])
        self.assertEqual({path for path in tree("out") if os.path.getmtime(path) == 1e9}, {"out/append", "out/write"})

    def test_unknown_time_of_a_directory_matters_only_if_a_copy_keeps_it(self) -> None:
        def work(target: str) -> list[str]:
            with tempfile.TemporaryDirectory() as scratch:
                shutil.copytree("out/old", f"{scratch}/first")
                os.rename(f"{scratch}/first", f"{scratch}/second")
                return os.listdir(shutil.copytree(f"{scratch}/second", target or f"{scratch}/third"))

        create({"out/old/a": ""})
        self.assertEqual(self.map(work, [""], inputs=["out"], outputs=["out"]), [["a"]])
        with self.assertRaisesRegex(shardy.PlatformWarning, "time of the directory .*out/old"):
            self.map(work, ["out/new"], inputs=["out"], outputs=["out"])

    def test_status_that_a_job_cannot_read_or_set_is_reported(self) -> None:
        create({"out/old": ""})
        cases = {
            "os.path.getmtime('out/new')": "read st_mtime of .*out/new",
            "os.stat('out')[8]": "read st_mtime of .*out,",
            "os.path.getctime('out/old')": "read st_ctime",
            "os.chmod('out/new', 0o4755)": "call os.chmod on the client",
            "os.chmod('out', 0o711)": "call os.chmod on the client",
            "import tarfile; os.utime('out/new', (1, 1)); tarfile.open('out/tar', 'w').add('out/new')": "out/new the owner 0",
            "import tarfile; tarfile.open('out/tar', 'w').add('out/new')": "the year 1970",
            "import shutil, zipfile; os.mkdir('out/z'); shutil.copystat('out', 'out/z'); "
            "zipfile.ZipInfo.from_file('out/z'); os.rmdir('out/z')": "copy the time of the directory",
            "os.utime('.', (1, 1))": "call os.utime on the client",
            "import shutil; os.mkdir('out/d'); shutil.copystat('out', 'out/d')": "copy the time of the directory",
        }
        for text, message in cases.items():
            with self.subTest(text), self.assertRaisesRegex(shardy.PlatformWarning, message):
                self.map(lambda text: exec(text, {}), [f"import os; open('out/new', 'w').close(); {text}"], outputs=["out"])

    def test_status_has_its_usual_class(self) -> None:
        self.assertEqual(self.map(lambda path: isinstance(os.stat(path), os.stat_result), ["."], inputs=["."]), [True])

    def test_status_cannot_be_returned(self) -> None:
        with self.assertRaisesRegex(shardy.Error, "os.stat_result"):
            self.map(lambda path: os.stat(path), ["."], inputs=["."])

    def test_advice_for_touch_works(self) -> None:
        create({"out/a": "kept"})
        os.utime("out/a", (1, 1))
        with self.assertRaisesRegex(shardy.TransferError, "add 'out' to inputs"):
            self.map(lambda path: path.touch(), [Path("out/a")], outputs=["out"])
        self.map(lambda path: path.touch(), [Path("out/a")], inputs=["out"], outputs=["out"])
        self.assertGreater(os.path.getmtime("out/a"), 1)
        self.assertEqual(tree("out"), {"out/a": b"kept"})

    def test_links_give_their_local_results(self) -> None:
        def look(path: str) -> Any:
            link = os.path.islink(path) and (os.readlink(path), os.lstat(path).st_size)
            content = os.path.isfile(path) and Path(path).read_text()
            return link, content, os.path.lexists(path), os.access(path, os.F_OK), os.path.realpath(path)

        create({"data/a": "outer", "data/x/a": "inner", "data/x/y/a": "", "plain/a": "", "a": "private"})
        for name, text in {"data/link": "x/y", "data/chain": "link", "data/broken": "none", "data/gone": "../no/ne", "link": "data/x"}.items():
            os.symlink(text, name)
        paths = [*glob.glob("data/*"), "data/chain/../a", "data/none/../a", "data/a/../a", "plain/../data/a"]
        self.assertEqual(self.map(look, paths, inputs=["data"]), list(map(look, paths)))
        with self.assertRaisesRegex(shardy.TransferError, "apply os.path.realpath"):
            self.map(look, ["link/../a"], inputs=["link/../a"])
        self.assertEqual(self.sent, [])
        self.assertEqual(self.map(look, [os.path.realpath("link/../a")], inputs=["link/../a"]), [look("link/../a")])
        with self.assertRaisesRegex(shardy.TransferError, "changed the link"):
            self.map(lambda path: Path(path).unlink(missing_ok=True), ["data/broken"], outputs=["data"])

    def test_changed_file_is_not_read_unchanged_through_a_link(self) -> None:
        def work(locate: Callable[[str], str]) -> str:
            Path(locate("out/x/a")).write_text("new")
            return Path(locate("out/link/a")).read_text()

        create({"out/x/a": "old"})
        os.symlink("x", "out/link")
        with self.assertRaisesRegex(shardy.TransferError, "apply os.path.realpath to both"):
            self.map(work, [str], inputs=["out"], outputs=["out"])
        self.assertEqual(self.map(work, [os.path.realpath], inputs=["out"], outputs=["out"]), ["new"])

    def test_later_namesake_does_not_hide_a_change(self) -> None:
        def work(name: str) -> str:
            for directory in "xy":
                Path("out", directory, name).write_text("new")
            return Path("out/link", name).read_text()

        create({"out/x/a": "old", "out/y/a": "old"})
        os.symlink("x", "out/link")
        with self.assertRaisesRegex(shardy.TransferError, "apply os.path.realpath to both"):
            self.map(work, ["a"], inputs=["out"], outputs=["out"])

    def test_names_of_one_file_are_recognised(self) -> None:
        def compare(names: list[str]) -> list[bool]:
            os.listdir("in/link")
            return [os.path.samefile(f"in/{a}", f"in/{b}") for a in names for b in names]

        create({"in/x/a": "", "in/x/b": ""})
        os.symlink("x", "in/link")
        os.link("in/x/b", "in/hard")
        names = ["x", "link", "x/a", "link/a", "x/b", "link/b", "hard"]
        self.assertEqual(self.map(compare, [names], inputs=["in"]), [compare(names)])

    def test_new_entry_is_not_missed_through_a_link(self) -> None:
        def work(case: tuple[str, str]) -> Any:
            made, seen = case
            os.mkdir(f"out/{made}/new")
            return os.path.exists(f"out/{seen}") if seen.endswith("new") else os.listdir(f"out/{seen}")

        create({"out/x/a": "", "out/other/x/b": ""})
        os.symlink("x", "out/link")
        for case in (("x", "link"), ("link", "x"), ("x", "link/new")):
            with self.subTest(case), self.assertRaisesRegex(shardy.TransferError, "apply os.path.realpath to both"):
                self.map(work, [case], outputs=["out"])
        self.assertEqual(self.map(work, [("other/x", "link")], outputs=["out"]), [["a"]])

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
