"""The client for WebAssembly programs."""

import hashlib
import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .._api import _settings
from .._api._channel import Channel, Kind
from .._api._stop import Stop
from .._api._wire import BlobRef, Message, from_base64, to_base64
from .._errors import APIError, ConflictError, InvalidArgumentError
from .._text import escape
from . import _content, _submit, _sweep
from ._inputs import Chunk, Input, LargeChunk, Parts, chunks_of, variables
from ._limits import MAX_SHARED_BYTES, Limits, has_blocks, with_default_output
from ._options import Options, pipeline_spec
from ._pipeline import Pipeline
from ._progress import Progress
from ._segments import obstacle, with_segments

MIN_MODULE_LOOKUP = 256 << 10  # Sending a smaller module takes less time than a further round trip.
MAX_EMBEDDED_BYTES = 1 << 20  # A larger data file is shared data, which workers download once.
LIMITS_SECONDS = 60.0  # For so long, submissions use the deployment's limits without asking for them again.


@dataclass(frozen=True)
class Program:
    """An admitted program or module. name is the hexadecimal hash by which jobs refer to it."""

    name: str
    chunk_env: bool = False
    _shared: tuple[BlobRef, ...] = field(default=(), repr=False)
    _output_files: bool = field(default=False, repr=False, compare=False)
    _keep_stderr: bool = field(default=False, repr=False, compare=False)
    _data_names: tuple[str, ...] = field(default=(), repr=False, compare=False)
    # The resumable form is admitted from these when a submission needs it.
    _code: bytes = field(default=b"", repr=False, compare=False)
    _settings: Message = field(default_factory=dict, repr=False, compare=False)
    _memory_bytes: int = field(default=0, repr=False, compare=False)  # 0 if it is unknown


class Client:
    """Runs WebAssembly programs on an orchestrator's workers. It connects on its first call, and is safe for concurrent use.

    address is a URL, or the URLs of a cluster's members. Settings that are not given come from SHARDY_ADDRESS, SHARDY_TOKEN,
    SHARDY_CONTEXT and the CLI's saved contexts. ca is a PEM file that replaces the system's certificates.
    """

    def __init__(
        self, address: str | Sequence[str] | None = None, *, token: str | None = None, context: str | None = None, ca: str | os.PathLike[str] | None = None
    ) -> None:
        self._channel = Channel(_settings.resolve(address, token, context, os.environ), ca)
        self._limits: tuple[Limits, float] | None = None  # with the time of their reading; a race costs one further request

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the idle connections. Pipelines keep running."""
        self._channel.close()

    @property
    def address(self) -> str:
        """The address that the next call tries first."""
        return self._channel.address

    def admit(
        self,
        module: bytes | str | os.PathLike[str],
        *,
        args: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
        data: Mapping[str, bytes | os.PathLike[str]] | None = None,
        memory_bytes: int = 0,
        ok_statuses: Sequence[int] = (),
        chunk_env: bool = False,
        output_files: bool = False,
        keep_stderr: bool = False,
    ) -> Program:
        """Admit a program or a module, given as bytes or as a path. The other arguments are a program's settings."""
        if isinstance(args, str):
            raise TypeError(f"args is the string {args!r}: pass a list of arguments")
        code = module if isinstance(module, bytes) else Path(module).read_bytes()
        files, shared = self._store_data(data or {})
        settings = {
            "args": list(args),
            "env": variables(env or {}),
            "data": files,
            "memoryBytes": memory_bytes,
            "okStatuses": list(ok_statuses),
            "chunkEnv": chunk_env,
            "outputFiles": output_files,
        }
        if keep_stderr:  # Earlier orchestrators refuse the field.
            settings["keepStderr"] = True
        admitted = self._admit(code, {"program": settings} if any(settings.values()) else {})
        names = tuple(name.partition("/")[0] for name in data or ())
        return Program(
            name=from_base64(admitted["module"]["name"]).hex(),
            chunk_env=chunk_env,
            _shared=tuple(shared),
            _output_files=output_files,
            _keep_stderr=keep_stderr,
            _data_names=names,
            _code=code,
            _settings=settings,
            _memory_bytes=int(admitted["module"].get("memoryBytes", 0)),
        )

    def submit(self, program: Program, input: Input, options: Options | None = None, *, max_failures: int = 0, request_id: str = "") -> Pipeline:
        """Start a pipeline with one job for each chunk. A background thread reads and uploads the input after its first part.

        A submission with the request_id of an earlier one continues that pipeline, and needs the same chunks.
        """
        parts = Parts(chunks_of(input, program.chunk_env, lambda size: self._input_refusal(program, size)))
        if not parts.more:
            raise ValueError("the input has no chunks: pass at least one")
        first = parts.take_part()
        options = options or Options()
        template = with_segments(self._channel, options, lambda resumable: self._template(program, resumable), Stop())
        fields = {"requestId": request_id, "moreChunks": parts.more, "maxFailures": max_failures if parts.more else min(max_failures, len(first))}
        channel = self._channel.operation()
        response = self._start(channel, program, first, lambda limit: pipeline_spec(options, with_default_output(template, limit)) | fields)
        pipeline = Pipeline(channel, escape(response["id"]), owned=not request_id, wait_for_check=options.wait_for_check)
        if fields["moreChunks"]:
            _submit.skip_known(parts, response.get("parts", [])[1:])
            pipeline._start_upload(parts)
            if len(response.get("parts", [])) > 1:
                pipeline.finish_upload()  # Only the last call shows whether the earlier input had the same length.
        return pipeline

    def run(self, program: Program, input: Input, options: Options | None = None, *, progress: Callable[[Progress], object] | None = None) -> bytes:
        """Compute all chunks, and return their outputs joined in order. Any exception cancels the pipeline."""
        with self.submit(program, input, options) as pipeline:
            if progress:
                pipeline._wait_for_results(progress)
            return pipeline.read()

    def sweep(
        self,
        program: Program | bytes | str | os.PathLike[str],
        params: _sweep.Params,
        args: Sequence[str] = (),
        *,
        env: Mapping[str, str] | None = None,
        stdin: str | bytes = b"",
        templates: Mapping[str, str] | None = None,
        options: Options | None = None,
        max_failures: int = 0,
        progress: Callable[[Progress], object] | None = None,
    ) -> list[dict[str, Any]]:
        """Run a program for each combination of a dict's values, or for each dict of a list. Return the rows in order.

        {name} stands for a value in args, env, templates and a stdin of type str. The file of a pathlib.Path is sent with its task.
        Each row has the parameters, "status" and "output", and "stderr" and "files" if the program was admitted to return them.
        """
        if isinstance(args, str) or not all(isinstance(arg, str) for arg in args):
            raise TypeError(f"args is {args!r}: pass a list of strings")
        if isinstance(program, str | os.PathLike) and Path(program).suffix == ".py":
            raise ValueError(f"{program} is a script: sweep it with `shardy run`, or map its function with shardy.Executor")
        rows = _sweep.rows_of(params)
        if not isinstance(program, Program):
            program = self.admit(program, chunk_env=True)
        command = _sweep.Command(args, env or {}, stdin, templates or {}, program._data_names)
        with self.submit(program, map(command.chunk, rows), options, max_failures=max_failures) as pipeline:
            pipeline._wait_for_results(progress)
            for row, result in zip(rows, pipeline.results(ordered=True), strict=True):
                row.update(_sweep.columns(result, output_files=program._output_files, keep_stderr=program._keep_stderr))
        return rows

    def pipeline(self, id: str) -> Pipeline:
        """Attach to an existing pipeline. An interruption does not cancel it."""
        pipeline = Pipeline(self._channel.operation(), id, owned=False)
        pipeline.status()
        return pipeline

    def _start(self, channel: Channel, program: Program, first: list[Chunk | LargeChunk], spec_for: Callable[[int], Message]) -> Message:
        """Submit a pipeline's first part. spec_for returns its PipelineSpec for a default output limit, or for none with 0."""
        spec = spec_for(self._read_limits(LIMITS_SECONDS).largest_output(program._memory_bytes))
        try:
            return _submit.submit(channel, spec, first, Stop())
        except InvalidArgumentError:  # The policy may have changed since the limits were read.
            other = spec_for(self._read_limits(0).largest_output(program._memory_bytes))
            if other == spec:
                raise
        except ConflictError:  # An earlier release of the client or the orchestrator may have begun this request.
            other = spec_for(0)
            if other == spec:
                raise
        return _submit.submit(channel, other, first, Stop())

    def _read_limits(self, max_age: float) -> Limits:
        known = self._limits
        if known is None or time.monotonic() - known[1] >= max_age:
            known = Limits.read(self._channel, Stop()), time.monotonic()
            self._limits = known
        return known[0]

    def _input_refusal(self, program: Program, size: int) -> str:
        return self._read_limits(0).input_refusal(size, program._memory_bytes, sum(ref.size for ref in program._shared))

    def _template(self, program: Program, resumable: bool) -> Message:
        template = {"module": to_base64(bytes.fromhex(program.name)), "shared": [ref.message() for ref in program._shared]}
        if not resumable:
            return template
        if not program._code:
            raise obstacle("the program was not returned by Client.admit")
        admitted = self._admit(program._code, {"program": {**program._settings, "resumable": True}})
        return {**template, "module": admitted["module"]["name"]}

    def _store_data(self, data: Mapping[str, bytes | os.PathLike[str]]) -> tuple[list[Message], list[BlobRef]]:
        files: list[Message] = []
        large: list[bytes] = []
        for name, source in data.items():
            if isinstance(source, str):
                raise TypeError(f"data[{name!r}] is a str, which is ambiguous: pass bytes or a pathlib.Path")
            content = source if isinstance(source, bytes) else Path(source).read_bytes()
            if len(content) <= MAX_EMBEDDED_BYTES:
                files.append({"name": name, "content": to_base64(content)})
            else:
                files.append({"name": name, "sharedBytes": len(content)})
                large.append(content)
        if (total := sum(map(len, large))) > MAX_SHARED_BYTES:
            raise ValueError(f"data has {total >> 20} MiB, and the limit is {MAX_SHARED_BYTES >> 20}: pass a larger file as the input")
        size = _content.piece_bytes(total, bool(large) and has_blocks(self._channel, Stop()))
        return files, _content.store(self._channel, [piece for content in large for piece in _content.pieces([content], size)], Stop())

    def _admit(self, code: bytes, request: Message) -> Message:
        if len(self._channel._endpoints) > 1:
            self._channel.call("SystemService/GetStatus", {})  # Unlike an admission, this soon leaves a member that does not respond.
        if len(code) >= MIN_MODULE_LOOKUP:
            try:
                return self._channel.call("ModuleService/AdmitModule", {**request, "sha256": to_base64(hashlib.sha256(code).digest())}, Kind.ADMISSION)
            except APIError as error:
                if error.reason != "MODULE_UNKNOWN":
                    raise
        return self._channel.call("ModuleService/AdmitModule", {**request, "module": to_base64(code)}, Kind.ADMISSION)
