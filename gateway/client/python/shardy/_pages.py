"""Divides a batch's output into pages that fit a job's output limit. This module runs in the client and in jobs.

A job is deterministic, so each further page comes from a job that computes the same batch again. A page is followed by
a trailer, so that the client can skip whatever the function has written to the descriptor.
"""

import hashlib
import struct
from collections.abc import Iterator, Sequence

from ._codec import DecodeError

MAX_PAGES = 32
TRAILER = struct.Struct("<II32s")  # the page's size, the number of pages, and the hash of all if there are several


def write_page(parts: Sequence[bytes], number: int, page_bytes: int) -> Iterator[bytes | memoryview]:
    """Yield one page of the joined parts and its trailer, without copying them."""
    count = -(-sum(map(len, parts)) // page_bytes)
    digest = hashlib.sha256()
    start = number * page_bytes
    size = 0
    for part in parts:
        if count > 1:
            digest.update(part)
        piece = memoryview(part)[max(start, 0) : max(start + page_bytes, 0)]
        yield piece
        size += len(piece)
        start -= len(part)
    yield TRAILER.pack(size, count, digest.digest())


def read_page(output: bytes) -> tuple[bytes, int, bytes]:
    """Return the page in a job's output, the number of pages and their hash."""
    end = len(output) - TRAILER.size
    size, count, digest = TRAILER.unpack_from(output, end) if end >= 0 else (0, 0, b"")
    if size > end or not count:
        raise DecodeError("the output ends before the results; the function may have called os._exit")
    return output[end - size : end], count, digest


def join_pages(pages: Sequence[bytes], digest: bytes) -> bytes:
    data = b"".join(pages)
    if hashlib.sha256(data).digest() != digest:
        raise DecodeError("the jobs that computed the parts of this large result disagree; return less from each call")
    return data
