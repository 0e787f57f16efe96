"""The encodings of the Connect protocol and of protobuf."""

import base64
import hashlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from .._errors import APIError, api_error
from .._text import escape

Message = dict[str, Any]
# A request is JSON, or bytes in protobuf's binary form. The response to the latter is read with parse_binary.
Request = Message | bytes
Buffer = bytes | bytearray | memoryview


def to_base64(data: Buffer) -> str:
    return base64.b64encode(data).decode()


def from_base64(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4))


@dataclass(frozen=True)
class BlobRef:
    sha256: bytes
    size: int

    @staticmethod
    def of(*parts: Buffer) -> "BlobRef":
        digest = hashlib.sha256()
        for part in parts:
            digest.update(part)
        return BlobRef(digest.digest(), sum(map(len, parts)))

    @staticmethod
    def parse(message: Message) -> "BlobRef":
        return BlobRef(from_base64(message.get("sha256", "")), int(message.get("size", 0)))

    def message(self) -> Message:
        return {"sha256": to_base64(self.sha256), "size": self.size}

    def encode(self) -> bytes:
        return bytes_field(1, self.sha256) + number_field(2, self.size)


def bytes_field(number: int, data: bytes) -> bytes:
    """Return a field in protobuf's binary form."""
    return _varint(number << 3 | 2) + _varint(len(data)) + data


def number_field(number: int, value: int) -> bytes:
    """Return an unsigned field in protobuf's binary form, which omits a zero."""
    return _varint(number << 3) + _varint(value) if value else b""


def manifest_ref(chunks: Sequence[BlobRef]) -> BlobRef:
    """Return the reference of a ChunkManifest without origins, by which the orchestrator identifies a part of an input."""
    return BlobRef.of(b"".join(bytes_field(1, chunk.encode()) for chunk in chunks))


def enum_name(value: object, prefix: str) -> str:
    """Turn PIPELINE_STATE_RUNNING, for example, into "running"."""
    return escape(str(value or "")).removeprefix(prefix).lower()


def parse_error(body: object) -> APIError | None:
    """Return the error that a Connect response describes, or None if body is no such description."""
    if not isinstance(body, dict) or not isinstance(body.get("code"), str):
        return None
    reason = ""
    metadata: dict[str, str] = {}
    try:
        for detail in body.get("details") or ():
            if detail["type"] == "google.rpc.ErrorInfo":
                reason, metadata = _error_info(from_base64(detail["value"]))
    except (ValueError, TypeError, LookupError):
        pass  # The code and the message are still worth reporting.
    code = escape(body["code"])
    if code == "deadline_exceeded":  # The client sends no deadline, so this timeout is the orchestrator's own.
        code, reason = "unavailable", "TIMEOUT"
    return api_error(escape(str(body.get("message") or code)), code, reason, metadata)


def parse_json(data: bytes) -> Message | None:
    try:
        message = json.loads(data)
    except (ValueError, RecursionError):
        return None
    return message if isinstance(message, dict) else None


def parse_binary(data: bytes) -> Message | None:
    """Return the length-delimited fields of a protobuf message. Their keys are their numbers as text."""
    try:
        return {str(number): value for number, value in _fields(data)}
    except ValueError:
        return None


def _error_info(data: bytes) -> tuple[str, dict[str, str]]:
    reason, metadata = "", {}
    for number, value in _fields(data):
        if number == 1:
            reason = escape(value.decode())
        elif number == 3:
            entry = dict(_fields(value))
            metadata[escape(entry.get(1, b"").decode())] = escape(entry.get(2, b"").decode())
    return reason, metadata


def _fields(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the length-delimited fields of a protobuf message, and skip its varints."""
    at = 0
    while at < len(data):
        key, at = _read_varint(data, at)
        if key & 7 not in (0, 2):
            raise ValueError("unexpected wire type")
        value, at = _read_varint(data, at)
        if key & 7 == 2:
            yield key >> 3, data[at : at + value]
            at += value


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = 0
    for i, byte in enumerate(data[at : at + 10]):
        value |= (byte & 0x7F) << 7 * i
        if byte < 0x80:
            return value, at + i + 1
    raise ValueError("truncated varint")


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)
