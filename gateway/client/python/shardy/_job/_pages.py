"""Divides a batch's output into pages that fit a job's output limit. This module runs in the client and in jobs.

An output is normally one page. It has more if the orchestrator, its policy or its workers limit an output to less than
the job's memory. A job is deterministic, so each further page comes from a job that computes the same batch again. A
page is followed by a trailer, so that the client can skip whatever the function has written to the descriptor.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence

from .._values._codec import DecodeError, Pieces

MAX_PAGES = 32
# The page's size, the number of pages, and their checksum if there are several. Each page is verified as a job, so the
# checksum only has to notice a function whose result depends on the bytes of its chunk.
TRAILER = struct.Struct("<III")


def with_lengths(*parts: bytes | Pieces) -> Pieces:
    """Follow each part with its length."""
    output = Pieces()
    for part in parts:
        pieces = part if isinstance(part, Pieces) else [part]
        output += (*pieces, sum(map(len, pieces)).to_bytes(4, "little"))
    return output


def split_last(output: bytes | memoryview) -> tuple[memoryview, bytes]:
    """Return a view of the earlier parts with their lengths, and the last part."""
    view = memoryview(output)
    start = len(view) - 4 - int.from_bytes(view[-4:], "little")
    if start < 0:
        raise DecodeError("a part of the output has the wrong length")
    return view[:start], bytes(view[start:-4])


def write_page(parts: Sequence[bytes | bytearray | memoryview], number: int, page_bytes: int) -> Iterator[bytes | memoryview]:
    """Yield one page of the joined parts and its trailer, without copying them."""
    count = -(-sum(map(len, parts)) // page_bytes)
    checksum = 0
    start = number * page_bytes
    size = 0
    for part in parts:
        if count > 1:
            checksum = zlib.crc32(part, checksum)
        piece = memoryview(part)[max(start, 0) : max(start + page_bytes, 0)]
        yield piece
        size += len(piece)
        start -= len(part)
    yield TRAILER.pack(size, count, checksum)


def read_page(output: bytes) -> tuple[memoryview, int, int]:
    """Return the page in a job's output, the number of pages and their checksum."""
    end = len(output) - TRAILER.size
    size, count, checksum = TRAILER.unpack_from(output, end) if end >= 0 else (0, 0, 0)
    if size > end or not count:
        raise DecodeError("the output ends before the results; the function may have called os._exit")
    return memoryview(output)[end - size : end], count, checksum


def join_pages(pages: Sequence[memoryview], checksum: int) -> memoryview:
    data = b"".join(pages)
    if zlib.crc32(data) != checksum:
        raise DecodeError("the jobs that computed the parts of this large result disagree; return less from each call")
    return memoryview(data)
