"""Finds the Python runtimes, and makes the job template for a function's code."""

import contextlib
import itertools
import json
import sys
import threading
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from importlib import resources
from typing import Any

from .._analysis._choice import BASE, Catalog, is_python
from .._analysis._packages import Files, module_name, top_module
from .._api._channel import Channel, Kind, log
from .._api._stop import Stop
from .._api._waiting import Wait
from .._api._wire import BlobRef, Buffer, Message
from .._errors import APIError, FailedPreconditionError, InvalidArgumentError, TransferError
from .._functions._calls import Code, sent_packages
from .._job._main import CODE_FILE
from .._pipelines import _content, _submit
from .._pipelines._inputs import Chunk
from .._pipelines._limits import WHOLE_BYTES, Limits, with_default_output
from .._pipelines._options import Options, fuel_limit, pipeline_spec
from .._pipelines._pipeline import Pipeline, abandon
from .._pipelines._report import Totals
from .._pipelines._segments import with_segments
from .._process import PerProcess
from .._values._codec import encode, is_bytes
from ._memory import check_fit, larger_sizes, memory_for, memory_of
from ._seeds import Seeds

PROTOCOL = 1
PREPARING_POLL = 0.05
COMPILE_CHUNK_BYTES = 1 << 20
MAX_COMPILE_CHUNKS = 16  # Each adds two shared blobs.
CHECK_ALL = 1  # The referee can establish this bound, in wrong chunks per million, only by computing every chunk.
MAX_SHARED = 64
SEPARATE_FILES = 4
MAX_COMPILED = 64  # sets of files whose references are remembered
PAGE_MARGIN = 4 << 10  # for the trailer, and for bytes that the function writes to the descriptor
JOB_MODULES = {
    "_job": """__init__ _checks _guards _imports _library_state _main _missing _numpy _omitted _pages _pandas _random _rebuild
        _results _site _snapshot _state _text _watch _withheld""".split(),
    "_values": "__init__ _arrays _codec _compounds _layout _stored _times".split(),
}
# Workers compile all that is sent, so these modules go only to the jobs that have their library.
LIBRARY_MODULES = {"_values/_columns": "pandas", "_values/_frames": "pandas", "_values/_expressions": "sympy"}
FILE_MODULES = "_job/_file_protocol", "_job/_files", "_job/_os"
MAIN = "shardy_job.py"  # By this name, the runtime knows that the clock must not depend on the chunk.


def record(kind: bytes, name: str, data: bytes) -> bytes:
    return _header(kind, name, data) + data


def _header(kind: bytes, name: str, data: bytes) -> bytes:
    encoded = name.encode()
    return b"".join((kind, len(encoded).to_bytes(4, "little"), encoded, len(data).to_bytes(4, "little")))


def _file_records(files: Iterable[tuple[str, bytes]]) -> list[bytes]:
    """Return the records of some files in parts, without copying their content."""
    return [part for name, data in files for part in (_header(b"F", name, data), data)]


_COMPILE_JOB = record(b"J", "", b'{"mode": "compile"}')


def _support_files(libraries: Collection[str] = (), has_files: bool = False) -> Files:
    package = resources.files("shardy")
    names = [f"{directory}/{name}" for directory, modules in JOB_MODULES.items() for name in modules]
    names += [name for name, library in LIBRARY_MODULES.items() if library in libraries]
    names += FILE_MODULES if has_files else ()
    prefix = b"from __future__ import annotations; "  # Every job would otherwise spend time on evaluating them.
    files = {f"shardy/{name}.py": prefix + package.joinpath(f"{name}.py").read_bytes() for name in names}
    return {**files, "shardy/__init__.py": package.joinpath("_job/_init.py").read_bytes(), MAIN: b"from shardy._job._main import main\nmain()\n"}


def _source_chunks(files: Files) -> list[bytes]:
    """Return the records of the Python files, in groups that are compiled by one job each."""
    records = [record(b"F", name, data) for name, data in sorted(files.items()) if name.endswith(".py")]
    limit = max(COMPILE_CHUNK_BYTES, sum(map(len, records)) // MAX_COMPILE_CHUNKS)
    chunks: list[bytearray] = []
    for one in records:
        if not chunks or len(chunks[-1]) >= limit:
            chunks.append(bytearray())
        chunks[-1] += one
    if any(len(chunk) > WHOLE_BYTES for chunk in chunks):
        raise TransferError(f"the Python files are too large to compile ({sum(map(len, records)) >> 20} MiB): pass fewer or smaller packages")
    return list(map(bytes, chunks))


def _data_pieces(files: Files) -> list[Buffer]:
    return _content.pieces(_file_records((name, data) for name, data in sorted(files.items()) if not name.endswith(".py")))


def _data_groups(code: Code, given: Files) -> list[list[bytes]]:
    """Return the records of the values and the data files, in groups that have blobs of their own.

    Other settings or an edited function then upload none of them again, and a changed file does not upload the largest.
    """
    values = [(f"{CODE_FILE}{index}", step) for index, step in enumerate(code.large_steps)]
    files = sorted(given.items(), key=lambda file: len(file[1]), reverse=True)
    groups = values, *([file] for file in files[:SEPARATE_FILES]), files[SEPARATE_FILES:]
    return list(map(_file_records, groups))


def job_settings(code: Code, packages: Files, seeds: Seeds, page_bytes: int) -> bytes:
    """Return the content of CODE_FILE."""
    settings = {
        "sources": [(source.text, source.nesting) for source in code.sources],
        "large_steps": len(code.large_steps),
        "traits": code.traits,
        "seeds": seeds.for_job(code.traits),
        "unseeded": "random" in code.traits and seeds.is_default(),
        "packages": set(map(top_module, packages)),
        "modules": [module_name(file) for file, _ in code.files],
        "log_level": code.log_level,
        "recursion_limit": sys.getrecursionlimit(),
        "page_bytes": page_bytes,
        "files": bool(code.cwd),
    }
    return encode(settings)


@dataclass(frozen=True)
class Demand:
    """The needs of a function's jobs, as their failures have shown them."""

    memory_bytes: int = 0  # at least
    small_pages: bool = False  # An output has at most WHOLE_BYTES, which every worker can return.


@dataclass(frozen=True)
class _Resolved:
    name: str
    provides: frozenset[str]
    memory_bytes: int  # the runtime's default
    template: Message


class Runtime:
    """A deployment's interpreters. provides and fuel_limit describe the base one. It is safe for concurrent use."""

    def __init__(self, channel: Channel, options: Options, memory_bytes: int) -> None:
        self._channel = channel
        self._options = options
        self._memory_bytes = memory_bytes
        # These three need no lock: a race costs one further request.
        self._resolved: dict[tuple[str, int, bool], _Resolved] = {}  # by the arguments of _resolve
        self._catalog: Catalog = {}
        self._chosen: dict[frozenset[str], str | None] = {}
        base = self._resolve(BASE, 0, Stop())
        self.provides = base.provides
        self.fuel_limit = fuel_limit(options.fuel, options.time_limit) or int(base.template["fuelLimit"])
        self.totals = Totals()  # of all pipelines that run the interpreters
        # A runtime's lock is held during a compilation, so that concurrent runs do not repeat it.
        self._locks: PerProcess[dict[str, threading.Lock]] = PerProcess(dict)
        self._stored: dict[tuple[Any, ...], list[BlobRef]] = {}  # by runtime and files

    def catalog(self) -> Catalog:
        """Return the runtimes, including those that "shardy dev" prepares on first use."""
        if not self._catalog:
            listed = self._channel.call("RuntimeService/ListRuntimes", {}, patient=True).get("runtimes", ())
            usable = [found for found in listed if is_python(found["name"]) and found.get("protocol") == PROTOCOL]
            self._catalog = {found["name"]: frozenset(found.get("provides", ())) for found in usable}
        return self._catalog

    def choose(self, modules: frozenset[str]) -> str | None:
        """Return the orchestrator's choice of a runtime, or None if that lacks a module or its release cannot choose."""
        if modules not in self._chosen:
            request = {"language": BASE, "protocol": PROTOCOL, "imports": sorted(modules)}
            try:
                found = self._channel.call("RuntimeChoiceService/ChooseRuntime", request, patient=True).get("runtime", {})
            except APIError as error:
                if error.code != "unimplemented":
                    raise
                found = {}
            provides = frozenset(found.get("provides", ()))
            if found:
                self._catalog = {**self.catalog(), found["name"]: provides}
            self._chosen[modules] = found.get("name") if modules <= provides else None
        return self._chosen[modules]

    def template(self, code: Code, packages: Files, given: Files, seeds: Seeds, demand: Demand, stop: Stop) -> Message:
        """Upload and compile all that the code needs, and return its JobSpec. given has data files."""
        runtime = self._resolve(code.runtime, 0, stop)
        packages = sent_packages(code, packages, runtime.provides)
        support = _support_files(runtime.provides.union(map(top_module, packages)), bool(given))
        shared = self._store(runtime, (support, packages, dict(code.files)), stop)
        # Data that cannot fit is refused before its upload.
        value_bytes = sum(map(len, code.large_steps))
        shared_bytes = sum(ref.size for ref in shared) + value_bytes + sum(map(len, given.values()))
        encoded = [len(step) for step in code.large_steps if not is_bytes(step)]
        check_fit(code.name, shared_bytes, max(encoded, default=0), self._memory_bytes)
        chosen = memory_for(runtime.memory_bytes, shared_bytes, value_bytes, value_bytes - sum(encoded))
        memory = self._memory_bytes or max(chosen, demand.memory_bytes)
        template = _with_shared(self._template_with(runtime, memory, stop), shared)
        limits = Limits.read(self._channel, stop)
        output_bytes = limits.largest_output(WHOLE_BYTES if demand.small_pages else memory)
        last = record(b"F", CODE_FILE, job_settings(code, packages, seeds, self._page_bytes(output_bytes)))
        last += record(b"J", "", json.dumps({"mode": "script", "main": MAIN} | ({"chunk_env": True} if given else {})).encode())
        size = _content.piece_bytes(shared_bytes, limits.blocks)
        blobs = [piece for group in (*_data_groups(code, given), [last]) for piece in _content.pieces(group, size)]
        if (count := len(template["shared"]) + len(blobs)) > MAX_SHARED:
            raise TransferError(f"{code.name} and its packages need {count} blobs, and the limit is {MAX_SHARED}: send less data")
        return with_default_output(_with_shared(template, _content.store(self._channel, blobs, stop)), output_bytes)

    def refresh(self) -> None:
        """Forget what was uploaded and admitted, because the orchestrator may no longer have it."""
        self._stored.clear()
        self._resolved.clear()

    def more_memory(self, name: str, template: Message, stop: Stop) -> int:
        """Return the memory with which to repeat a call that ran out of it under a template, or 0 if it cannot get more."""
        if self._memory_bytes or not (sizes := larger_sizes(memory_of(template))):
            return 0
        status = self._channel.call("SystemService/GetStatus", {}, stop=stop, patient=True)
        offered = max((int(tier.get("maxMemoryBytes", 0)) for tier in status.get("workers", ())), default=0)
        if status.get("blocks"):  # Earlier releases do not say whether a second worker could confirm the result.
            offered = int(status.get("voteMemoryBytes", 0))
        for size in sizes:
            if size <= offered:
                with contextlib.suppress(APIError):  # The deployment or the token may not allow it.
                    self._resolve(name, size, stop)
                    return size
        return 0

    def _page_bytes(self, output_bytes: int) -> int:
        # A job that exceeds the user's own limit fails, because its page leaves no space for the trailer.
        return self._options.max_output_bytes or max(output_bytes - PAGE_MARGIN, PAGE_MARGIN)

    def _template_with(self, runtime: _Resolved, memory: int, stop: Stop) -> Message:
        def template(resumable: bool) -> Message:
            return self._resolve(runtime.name, 0 if memory == runtime.memory_bytes else memory, stop, resumable).template

        try:
            return with_segments(self._channel, self._options, template, stop)
        except InvalidArgumentError as error:
            remedy = "change Executor(memory_bytes=)" if self._memory_bytes else "give each call only its own data, or have the operator allow more"
            error.args = (f"the deployment refuses jobs with {memory >> 20} MiB of memory ({error}): {remedy}",)
            raise

    def _store(self, runtime: _Resolved, groups: Sequence[Files], stop: Stop) -> list[BlobRef]:
        """Return the shared blobs with the files and their bytecode. Each group has its own, which later runs reuse."""
        files = {(runtime.name, *group.items()): group for group in groups if group}
        with self._locks.get().setdefault(runtime.name, threading.Lock()):
            refs = {key: self._stored.get(key, []) for key in files}
            sources = {key: _source_chunks(files[key]) for key in files if not refs[key]}
            if sources:
                blobs = {key: [*chunks, *_data_pieces(files[key])] for key, chunks in sources.items()}
                _content.store(self._channel, [_COMPILE_JOB, *itertools.chain(*blobs.values())], stop)
                bytecode = iter(self._compile(runtime, [*itertools.chain(*sources.values())], stop))
                for key, chunks in sources.items():
                    refs[key] = [*map(BlobRef.of, blobs[key]), *itertools.islice(bytecode, len(chunks))]
                if len(self._stored) >= MAX_COMPILED:
                    self._stored.clear()
                self._stored.update(refs)
        return [*itertools.chain(*refs.values())]

    def _compile(self, runtime: _Resolved, chunks: list[bytes], stop: Stop) -> list[BlobRef]:
        """Have the job's own interpreter compile the files. The client passes the bytecode on without reading it.

        Every call runs this bytecode, and so does the referee when it checks a call. A sample of the calls thus proves
        nothing unless the referee has confirmed all of it. If it has not, there is none, and jobs read the sources.
        """
        if not chunks:
            return []
        channel = self._channel.operation()
        pipeline = self._submit_compilation(channel, runtime, chunks)
        try:
            refs, final = Pipeline(channel, pipeline, owned=True)._output_refs(stop)
        finally:
            if stop.is_set():
                abandon(self._channel, pipeline, "the calls were cancelled")
        if final.report is None:  # The deployment takes no samples, so the calls rest on votes as the bytecode does.
            self.totals.void()
        elif final.report.checked < len(chunks):
            log.warning("the referee cannot check bytecode, so each job compiles its imports: give it a CPU budget")
            return []
        return refs

    def _submit_compilation(self, channel: Channel, runtime: _Resolved, chunks: list[bytes]) -> str:
        """Request a check of every chunk, which includes those whose verdicts are reused."""
        options = replace(self._options, name="compile Python files", fuel=0, time_limit=0, max_output_bytes=0)
        template = _with_shared(runtime.template, [BlobRef.of(_COMPILE_JOB)])

        def submit(bound: int) -> str:
            spec = pipeline_spec(replace(options, max_wrong_per_million=bound), template)
            return str(_submit.submit(channel, spec, list(map(Chunk, chunks)), Stop(), patient=True, quiet=True)["id"])

        try:
            return submit(CHECK_ALL)
        except (InvalidArgumentError, FailedPreconditionError):
            if options.max_wrong_per_million:
                raise
        return submit(0)  # A deployment without a referee refuses every bound. Any other refusal recurs.

    def _resolve(self, name: str, memory_bytes: int, stop: Stop, resumable: bool = False) -> _Resolved:
        if known := self._resolved.get((name, memory_bytes, resumable)):
            return known
        request: Message = {"name": name, "tenant": self._options.tenant}
        if memory_bytes:
            request["program"] = {"memoryBytes": memory_bytes}
        if resumable:
            request.setdefault("program", {})["resumable"] = True
        kind = Kind.ADMISSION if "program" in request else Kind.READ
        with Wait("the orchestrator to prepare the Python runtime"):
            while True:
                try:
                    response = self._channel.call("RuntimeService/ResolveRuntime", request, kind, stop)
                    break
                except APIError as error:
                    if error.reason != "RUNTIME_PREPARING":
                        raise
                stop.sleep(PREPARING_POLL)
        if (protocol := response["runtime"].get("protocol", 0)) != PROTOCOL:
            message = f"the Python runtime has protocol {protocol!r}, and this client needs {PROTOCOL}: install the client of the orchestrator's release"
            raise FailedPreconditionError(message, "failed_precondition", "RUNTIME_PROTOCOL")
        resolved = _Resolved(
            name=name,
            provides=frozenset(response["runtime"].get("provides", ())),
            memory_bytes=int(response["runtime"]["memoryBytes"]),
            template=response["template"],
        )
        self._resolved[name, memory_bytes, resumable] = resolved
        return resolved


def _with_shared(template: Message, refs: Sequence[BlobRef]) -> Message:
    return {**template, "shared": [*template.get("shared", ()), *(ref.message() for ref in refs if ref.size)]}
