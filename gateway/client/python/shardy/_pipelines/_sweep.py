"""Turns parameters into chunks, and results into rows. The Go package gateway/client/submit/sweep has the same rules."""

import io
import itertools
import math
import os
import re
import shlex
import tarfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .._errors import DataError
from ._inputs import MAX_CHUNK_BYTES, Chunk
from ._results import Result

MAX_TASKS = 1_000_000
OWN_KEYS = {"status", "output", "stderr", "files"}
RESERVED_NAMES = ("data", "dev", "out", "tmp")  # in the working directory of some programs

Params = Mapping[str, Iterable[object]] | Iterable[Mapping[str, object]]

_BRACED = re.compile(r"(?<!\{)(\{+)([^{}\n]*)(\}+)")
_NAME_LIKE = re.compile(r"[^\W\d][\w. -]*")
_FORMATTED = re.compile(r" *[^\W\d]\w*(: ?[<>+]?[0-9.]*[deEfgs])? *")
_DECORATED = re.compile(r" *(\w+)(?:[:!][^ ,]*| *[-+*/][^,;]*)")
_POSITIONAL = re.compile(r"\{+[0-9./#]*\}+")


def rows_of(params: Params) -> list[dict[str, Any]]:
    """Return the values of each task: the product of a mapping's values, or the given rows."""
    if isinstance(params, Mapping):
        axes = [_bounded(values, f"params[{name!r}]") for name, values in params.items()]
        if (count := math.prod(map(len, axes))) > MAX_TASKS:
            raise ValueError(f"the parameters have {count} combinations, but a sweep has at most {MAX_TASKS} tasks")
        rows = [dict(zip(params, values, strict=True)) for values in itertools.product(*axes)]
    else:
        given = _bounded(params, "params")
        if not all(isinstance(row, Mapping) for row in given):
            raise TypeError('params must be a dict of lists or a list of dicts; for a DataFrame, pass to_dict("records")')
        rows = [dict(row) for row in given]
    if not rows:
        raise ValueError("the sweep has no tasks: give every parameter at least one value")
    if taken := OWN_KEYS & {name for row in rows for name in row}:
        raise ValueError(f"the results have their own key {min(taken)!r}: rename the parameter")
    for path in {os.fspath(value) for row in rows for value in row.values() if isinstance(value, os.PathLike)}:
        open(path, "rb").close()  # A missing file is reported before any task is computed.
    return rows


def _bounded(values: Iterable[Any], name: str) -> list[Any]:
    if isinstance(values, str | bytes) or not isinstance(values, Iterable):
        raise TypeError(f"{name} is of type {type(values).__name__}: pass a list or a range")
    items = list(itertools.islice(values, MAX_TASKS + 1))
    if len(items) > MAX_TASKS:
        raise ValueError(f"{name} has too many values: a sweep has at most {MAX_TASKS} tasks")
    return items


def fill(template: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders. Only braces around something that looks like a name are special."""

    def replace(match: re.Match[str]) -> str:
        opening, name, closing = match.groups()
        if not (_is_placeholder(name, values) or _POSITIONAL.fullmatch(template)):
            return match[0]
        pairs = min(len(opening), len(closing))
        if pairs % 2 and name not in values:
            raise ValueError(f"unknown placeholder {{{name}}}: the parameters are {', '.join(values)}; write {{{{{name}}}}} for the text itself")
        removed = (pairs + 1) // 2
        return opening[removed:] + (values[name] if pairs % 2 else name) + closing[removed:]

    return _BRACED.sub(replace, template)


def _is_placeholder(text: str, names: Collection[str]) -> bool:
    if _NAME_LIKE.fullmatch(text) or _FORMATTED.fullmatch(text) or text.replace(" ", "").lower() in (name.replace(" ", "").lower() for name in names):
        return True
    decorated = _DECORATED.fullmatch(text)
    return decorated is not None and decorated[1] in names


@dataclass(frozen=True)
class Command:
    """The templates of a sweep. taken holds the names that the working directory has already."""

    args: Sequence[str]
    env: Mapping[str, str]
    stdin: str | bytes
    templates: Mapping[str, str]
    taken: Collection[str] = ()

    def chunk(self, row: Mapping[str, object]) -> Chunk:
        values: dict[str, str] = {}
        files: dict[str, bytes] = {}
        for name, value in sorted(row.items()):
            if value is None or isinstance(value, bytes):
                raise TypeError(f"the parameter {name} is {value!r:.40}: pass a string, a number or a pathlib.Path")
            values[name] = self._attach(name, Path(value), files) if isinstance(value, os.PathLike) else str(value)
        for path, template in self.templates.items():
            if path in files:
                raise ValueError(f"a template and a parameter's file are both named {path}: rename one")
            files[path] = fill(template, values).encode()
        env = {f"SHARDY_PARAM_{name}": value for name, value in values.items()}
        env |= {name: fill(value, values) for name, value in self.env.items()}
        data = self.stdin if isinstance(self.stdin, bytes) else fill(self.stdin, values).encode()
        origin = " ".join(f"{name}={shlex.quote(str(value)[:100])}" for name, value in row.items())
        return Chunk(data, origin, env, [fill(arg, values) for arg in self.args], files)

    def _attach(self, name: str, source: Path, files: dict[str, bytes]) -> str:
        """Add a file to files, and return the path under which the program finds it."""
        with open(source, "rb") as file:
            content = file.read(MAX_CHUNK_BYTES + 1)
        if len(content) > MAX_CHUNK_BYTES:
            raise ValueError(f"{source} exceeds {MAX_CHUNK_BYTES} bytes: pass it to admit as data")
        path = source.as_posix()
        if source.anchor or ".." in source.parts or source.parts[0] in (*RESERVED_NAMES, *self.taken):
            path = f"task-files/{name}/{source.name}"
        files[path] = content
        return f"./{path}" if path.startswith("-") else path


def columns(result: Result, *, output_files: bool, keep_stderr: bool) -> dict[str, Any]:
    """Return the keys that a result adds to the row of its task."""
    failure = result.failure
    files: dict[str, bytes] = {}
    if not failure:
        files = _unpack(result) if output_files or keep_stderr else {"stdout": result.data}
    row: dict[str, Any] = {"status": f"failed: {failure.cause}" if failure else "ok"}
    row["output"] = None if failure else _text(files.pop("stdout", b""))
    if keep_stderr:
        row["stderr"] = failure.stderr if failure else _text(files.pop("stderr", b""))
    if output_files:
        row["files"] = files
    return row


def _text(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def _unpack(result: Result) -> dict[str, bytes]:
    files = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(result.data), mode="r:") as archive:
            for member in archive:
                parts = member.name.replace("\\", "/").split("/")
                if member.type != tarfile.REGTYPE or member.issparse() or {"", ".."} & set(parts) or Path(member.name).anchor:
                    raise tarfile.TarError(f"{member.name!r} is not a file with a relative name")
                files[member.name] = result.data[member.offset_data : member.offset_data + member.size]
    except tarfile.TarError as error:
        raise DataError(f"the output of {result.origin} is not an archive of files: {error}") from None
    return files
