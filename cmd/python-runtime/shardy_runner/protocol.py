"""Version 1 of the job protocol.

Standard input is a sequence of F records (files), one J record (the job, as JSON), and the chunk. driver/records.c parses the
records. All offsets are positions in standard input.
"""

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import _shardy

SITE = "/tmp/site"
# The executor of every release runs this file. Its chunks are batches of calls, which must not affect each other.
BATCH_MAIN = "shardy_job.py"

MalformedInput: type[Exception] = _shardy.MalformedInput


@dataclass
class ScriptJob:
    """Run the file main, whose name is relative to SITE."""

    main: str
    args: list[str]
    env: dict[str, str]
    ok_statuses: list[int]
    chunk_env: bool


@dataclass
class Header:
    """The settings of one task."""

    env: dict[str, str]
    args: list[str]
    files: dict[str, bytes]

    def is_of_sweep(self) -> bool:
        return bool(self.args or self.files) or any(name.startswith("SHARDY_PARAM_") for name in self.env)


class CompileJob:
    """Compile the files in the chunk to bytecode."""


def read_job() -> tuple[ScriptJob | CompileJob, int]:
    """Unpack the files into SITE, and return the job and the offset of the chunk."""
    record = _shardy.read_record(_shardy.unpack_files(SITE))
    if record is None:
        raise MalformedInput("the input ends without a job record")
    _, _, offset, size = record
    try:
        fields = json.loads(os.pread(0, size, offset).decode())
    except (ValueError, RecursionError) as error:
        raise MalformedInput(f"the job record is not JSON: {error}") from None
    if not isinstance(fields, dict):
        raise MalformedInput("the job record is not a JSON object")
    return _parse_job(fields), offset + size


def _parse_job(fields: dict[str, Any]) -> ScriptJob | CompileJob:
    mode = fields.get("mode")
    if mode == "compile":
        return CompileJob()
    if mode != "script":
        raise MalformedInput(f"the job's mode is {mode!r}, not 'script' or 'compile'")
    main = fields.get("main")
    if not isinstance(main, str) or {"", ".", ".."} & set(main.split("/")) or not os.path.isfile(f"{SITE}/{main}"):
        raise MalformedInput(f"the job's main is {main!r}, which is not the name of a file record")
    chunk_env = fields.get("chunk_env")
    if not isinstance(chunk_env, bool | None):
        raise MalformedInput(f"the job's chunk_env is {chunk_env!r}, not true or false")
    env = dict(map(_parse_variable, _list_field(fields, "env", str)))
    return ScriptJob(main, _list_field(fields, "args", str), env, _list_field(fields, "ok_statuses", int), bool(chunk_env))


def _list_field[T](fields: dict[str, Any], name: str, item_type: type[T]) -> list[T]:
    items = fields.get(name)
    if items is None:  # Go encodes an empty slice as null.
        return []
    if not isinstance(items, list) or any(type(item) is not item_type for item in items):
        raise MalformedInput(f"the job's {name} is not a list of {item_type.__name__}")
    return items


def _parse_variable(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    try:
        valid = b"\0" not in os.fsencode(text)
    except UnicodeEncodeError:
        valid = False
    if not (name and equals and valid):
        raise MalformedInput(f"the environment variable {text[:100]!r} is not NAME=VALUE")
    return name, value


def read_header(offset: int) -> tuple[Header, int]:
    """Return the header at the start of the chunk, and the offset that follows it. actors/workload/wasm/framing defines it."""
    header = Header({}, [], {})
    while True:
        text, offset = _read_string(offset)
        if not text:
            return header, offset
        if text.startswith("=a"):
            header.args.append(text[2:])
        elif text.startswith("=f"):
            size = int.from_bytes(os.pread(0, 4, offset), "little")
            if offset + 4 + size > os.fstat(0).st_size or {"", ".", ".."} & set(text[2:].split("/")):
                raise MalformedInput(f"the chunk's file {text[2:100]!r} is truncated or has an invalid name")
            header.files[text[2:]] = os.pread(0, size, offset + 4)
            offset += 4 + size
        else:
            name, value = _parse_variable(text)
            header.env[name] = value


def _read_string(offset: int) -> tuple[str, int]:
    data = b""
    while (end := data.find(0)) < 0:
        more = os.pread(0, 256 + len(data), offset + len(data))
        if not more:
            raise MalformedInput("with chunk_env, the chunk must begin with NAME=VALUE strings, each followed by a zero byte, and one more zero byte")
        data += more
    return os.fsdecode(data[:end]), offset + end + 1


def read_files(offset: int) -> Iterator[tuple[str, bytes]]:
    """Yield the name and the data of each record from offset to the end of the input."""
    while record := _shardy.read_record(offset):
        kind, name, data, size = record
        if kind != "F":
            raise MalformedInput(f"the record at byte {offset} is not a file")
        yield name, os.pread(0, size, data)
        offset = data + size


def encode_file(name: str, data: bytes) -> bytes:
    """Return an F record."""
    encoded = name.encode()
    return b"".join((b"F", len(encoded).to_bytes(4, "little"), encoded, len(data).to_bytes(4, "little"), data))
