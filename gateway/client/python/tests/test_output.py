"""Tests the pages and the notes of a batch's output, which come from untrusted workers."""

import contextlib
import io
import random
import unittest
import warnings

from shardy._execution._notices import Notices, split_notes
from shardy._job._pages import join_pages, read_page, with_lengths, write_page
from shardy._job._text import MAX_PRINTED
from shardy._values._codec import DecodeError, Pieces, encode


def with_length(value: object) -> Pieces:
    return with_lengths(encode(value))


class OutputTest(unittest.TestCase):
    def test_pages_of_any_size_give_the_output(self) -> None:
        parts = [b"abcde", b"", b"f", b"ghijkl"]
        for size in range(1, 12):
            _, count, checksum = read_page(b"".join(write_page(parts, 0, size)))
            pages = [read_page(b"noise" + b"".join(write_page(parts, n, size)))[0] for n in range(count)]
            self.assertEqual(join_pages(pages, checksum), b"abcdefghijkl")
            with self.assertRaisesRegex(DecodeError, "disagree"):
                join_pages(pages[::-1], checksum)

    def test_text_is_bounded(self) -> None:
        with self.assertRaisesRegex(DecodeError, "malformed text"):
            split_notes(b"".join(with_length(({}, {0: [("stdout", 0, bytes(MAX_PRINTED + 1))]}))), 1)

    def test_mutated_output_is_refused_or_shown_as_plain_text(self) -> None:
        notes = {"file": ["a\x1b"], "environment": ["PATH", "\ud800"], "path": ["a\0"], "module": ["b"]}
        valid = b"".join(write_page(with_length((notes, {0: [("stdout", 0, b"\x1b[2J")]})), 0, 1000))
        for seed in range(3000):
            rng = random.Random(seed)
            data = bytearray(valid)
            at = rng.randrange(len(data))
            data[at : at + rng.randrange(3)] = rng.randbytes(rng.randrange(3))
            with self.subTest(seed=seed), contextlib.suppress(DecodeError):
                self.assertTrue(self.shown(bytes(data)).replace("\n", "").replace("\t", "").isprintable())

    def shown(self, output: bytes) -> str:
        _, notes, printed = split_notes(read_page(output)[0], 1)
        notices = Notices({})
        notices.add_notes("f", (), notes)
        notices.add_text(0, printed.get(0, []))
        text = io.StringIO()
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            with contextlib.redirect_stdout(text), contextlib.redirect_stderr(text):
                notices.show()
        return text.getvalue() + "".join(str(warning.message) for warning in caught)
