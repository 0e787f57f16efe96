"""Uploads large content in blocks, so that a broken connection repeats only a few of them."""

import hashlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from .._api._channel import Channel, Kind
from .._api._stop import Stop
from .._api._wire import BlobRef, Buffer, bytes_field, number_field
from .._errors import DataError

BLOCK_BYTES = 1 << 20
BLOCKS_PER_CALL = 2
MAX_ROUNDS = 8  # Stored blocks expire, and each member of a cluster may have its own.


@dataclass(frozen=True)
class File:
    """A regular file that is read only while it is hashed or sent."""

    path: str
    size: int
    mtime_ns: int

    def __len__(self) -> int:
        return self.size

    def read(self, start: int, stop: int) -> bytes:
        with open(self.path, "rb") as file:
            file.seek(start)
            data = file.read(stop - start)
            status = os.fstat(file.fileno())
        if (status.st_size, status.st_mtime_ns, len(data)) != (self.size, self.mtime_ns, stop - start):
            raise DataError(f"{self.path} has changed during its upload: submit it again when it is complete")
        return data


class Content:
    """The concatenation of some parts, which are never joined."""

    def __init__(self, parts: Sequence[Buffer | File]) -> None:
        self.size = sum(map(len, parts))
        self._parts = parts
        self._ref: BlobRef | None = None

    def ref(self) -> BlobRef:
        if self._ref is None:
            digest = hashlib.sha256()
            for index in range(-(-self.size // BLOCK_BYTES)):
                digest.update(self.block(index))
            self._ref = BlobRef(digest.digest(), self.size)
        return self._ref

    def block(self, index: int) -> bytes:
        return b"".join(self._slices(index * BLOCK_BYTES))

    def _slices(self, start: int) -> Iterator[Buffer]:
        for part in self._parts:
            first, stop = max(start, 0), min(start + BLOCK_BYTES, len(part))
            if first < stop:
                yield part.read(first, stop) if isinstance(part, File) else memoryview(part)[first:stop]
            start -= len(part)


def upload(channel: Channel, content: Content, stop: Stop, pipeline: str) -> None:
    """Store content. Only the blocks that the orchestrator lacks are sent, so this also continues an earlier process's upload."""
    request = {"content": content.ref().message(), "pipeline": pipeline}
    missing = channel.call("BlockService/FindBlocks", request, Kind.UPLOAD, stop).get("missing", [])
    for _ in range(MAX_ROUNDS):
        for at in range(0, len(missing), BLOCKS_PER_CALL):
            channel.call("BlockService/PutBlocks", _put_request(content, missing[at : at + BLOCKS_PER_CALL]), Kind.UPLOAD, stop)
        missing = channel.call("BlockService/JoinBlocks", request, Kind.JOIN, stop).get("missing", [])
        if not missing:
            return
    raise DataError(f"the orchestrator keeps losing the blocks of an upload of {content.size} bytes: check its log and its disk space")


def _put_request(content: Content, indexes: Sequence[int]) -> bytes:
    """Return a PutBlocksRequest in protobuf's binary form, because base64 would add a third to the upload."""
    blocks = (bytes_field(2, number_field(1, index) + bytes_field(2, content.block(index))) for index in indexes)
    return b"".join((bytes_field(1, content.ref().encode()), *blocks))
