"""Tests the client's handling of files against workers that lie."""

import contextlib
import os
import random
import threading
from typing import Any
from unittest import mock

import shardy
from shardy._api._wire import BlobRef, to_base64
from shardy._execution._file_reports import read_requests, split_reports
from shardy._job._file_protocol import CONTENT, LISTING, Change
from shardy._job._pages import with_lengths, write_page
from shardy._values._codec import DecodeError, encode

from .deployment import TIMEOUT
from .test_corrections import ScriptedChannel
from .test_files import InDirectory, create, tree


def send(channel: ScriptedChannel, requests: list[tuple[str, int]], changes: dict[str, Any]) -> None:
    here = os.getcwd()
    needs = [(f"{here}/{path}", need) for path, need in requests]
    report: Any = bool(needs), {}, {f"{here}/{path}": tuple(c if isinstance(c, Change) else Change(c)) for path, c in changes.items()}, []
    parts = with_lengths(encode(([0], {})), encode(({}, {})), encode({0: report}), encode(({0: needs} if needs else {}, [])))
    data = b"".join(write_page(parts, 0, 1 << 20))
    channel.jobs += 1
    channel.script.put({"results": [{"job": f"J{channel.jobs}", "output": BlobRef.of(data).message(), "data": to_base64(data)}]})


class LiarTest(InDirectory):
    def setUp(self) -> None:
        super().setUp()
        create({"data/a": "a", "data2/secret": "private", "out/old": "old", "out/.git/config": ""})
        for directory in ("data", "out"):
            os.symlink("../data2", f"{directory}/link")
            os.symlink("../data2/secret", f"{directory}/file")
        os.mkfifo("data/pipe")

    def error(self, requests: list[tuple[str, int]], changes: dict[str, Any]) -> BaseException | None:
        channel = ScriptedChannel()
        send(channel, requests, changes)
        channel.script.put("COMPLETED")
        with channel.executor(0, inputs=["data"], outputs=["out"]) as pool:
            return pool.submit(abs, 1).exception(TIMEOUT)

    def test_requests_cannot_leave_the_inputs(self) -> None:
        files = "data2/secret", "data/../data2/secret", "data/link/secret", "data/file", "out/old", "data/pipe", "data/\0"
        for need in (*((path, CONTENT) for path in files), ("data2", LISTING), ("data/link", LISTING)):
            with self.subTest(need), mock.patch("shardy._execution._declared._read") as read:
                self.assertIsInstance(self.error([need], {}), shardy.TransferError | shardy.DataError)
                read.assert_not_called()

    def test_changes_cannot_leave_the_outputs(self) -> None:
        before = tree(".")
        for path in ("data/a", "data2", "out/../x", "out/link/secret", "out/file", "out/.git/config", "out/\ud800"):
            for change in (b"new", b"", True, False):
                with self.subTest(path=ascii(path), change=change):
                    self.assertIsInstance(self.error([], {"out/old": b"new", path: change}), shardy.TransferError | shardy.DataError)
                    self.assertEqual(tree("."), before)

    def test_correction_replaces_the_files_of_a_future_that_is_gone(self) -> None:
        before = tree("out")
        channel = ScriptedChannel()
        with self.assertRaises(shardy.CorrectedError), self.assertLogs("shardy"), channel.executor(0, outputs=["out"]) as pool:
            send(channel, [], dict.fromkeys(("out/old", "out/result", "out/further/file"), b"wrong"))
            pool.submit(abs, 1).result(TIMEOUT)
            self.assertEqual(tree("out")["out/old"], b"wrong")
            send(channel, [], {"out/result": b"right"})
            channel.script.put("COMPLETED")
        self.assertEqual(tree("out"), before | {"out/result": b"right"})

    def test_correction_restores_the_time_of_a_directory_unless_it_has_changed_again(self) -> None:
        directories = "out/kept", "out/changed"
        for path in directories:
            os.mkdir(path)
            os.utime(path, (1, 1))
        channel = ScriptedChannel()
        with self.assertRaises(shardy.CorrectedError), self.assertLogs("shardy"), channel.executor(0, outputs=["out"]) as pool:
            send(channel, [], {"out/kept/file": b"wrong", **dict.fromkeys(directories, Change(True, mtime_ns=2 * 10**9))})
            pool.submit(abs, 1).result(TIMEOUT)
            self.assertEqual(os.path.getmtime("out/kept"), 2)
            os.utime("out/changed", (3, 3))
            send(channel, [], {"out/result": b"right"})
            channel.script.put("COMPLETED")
        self.assertEqual(list(map(os.path.getmtime, directories)), [1, 3])

    def test_dangerous_permissions_are_not_applied(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        os.chmod("out", 0o700)
        os.chmod("out/old", 0o4755)
        changes = {"out": Change(True, 0o777), "out/new": Change(b"", 0o7777), "out/sub": Change(True, 0o7007), "out/old": b""}
        self.assertIsNone(self.error([], changes))
        self.assertEqual([os.stat(path).st_mode & 0o7777 for path in changes], [0o700, 0o775, 0o705, 0o755])

    def test_permissions_cannot_come_from_an_undeclared_file(self) -> None:
        before = tree("out")
        for path in ("data2/secret", "out/file"):
            self.assertIn("not declared", str(self.error([], {"out/new": Change(b"", os.path.abspath(path))})))
        self.assertEqual(tree("out"), before)

    def test_text_of_an_undeclared_link_is_refused(self) -> None:
        os.symlink("private", "data2/broken")
        self.assertIn("add 'data2' to inputs", str(self.error([("data/link/broken", CONTENT)], {})))

    def test_damaged_reports_are_refused_or_valid(self) -> None:
        reports = encode({0: (True, {"/c": True, "/i/..": False}, {"/d/e": (b"f", 0o600, 4, 5), "/g": tuple(Change(False))}, ["/j"])})
        valid = b"".join(with_lengths(reports, encode(({0: [("/a/b", 1)]}, [("/h", 2)]))))
        generator = random.Random(1)
        paths: set[str] = set()
        for _ in range(5000):
            data = bytearray(valid)
            data[generator.randrange(len(data))] = generator.choice(valid + b".\xff")
            with contextlib.suppress(DecodeError):
                paths.update(*map(dict, read_requests(bytes(data), 1)[0].values()))
            with contextlib.suppress(DecodeError):
                for report in split_reports(bytes(data), 1)[1].values():
                    paths.update(report.changes, report.namesakes, (path.removesuffix("/..") for path in report.undeclared))
        self.assertLess({"/a/b", "/d/e"}, paths)
        self.assertEqual(set(map(os.path.abspath, paths)), paths)


class DispatcherTest(InDirectory):
    def test_error_fails_the_calls_and_later_ones_run(self) -> None:
        for place in ("_declared.Declared.look", "_scheduler.Run", "_scheduler.Lane.files_of"):
            channel = ScriptedChannel()
            with self.subTest(place), channel.executor(0, outputs=["out"]) as pool:
                with mock.patch(f"shardy._execution.{place}", side_effect=MemoryError):
                    for call in pool.submit_all(abs, range(20)):
                        self.assertIsInstance(call.exception(TIMEOUT), MemoryError)
                send(channel, [], {})
                channel.script.put("COMPLETED")
                self.assertEqual(pool.submit(abs, 0).result(TIMEOUT), 0)

    def test_slow_file_system_does_not_block_submissions(self) -> None:
        barrier = threading.Barrier(2, timeout=TIMEOUT)

        def look(*_: object) -> None:
            barrier.wait()
            barrier.wait()
            raise MemoryError

        with mock.patch("shardy._execution._declared.Declared.look", look), ScriptedChannel().executor(0, outputs=["out"]) as pool:
            pool.submit(abs, 1)
            barrier.wait()
            second = pool.submit(abs, 2)
            barrier.wait()
            self.assertIsInstance(second.exception(TIMEOUT), MemoryError)

    def test_recovery_does_not_ask_for_an_upload(self) -> None:
        lost = shardy.APIError("upload it first", "failed_precondition", "BLOB_UNKNOWN")
        channel = ScriptedChannel()
        channel.send(0, 1)
        channel.script.put("COMPLETED")
        with mock.patch("shardy._pipelines._submit.submit", side_effect=[lost, {"id": "P"}]), self.assertLogs("shardy") as logs, channel.executor(0) as pool:
            self.assertEqual(pool.submit(abs, 1).result(TIMEOUT), 1)
        self.assertRegex(logs.output[0], "again: the orchestrator no longer has their code or data$")
