"""Finds the Python runtime, and makes the job template for a function's code."""

import json
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from importlib import resources

from . import _content, _submit
from ._calls import Code
from ._channel import Channel, Kind
from ._codec import encode
from ._errors import APIError, FailedPreconditionError, InvalidArgumentError, TransferError
from ._inputs import MAX_CHUNK_BYTES, Chunk
from ._job import CODE_FILE
from ._options import Options, pipeline_spec
from ._packages import Files, top_module
from ._pipeline import Pipeline, abandon
from ._process import PerProcess
from ._report import Totals
from ._seeds import Seeds
from ._stop import Stop
from ._waiting import Wait
from ._wire import BlobRef, Message

PROTOCOL = 1
PREPARING_POLL = 0.2
COMPILE_CHUNK_BYTES = 1 << 20
MAX_COMPILE_CHUNKS = 16  # Each adds two shared blobs.
MAX_SHARED = 64
MAX_COMPILED = 64  # sets of files whose references are remembered
FREE_FILE_BYTES = 16 << 20  # Files up to this size fit into the runtime's memory.
LARGE_MEMORY = 512 << 20  # the most that a deployment allows by default
PAGE_BYTES = 16 << 20
PAGE_MARGIN = 4 << 10  # for the trailer, and for bytes that the function writes to the descriptor
VALUE_MODULES = """_arrays.py _codec.py _compounds.py _job_results.py _job_snapshot.py _job_state.py _layout.py
_library_state.py _rebuild.py""".split()
JOB_MODULES = ("_job.py", "_job_random.py", "_job_text.py", "_job_watch.py", "_pages.py")
MAIN = "shardy_job.py"


def record(kind: bytes, name: str, data: bytes) -> bytes:
    encoded = name.encode()
    return b"".join((kind, len(encoded).to_bytes(4, "little"), encoded, len(data).to_bytes(4, "little"), data))


def _support_files() -> Files:
    package = resources.files("shardy")
    files = {f"shardy/{name}": package.joinpath(name).read_bytes() for name in (*VALUE_MODULES, *JOB_MODULES)}
    return {**files, "shardy/__init__.py": package.joinpath("_job_init.py").read_bytes(), MAIN: b"from shardy._job import main\nmain()\n"}


def _source_chunks(files: Files) -> list[bytes]:
    """Return the records of the Python files, in groups that are compiled by one job each."""
    records = [record(b"F", name, data) for name, data in sorted(files.items()) if name.endswith(".py")]
    limit = max(COMPILE_CHUNK_BYTES, sum(map(len, records)) // MAX_COMPILE_CHUNKS)
    chunks: list[bytearray] = []
    for one in records:
        if not chunks or len(chunks[-1]) >= limit:
            chunks.append(bytearray())
        chunks[-1] += one
    if any(len(chunk) > MAX_CHUNK_BYTES for chunk in chunks):
        raise TransferError(f"the Python files are too large to compile ({sum(map(len, records)) >> 20} MiB): pass fewer or smaller packages")
    return list(map(bytes, chunks))


class Runtime:
    """The interpreter of a deployment. It is safe for concurrent use."""

    def __init__(self, channel: Channel, options: Options, memory_bytes: int) -> None:
        self._channel = channel
        self._options = options
        self._memory_bytes = memory_bytes
        runtime, self._template = self._resolve(0, Stop())
        self.provides = frozenset(runtime.get("provides", ()))
        self.fuel_limit = int(options.fuel or self._template["fuelLimit"])
        self._base_memory = int(runtime["memoryBytes"])
        self.totals = Totals()  # of all pipelines that run this interpreter
        self._support = _support_files()
        # The lock is held during a compilation, so that concurrent waves do not repeat it.
        self._lock = PerProcess(threading.Lock)
        self._stored: dict[tuple[tuple[str, bytes], ...], list[BlobRef]] = {}  # guarded by _lock

    def template(self, code: Code, packages: Files, seeds: Seeds, large: bool, stop: Stop) -> Message:
        """Upload and compile all that the code needs, and return the JobSpec for its batches. large selects LARGE_MEMORY."""
        settings = {
            "sources": [(source.text, source.nesting) for source in code.sources],
            "large_steps": len(code.large_steps),
            "traits": code.traits,
            "seeds": seeds.for_job(code.traits),
            "packages": set(map(top_module, packages)),
            "modules": [name[:-3].removesuffix("/__init__").replace("/", ".") for name, _ in code.files],
            "log_level": code.log_level,
            "recursion_limit": sys.getrecursionlimit(),
            "page_bytes": self._page_bytes(stop),
        }
        # The values have blobs of their own, so that other settings or an edited function do not upload them again.
        values = b"".join(record(b"F", f"{CODE_FILE}{index}", step) for index, step in enumerate(code.large_steps))
        last = record(b"F", CODE_FILE, encode(settings)) + record(b"J", "", json.dumps({"mode": "script", "main": MAIN}).encode())
        shared = [ref for files in (self._support, packages, dict(code.files)) for ref in self._store(files, stop)]
        shared += _content.store(self._channel, _content.pieces(values) + _content.pieces(last), stop)
        memory = self._memory_for(sum(ref.size for ref in shared), len(values), large)
        template = _with_shared(self._template_with(memory, stop), shared)
        if len(template["shared"]) > MAX_SHARED:
            raise TransferError(f"{code.name} and its packages need {len(template['shared'])} blobs, and the limit is {MAX_SHARED}: send less data")
        return template

    def refresh(self, stop: Stop) -> None:
        """Forget what was uploaded and admitted, because the orchestrator may no longer have it."""
        with self._lock.get():
            self._stored.clear()
            runtime, self._template = self._resolve(0, stop)
            self._base_memory = int(runtime["memoryBytes"])

    def can_grow(self, template: Message, stop: Stop) -> bool:
        """Report whether a call that ran out of memory under a template can be repeated with LARGE_MEMORY."""
        if self._memory_bytes or int(template["minMemoryBytes"]) >= LARGE_MEMORY:
            return False
        tiers = self._channel.call("SystemService/GetStatus", {}, stop=stop, patient=True).get("workers", ())
        if all(int(tier.get("maxMemoryBytes", 0)) < LARGE_MEMORY for tier in tiers):
            return False
        try:
            self._resolve(LARGE_MEMORY, stop)
        except APIError:  # The deployment or the token does not allow it, so the call keeps its own error.
            return False
        return True

    def _page_bytes(self, stop: Stop) -> int:
        if self._options.max_output_bytes:  # A job that exceeds the user's own limit fails.
            return self._options.max_output_bytes
        policy = self._channel.call("SystemService/GetPolicy", {}, stop=stop, patient=True)["policy"]
        return max(min(int(policy.get("maxOutputBytes", PAGE_BYTES)), PAGE_BYTES) - PAGE_MARGIN, PAGE_MARGIN)

    def _memory_for(self, file_bytes: int, value_bytes: int, large: bool) -> int:
        """Return a power of two, because each size of memory is a module that every worker compiles."""
        if self._memory_bytes:
            return self._memory_bytes
        if file_bytes <= FREE_FILE_BYTES and not large:
            return self._base_memory
        needed = 2 * file_bytes + 2 * value_bytes
        ample = LARGE_MEMORY if large else min(self._base_memory + needed, LARGE_MEMORY)
        return 1 << (max(self._base_memory, ample, needed) - 1).bit_length()

    def _template_with(self, memory: int, stop: Stop) -> Message:
        try:
            return self._template if memory == self._base_memory else self._resolve(memory, stop)[1]
        except InvalidArgumentError as error:
            remedy = "lower Executor(memory_bytes=)" if self._memory_bytes else "give each call only its part of the data"
            error.args = (f"the deployment refuses jobs with {memory >> 20} MiB of memory ({error}): {remedy}",)
            raise

    def _store(self, files: Files, stop: Stop) -> list[BlobRef]:
        """Return the shared blobs with the files and their bytecode."""
        key = tuple(files.items())
        with self._lock.get():
            if key not in self._stored:
                chunks = _source_chunks(files)
                others = b"".join(record(b"F", name, data) for name, data in sorted(files.items()) if not name.endswith(".py"))
                refs = _content.store(self._channel, chunks + _content.pieces(others), stop) + self._compile(chunks, stop)
                if len(self._stored) >= MAX_COMPILED:
                    self._stored.clear()
                self._stored[key] = refs
            return self._stored[key]

    def _compile(self, chunks: list[bytes], stop: Stop) -> list[BlobRef]:
        """Have the job's own interpreter compile the files. The client passes the bytecode on without reading it."""
        if not chunks:
            return []
        job = _content.store(self._channel, [record(b"J", "", b'{"mode": "compile"}')], stop)
        options = replace(self._options, name="compile Python files", fuel=0, max_output_bytes=0)
        spec = pipeline_spec(options, _with_shared(self._template, job))
        channel = self._channel.operation()
        pipeline = _submit.submit(channel, spec, [Chunk(chunk) for chunk in chunks], Stop(), patient=True)["id"]
        try:
            refs, final = Pipeline(channel, pipeline, owned=True)._output_refs(stop)
            self.totals.submitted(len(chunks))  # Wrong bytecode would affect every call.
            self.totals.ended(len(chunks), final.report)
            return refs
        finally:
            if stop.is_set():
                abandon(self._channel, pipeline, "the calls were cancelled")

    def _resolve(self, memory_bytes: int, stop: Stop) -> tuple[Message, Message]:
        request: Message = {"name": "python", "tenant": self._options.tenant}
        if memory_bytes:
            request["program"] = {"memoryBytes": memory_bytes}
        kind = Kind.ADMISSION if memory_bytes else Kind.READ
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
        return response["runtime"], response["template"]


def _with_shared(template: Message, refs: Sequence[BlobRef]) -> Message:
    return {**template, "shared": [*template.get("shared", ()), *(ref.message() for ref in refs if ref.size)]}
