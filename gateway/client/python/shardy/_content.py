"""Uploads and downloads content."""

import contextlib
import itertools
from collections.abc import Sequence

from ._channel import Channel, Kind
from ._errors import APIError, DataError, InvalidArgumentError
from ._inputs import Chunk, with_header
from ._stop import Stop
from ._wire import BlobRef, Message, from_base64, to_base64

MAX_INLINE_CHUNK = 16 << 10  # A larger chunk is looked up, and uploaded only if the orchestrator lacks it.
MAX_INLINE_PART = 8 << 10  # A blob then has fewer than 4,096 parts.
MAX_INLINE_BYTES = 768 << 10
PIECE_BYTES = 12 << 20  # In base64, it must fit the default limit of 20 MiB for a request.
PUT_BYTES = 4 << 20
MAX_BLOBS_PER_CALL = 4096


def pieces(data: bytes) -> list[bytes]:
    """Divide shared data into blobs."""
    return [data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES)]


def store(channel: Channel, blobs: Sequence[bytes], stop: Stop, pipeline: str = "") -> list[BlobRef]:
    """Upload the blobs that the orchestrator lacks, and return the references of all. A pipeline's uploads are deleted with it."""
    refs = [BlobRef.of(blob) for blob in blobs]
    distinct = list(dict(zip(refs, blobs, strict=True)).items())
    for at in range(0, len(distinct), MAX_BLOBS_PER_CALL):
        asked = distinct[at : at + MAX_BLOBS_PER_CALL]
        response = channel.call("ContentService/FindBlobs", {"sha256": [to_base64(ref.sha256) for ref, _ in asked]}, Kind.UPLOAD, stop)
        _put(channel, [blob for (_, blob), found in zip(asked, response["found"], strict=True) if not found], stop, pipeline)
    return refs


def _put(channel: Channel, blobs: list[bytes], stop: Stop, pipeline: str) -> None:
    groups: list[list[bytes]] = []
    size = 0
    for blob in blobs:
        if not groups or size + len(blob) > PUT_BYTES:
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


def chunk_inputs(channel: Channel, chunks: Sequence[Chunk], stop: Stop, pipeline: str = "") -> list[Message]:
    """Return a ChunkInput for each chunk. Small ones carry their content, and the others are stored first."""
    inputs: list[Message] = [{"origin": chunk.origin} for chunk in chunks]
    stored: dict[int, list[bytes]] = {}
    inline_bytes = 0
    for index, chunk in enumerate(chunks):
        parts = with_header(chunk) if chunk.files else [chunk.data]
        if (size := sum(map(len, parts))) <= MAX_INLINE_CHUNK and inline_bytes < MAX_INLINE_BYTES:
            inputs[index]["data"] = to_base64(b"".join(parts))
            inline_bytes += size
        else:
            stored[index] = parts
    for index, ref in zip(stored, _store_joined(channel, list(stored.values()), stop, pipeline), strict=True):
        inputs[index]["ref"] = ref.message()
    return inputs


def _store_joined(channel: Channel, blobs: list[list[bytes]], stop: Stop, pipeline: str) -> list[BlobRef]:
    """Like store for blobs in parts. The orchestrator joins them, so a large part is uploaded only once, whatever its blob."""
    if not pipeline or all(len(parts) == 1 for parts in blobs):
        return store(channel, list(map(b"".join, blobs)), stop, pipeline)
    try:
        return [_join(channel, parts, stop, pipeline) for parts in blobs]
    except APIError as error:  # The orchestrator may have an earlier release, or may just have deleted a part.
        if error.code != "unimplemented" and error.reason != "BLOB_UNKNOWN":
            raise
    return store(channel, list(map(b"".join, blobs)), stop, pipeline)


def _join(channel: Channel, parts: list[bytes], stop: Stop, pipeline: str) -> BlobRef:
    refs = iter(store(channel, [part for part in parts if len(part) > MAX_INLINE_PART], stop, pipeline))
    listed: list[Message] = []
    for is_large, group in itertools.groupby(parts, lambda part: len(part) > MAX_INLINE_PART):
        if is_large:
            listed += ({"ref": next(refs).message()} for _ in group)
        else:
            listed.append({"data": to_base64(b"".join(group))})
    return BlobRef.parse(channel.call("BlobJoinService/JoinBlobs", {"parts": listed, "pipeline": pipeline}, Kind.UPLOAD, stop)["ref"])


def download(channel: Channel, job: str, ref: BlobRef, stop: Stop) -> bytes:
    """Return a job's output, which must match ref."""
    data = bytearray()
    with contextlib.closing(channel.stream("JobService/DownloadResult", lambda: {"id": job}, stop)) as messages:
        for message in messages:
            if message is None:
                data.clear()
                continue
            data += from_base64(message.get("data", ""))
            if len(data) > ref.size:
                break
    return checked(bytes(data), job, ref)


def checked(data: bytes, job: str, ref: BlobRef) -> bytes:
    if BlobRef.of(data) != ref:
        raise DataError(f"the output of job {job} does not match its hash {ref.sha256.hex()}: it was corrected or damaged, so read the results again")
    return data
