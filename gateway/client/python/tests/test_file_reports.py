"""Tests the client's handling of files against workers that lie."""

import contextlib
import os
import random
from typing import Any
from unittest import mock

import shardy
from shardy._codec import DecodeError, encode
from shardy._file_protocol import CONTENT, LISTING
from shardy._file_reports import split_reports
from shardy._pages import with_lengths, write_page
from shardy._wire import BlobRef, to_base64

from .deployment import TIMEOUT
from .test_corrections import ScriptedChannel
from .test_files import InDirectory, create, tree


def send(channel: ScriptedChannel, requests: list[tuple[str, int]], changes: dict[str, Any]) -> None:
    here = os.getcwd()
    report: Any = [(f"{here}/{path}", need) for path, need in requests], {}, {f"{here}/{path}": c for path, c in changes.items()}
    parts = with_lengths(encode(([0], {})), encode(({}, {})), encode(({0: report}, [])))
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
            with self.subTest(need), mock.patch("shardy._declared._read") as read:
                self.assertIsInstance(self.error([need], {}), shardy.TransferError | shardy.DataError)
                read.assert_not_called()

    def test_changes_cannot_leave_the_outputs(self) -> None:
        before = tree(".")
        for path in ("data/a", "data2", "out/../x", "out/link/secret", "out/file", "out/.git/config", "out/\ud800"):
            for change in ((b"new", 0), True, False):
                with self.subTest(path=ascii(path), change=change):
                    self.assertIsInstance(self.error([], {"out/old": (b"new", 0), path: change}), shardy.TransferError | shardy.DataError)
                    self.assertEqual(tree("."), before)

    def test_correction_replaces_the_files_of_a_future_that_is_gone(self) -> None:
        before = tree("out")
        channel = ScriptedChannel()
        with self.assertRaises(shardy.CorrectedError), self.assertLogs("shardy"), channel.executor(0, outputs=["out"]) as pool:
            send(channel, [], dict.fromkeys(("out/old", "out/result", "out/further/file"), (b"wrong", 0)))
            pool.submit(abs, 1).result(TIMEOUT)
            self.assertEqual(tree("out")["out/old"], b"wrong")
            send(channel, [], {"out/result": (b"right", 0)})
            channel.script.put("COMPLETED")
        self.assertEqual(tree("out"), before | {"out/result": b"right"})

    def test_damaged_reports_are_refused_or_valid(self) -> None:
        valid = encode(({0: ([("/a/b", 1)], {"/c": True}, {"/d/e": (b"f", 5), "/g": False})}, [("/h", 2)]))
        generator = random.Random(1)
        for _ in range(5000):
            data = bytearray(valid)
            data[generator.randrange(len(data))] = generator.choice(valid + b".\xff")
            with contextlib.suppress(DecodeError):
                for report in split_reports(b"".join(with_lengths(bytes(data))), 1)[1].values():
                    for path in (*dict(report.requests), *report.undeclared, *report.changes):
                        self.assertEqual(os.path.abspath(path), path, data)
