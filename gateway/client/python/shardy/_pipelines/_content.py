"""Uploads content."""

import contextlib
import itertools
from collections.abc import Iterable, Sequence
from typing import TypeVar

from .._api._channel import Channel, Kind
from .._api._stop import Stop
from .._api._wire import BlobRef, Buffer, Message, to_base64
from .._errors import APIError, InvalidArgumentError
from . import _blocks
from ._inputs import Chunk, LargeChunk, with_header
from ._limits import WHOLE_BYTES, has_blocks

T = TypeVar("T")

MAX_INLINE_CHUNK = 16 << 10  # A larger chunk is looked up, and uploaded only if the orchestrator lacks it.
MAX_INLINE_PART = 1 << 10  # For a smaller file, a blob of its own would cost more than it saves.
MAX_STORED_PARTS = 2047  # With the bytes between them, a blob then has fewer than 4,096 parts.
MAX_INLINE_BYTES = 768 << 10
PIECE_BYTES = 12 << 20  # In base64, it must fit the default limit of 20 MiB for a request.
MAX_SMALL_PIECES_BYTES = 40 * PIECE_BYTES  # More shared data would leave too few of the 64 blobs that every worker accepts for its code.
LARGE_PIECE_BYTES = 40 << 20  # It needs blocks. Workers of all releases download blobs of up to 64 MiB.
PUT_BYTES = 4 << 20
MAX_BLOBS_PER_CALL = 4096


def piece_bytes(shared_bytes: int, blocks: bool) -> int:
    """Return the size of the blobs for so much shared data."""
    return LARGE_PIECE_BYTES if blocks and shared_bytes > MAX_SMALL_PIECES_BYTES else PIECE_BYTES


def pieces(parts: Iterable[bytes], size: int = PIECE_BYTES) -> list[Buffer]:
    """Divide the concatenation of some shared data into blobs. Only those that span several parts are copies."""
    blobs: list[list[memoryview]] = []
    space = 0
    for part in parts:
        rest = memoryview(part)
        while rest:
            if not space:
                blobs.append([])
                space = size
            taken = rest[:space]
            blobs[-1].append(taken)
            rest = rest[space:]
            space -= len(taken)
    return [blob[0] if len(blob) == 1 else b"".join(blob) for blob in blobs]


def store(channel: Channel, blobs: Sequence[Buffer], stop: Stop, pipeline: str = "") -> list[BlobRef]:
    """Upload the blobs that the orchestrator lacks, and return the references of all. A pipeline's uploads are deleted with it."""
    refs = [BlobRef.of(blob) for blob in blobs]
    _put(channel, list(_missing(channel, dict(zip(refs, blobs, strict=True)), stop).values()), stop, pipeline)
    return refs


def _missing(channel: Channel, blobs: dict[BlobRef, T], stop: Stop) -> dict[BlobRef, T]:
    hashes = [to_base64(ref.sha256) for ref in blobs]
    found = []
    for at in range(0, len(hashes), MAX_BLOBS_PER_CALL):
        found += channel.call("ContentService/FindBlobs", {"sha256": hashes[at : at + MAX_BLOBS_PER_CALL]}, Kind.UPLOAD, stop)["found"]
    return {ref: blob for (ref, blob), is_found in zip(blobs.items(), found, strict=True) if not is_found}


def _put(channel: Channel, blobs: Sequence[Buffer], stop: Stop, pipeline: str) -> None:
    groups: list[list[Buffer]] = []
    size = 0
    for blob in blobs:
        if len(blob) > WHOLE_BYTES or (len(blob) > PIECE_BYTES and has_blocks(channel, stop)):
            _blocks.upload(channel, _blocks.Content([blob]), stop, pipeline)
            continue
        if not groups or size + len(blob) > PUT_BYTES or len(groups[-1]) == MAX_BLOBS_PER_CALL:
            groups.append([])
            size = 0
        groups[-1].append(blob)
        size += len(blob)
    for group in groups:
        data = [to_base64(blob) for blob in group]
        if pipeline:
            with contextlib.suppress(InvalidArgumentError):  # An earlier release of the orchestrator refuses the field.
                channel.call("ContentService/PutBlobs", {"data": data, "pipeline": pipeline}, Kind.UPLOAD, stop)
                continue
        channel.call("ContentService/PutBlobs", {"data": data}, Kind.UPLOAD, stop)


def chunk_inputs(channel: Channel, chunks: Sequence[Chunk | LargeChunk], stop: Stop, pipeline: str = "") -> list[Message]:
    """Return a ChunkInput for each chunk. Small ones carry their content, and the others are stored first."""
    inputs: list[Message] = [{"origin": chunk.origin} for chunk in chunks]
    stored: dict[int, list[bytes]] = {}
    inline_bytes = 0
    for index, chunk in enumerate(chunks):
        if isinstance(chunk, LargeChunk):
            if _missing(channel, {chunk.content.ref(): None}, stop):
                _blocks.upload(channel, chunk.content, stop, pipeline)
            inputs[index]["ref"] = chunk.content.ref().message()
            continue
        parts = with_header(chunk) if chunk.files else [chunk.data]
        if (size := sum(map(len, parts))) <= MAX_INLINE_CHUNK and inline_bytes < MAX_INLINE_BYTES and not _large(parts):
            inputs[index]["data"] = to_base64(b"".join(parts))
            inline_bytes += size
        else:
            stored[index] = parts
    for index, ref in zip(stored, _store_joined(channel, list(stored.values()), stop, pipeline), strict=True):
        inputs[index]["ref"] = ref.message()
    return inputs


def _store_joined(channel: Channel, blobs: list[list[bytes]], stop: Stop, pipeline: str) -> list[BlobRef]:
    """Like store for blobs in parts. The orchestrator joins them, so a large part is uploaded only once, whatever its blob."""
    refs = [BlobRef.of(*parts) for parts in blobs]
    missing = list(_missing(channel, dict(zip(refs, blobs, strict=True)), stop).values())
    stored = _store_parts(channel, [part for parts in missing for part in _large(parts)], stop, pipeline)
    whole = [b"".join(parts) for parts in missing if not _join(channel, parts, stored, stop, pipeline)]
    _put(channel, whole, stop, pipeline)
    return refs


def _large(parts: list[bytes]) -> list[bytes]:
    """Return the parts that are worth a blob of their own. A part that is the whole blob is not."""
    return [part for part in parts if len(part) > MAX_INLINE_PART] if len(parts) > 1 else []


def _store_parts(channel: Channel, parts: list[bytes], stop: Stop, pipeline: str) -> dict[bytes, BlobRef]:
    """Return the parts that the orchestrator has. New ones are stored only if there is a pipeline with which they are deleted."""
    if pipeline:
        return dict(zip(parts, store(channel, parts, stop, pipeline), strict=True))
    blobs = {BlobRef.of(part): part for part in parts}
    missing = _missing(channel, blobs, stop)
    return {part: ref for ref, part in blobs.items() if ref not in missing}


def _join(channel: Channel, parts: list[bytes], stored: dict[bytes, BlobRef], stop: Stop, pipeline: str) -> bool:
    """Have the orchestrator build a blob with some stored parts, and report whether it has."""
    positions = [at for at, part in enumerate(parts) if part in stored][:MAX_STORED_PARTS] if stored else []
    if not positions:
        return False
    listed: list[Message] = []
    for before, at in itertools.pairwise((-1, *positions, len(parts))):
        if between := b"".join(parts[before + 1 : at]):
            listed.append({"data": to_base64(between)})
        if at < len(parts):
            listed.append({"ref": stored[parts[at]].message()})
    try:
        channel.call("BlobJoinService/JoinBlobs", {"parts": listed, "pipeline": pipeline}, Kind.UPLOAD, stop)
    except APIError as error:  # The orchestrator may have an earlier release, or may just have deleted a part.
        if error.code != "unimplemented" and error.reason != "BLOB_UNKNOWN":
            raise
        return False
    return True
