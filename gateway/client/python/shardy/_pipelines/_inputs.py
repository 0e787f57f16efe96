"""Splits inputs into chunks, and groups chunks into the parts that are sent in one call."""

import contextlib
import io
import os
import stat
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import IO

from .._api._wire import BlobRef
from ._blocks import Content, File
from ._limits import WHOLE_BYTES

MAX_CHUNK_BYTES = 3584 << 20  # No program has more memory.
MAX_ORIGIN_BYTES = 512
DEFAULT_LINES_BYTES = 512 << 10

MIN_PART_CHUNKS = 16
MAX_PART_CHUNKS = 4096
PART_BYTES = 4 << 20

Source = bytes | str | os.PathLike[str] | IO[bytes] | io.BufferedIOBase


@dataclass(frozen=True)
class Chunk:
    """The input of one job. origin names it in results and failures. env, args and files need a program with chunk_env."""

    data: bytes
    origin: str = ""
    env: Mapping[str, str] = field(default_factory=dict)
    args: Sequence[str] = ()  # They follow those of the program.
    files: Mapping[str, bytes] = field(default_factory=dict)  # by their paths in the working directory


@dataclass(frozen=True)
class LargeChunk:
    """A chunk with its settings that together exceed WHOLE_BYTES."""

    content: Content
    origin: str


def ref_of(chunk: Chunk | LargeChunk) -> BlobRef:
    """Return the reference of a chunk from chunks_of."""
    return chunk.content.ref() if isinstance(chunk, LargeChunk) else BlobRef.of(chunk.data)


Input = bytes | os.PathLike[str] | Iterable[bytes | str | os.PathLike[str] | Chunk]


def split_lines(source: Source, *, lines: int | None = None, size: int | None = None) -> Iterator[Chunk]:
    """Split bytes, a path or a binary file into chunks of so many lines, or of whole lines up to size bytes (512 KiB by default)."""
    if lines is not None and size is not None:
        raise ValueError("lines and size are both given: pass one of them")
    if lines is not None and lines < 1:
        raise ValueError(f"lines is {lines}: want at least 1")
    _check_size(DEFAULT_LINES_BYTES if size is None else size)
    return _split_lines(source, lines, None if lines else size or DEFAULT_LINES_BYTES)


def split_bytes(source: Source, size: int) -> Iterator[Chunk]:
    """Split bytes, a path or a binary file into chunks of size bytes. The last one may be shorter."""
    _check_size(size)
    return _split_bytes(source, size)


def _check_size(size: int) -> None:
    if not 1 <= size <= MAX_CHUNK_BYTES:
        raise ValueError(f"size is {size}: want 1 to {MAX_CHUNK_BYTES} bytes")


def _split_lines(source: Source, lines: int | None, size: int | None) -> Iterator[Chunk]:
    with _open(source) as (file, name):
        held, first, count = bytearray(), 1, 0

        def chunk() -> Chunk:
            span = f"line {first}" if count == 1 else f"lines {first}-{first + count - 1}"
            return Chunk(bytes(held), f"{name} {span}".lstrip())

        while line := file.readline(MAX_CHUNK_BYTES + 1):
            if count and size and len(held) + len(line) > size:
                yield chunk()
                held, first, count = bytearray(), first + count, 0
            held += line
            count += 1
            if len(held) > MAX_CHUNK_BYTES:
                raise ValueError(f"{chunk().origin}: a chunk has at most {MAX_CHUNK_BYTES} bytes; use fewer lines, or split_bytes")
            if count == lines:
                yield chunk()
                held, first, count = bytearray(), first + count, 0
        if count:
            yield chunk()


def _split_bytes(source: Source, size: int) -> Iterator[Chunk]:
    with _open(source) as (file, name):
        offset = 0
        while data := file.read(size):
            parts = [data]
            left = size - len(data)
            while left and (more := file.read(left)):  # A pipe may return less.
                parts.append(more)
                left -= len(more)
            data = b"".join(parts)
            yield Chunk(data, f"{name} bytes {offset}-{offset + len(data) - 1}".lstrip())
            offset += len(data)


@contextlib.contextmanager
def _open(source: Source) -> Iterator[tuple[IO[bytes] | io.BufferedIOBase, str]]:
    if isinstance(source, bytes):
        yield io.BytesIO(source), ""
    elif isinstance(source, str | os.PathLike):
        with open(source, "rb") as file:
            yield file, os.path.basename(source)
    elif isinstance(source, io.TextIOBase):
        raise TypeError('the input is a text file: open it with the mode "rb"')
    else:
        name = getattr(source, "name", "")
        yield source, os.path.basename(name) if isinstance(name, str) else ""


def chunks_of(given: Input, chunk_env: bool, refusal: Callable[[int], str]) -> Iterator[Chunk | LargeChunk]:
    """Yield the chunks of an input as the orchestrator receives them. refusal says why a large size is impossible, or returns ""."""
    if isinstance(given, str | io.IOBase):
        raise TypeError(f"the input is a {type(given).__name__}, which is ambiguous: pass bytes, a pathlib.Path, split_lines(...) or split_bytes(...)")
    for index, item in enumerate([given] if isinstance(given, bytes | bytearray | os.PathLike) else given):
        chunk, rest = _as_chunk(item, index)
        if (chunk.env or chunk.args or chunk.files) and not chunk_env:
            raise ValueError(f"chunk {index} has variables, arguments or files, but the program does not read them: admit it with chunk_env=True")
        parts = with_header(chunk) if chunk_env else [chunk.data]
        if not rest and sum(map(len, parts)) <= WHOLE_BYTES:
            yield Chunk(b"".join(parts), _clean_origin(chunk.origin))
            continue
        content = Content([*parts, *rest])
        if cause := refusal(content.size):
            name = chunk.origin or f"chunk {index}"
            raise ValueError(f"{name} has {content.size} bytes, and {cause}, or split the input with split_lines or split_bytes")
        yield LargeChunk(content, _clean_origin(chunk.origin))


def with_header(chunk: Chunk) -> list[bytes]:
    """Return the parts of a chunk with its settings, as the Go package actors/workload/wasm/framing defines them."""
    if isinstance(chunk.args, str) or any("\0" in arg for arg in chunk.args):
        raise ValueError(f"args is {chunk.args!r}: want a list of strings without zero bytes")
    entries = [_entry(text) for text in (*variables(chunk.env), *(f"=a{arg}" for arg in chunk.args))]
    for path, content in chunk.files.items():
        if "\0" in path or {"", ".", ".."} & set(path.split("/")):
            raise ValueError(f"the file name {path!r} is invalid: want a relative path such as a/b, without . or ..")
        entries += [_entry(f"=f{path}"), len(content).to_bytes(4, "little"), content]
    return [*entries, b"\0", chunk.data]


def _entry(text: str) -> bytes:
    return text.encode(errors="surrogateescape") + b"\0"


def variables(env: Mapping[str, str]) -> list[str]:
    for name, value in env.items():
        if not name or "=" in name or "\0" in name + value:
            raise ValueError(f"the variable {name!r} is invalid: want a name without '=', and no zero bytes")
    return [f"{name}={value}" for name, value in env.items()]


def _as_chunk(item: object, index: int) -> tuple[Chunk, Sequence[bytes | File]]:
    """Return a chunk, and the parts that follow its data. There are none unless it is a large file."""
    if isinstance(item, Chunk):
        return item, ()
    if isinstance(item, bytes | bytearray | memoryview):
        return Chunk(bytes(item)), ()
    if isinstance(item, str):
        return Chunk(item.encode()), ()
    if isinstance(item, os.PathLike):
        return _file_chunk(os.fsdecode(item))
    raise TypeError(f"chunk {index} is of type {type(item).__name__}: want bytes, str, a pathlib.Path or a Chunk")


def _file_chunk(path: str) -> tuple[Chunk, Sequence[bytes | File]]:
    with open(path, "rb") as file:
        status = os.fstat(file.fileno())
        if stat.S_ISREG(status.st_mode) and status.st_size > WHOLE_BYTES:
            return Chunk(b"", path), [File(os.path.abspath(path), status.st_size, status.st_mtime_ns)]
        chunk = Chunk(file.read(WHOLE_BYTES), path)
        rest: list[bytes] = []  # A pipe can be read only once.
        while len(chunk.data) == WHOLE_BYTES and (more := file.read(WHOLE_BYTES)):
            rest.append(more)
            if len(rest) * WHOLE_BYTES >= MAX_CHUNK_BYTES:
                raise ValueError(f"{path} exceeds {MAX_CHUNK_BYTES} bytes: split it with split_lines or split_bytes")
        return chunk, rest


def _clean_origin(origin: str) -> str:
    """Return an origin that the API accepts. The end of a long one is kept, because it has the file's name or the lines."""
    data = "".join("\ufffd" if unicodedata.category(c) in ("Cc", "Cs") else c for c in origin).encode()
    return data.decode() if len(data) <= MAX_ORIGIN_BYTES else "..." + data[3 - MAX_ORIGIN_BYTES :].decode(errors="ignore")


class Parts:
    """Groups chunks into parts. The division depends only on their sizes, so a repeated run has the same first part."""

    def __init__(self, chunks: Iterator[Chunk | LargeChunk]) -> None:
        self._chunks = chunks
        self._next = next(chunks, None)
        self.taken = 0

    @property
    def more(self) -> bool:
        return self._next is not None

    def take_chunk(self) -> Chunk | LargeChunk:
        chunk, self._next = self._next, next(self._chunks, None)
        assert chunk is not None
        self.taken += 1
        return chunk

    def take_part(self) -> list[Chunk | LargeChunk]:
        """Return the next part. Parts start small, so that workers start early, and grow, because their number is limited."""
        limit = min(max(MIN_PART_CHUNKS, self.taken // 2), MAX_PART_CHUNKS)
        part: list[Chunk | LargeChunk] = []
        size = 0
        while self.more and len(part) < limit and size < PART_BYTES:
            chunk = self.take_chunk()
            part.append(chunk)
            size += chunk.content.size if isinstance(chunk, LargeChunk) else len(chunk.data)
        return part
