"""The script mode, which runs a file as `python FILE` would."""

import os
import sys
from importlib.machinery import SourceFileLoader
from types import ModuleType, TracebackType

import _shardy

from . import files, protocol, shutdown

MEMORY_HINT = "The job is out of memory: raise --memory, or use smaller chunks."

# The interpreter finds built-in and frozen modules before those on sys.path.
_UNSHADOWED_ORIGINS = ("built-in", "frozen")


def run(job: protocol.ScriptJob, chunk_offset: int) -> int:
    """Run the script, and return the job's exit status."""
    header = protocol.Header({}, [], {})
    if job.chunk_env:
        header, chunk_offset = protocol.read_header(chunk_offset)
    code = files.listing() if header.is_of_sweep() and os.path.isdir(files.OUT) else None
    _prepare_process(job, header, chunk_offset)
    preloaded = set(sys.modules) - {"__main__"}
    try:
        _execute(f"{protocol.SITE}/{job.main}")
        status = 0
    except SystemExit as request:
        status = _exit_status(request, job.ok_statuses)
    except BaseException as error:
        _shardy.release_memory()
        status = _report(error, job.ok_statuses)
    _shardy.release_memory()
    flushed = shutdown.finalise(preloaded)
    if code is not None and status == 0:
        try:
            files.collect(code, header.files)
        except OSError as error:
            _print_error(f"A file of the working directory cannot be moved to {files.OUT}; rename it: {error}")
            return 1
    return status if flushed else status or 120  # CPython uses 120 too.


def _prepare_process(job: protocol.ScriptJob, header: protocol.Header, chunk_offset: int) -> None:
    if job.main != protocol.BATCH_MAIN:
        _shardy.unbatch()
    os.environ.update(job.env)
    os.environ.update(header.env)
    files.give(header.files)
    _shardy.replace_stdin(chunk_offset)
    os.chdir(protocol.SITE)
    sys.argv[:] = [job.main, *job.args, *header.args]
    sys.orig_argv[:] = ["python", *sys.argv]
    for directory in dict.fromkeys((protocol.SITE, os.path.dirname(f"{protocol.SITE}/{job.main}"))):
        sys.path.insert(0, directory)
        _forget_shadowed_modules(directory)


def _forget_shadowed_modules(directory: str) -> None:
    """Let the job's own statistics.py, for example, take precedence over the module in the snapshot."""
    for entry in os.listdir(directory):
        name = entry.removesuffix(".py")
        spec = getattr(sys.modules.get(name), "__spec__", None)
        if spec is None or spec.origin in _UNSHADOWED_ORIGINS or name == "encodings":
            continue
        if name != entry or os.path.isfile(f"{directory}/{name}/__init__.py"):
            for loaded in [loaded for loaded in sys.modules if loaded.partition(".")[0] == name]:
                del sys.modules[loaded]


def _execute(path: str) -> None:
    loader = SourceFileLoader("__main__", path)
    main = sys.modules["__main__"] = ModuleType("__main__")
    vars(main).update(__file__=path, __cached__=None, __loader__=loader, __builtins__=sys.modules["builtins"], __annotations__={})
    code = loader.get_code("__main__")
    assert code is not None
    exec(code, vars(main))


def _exit_status(request: SystemExit, ok_statuses: list[int]) -> int:
    if request.code is None:
        return 0
    if isinstance(request.code, int):
        status = request.code & 0xFF
    else:
        _print_error(request.code)
        status = 1
    return 0 if status in ok_statuses else status


def _report(error: BaseException, ok_statuses: list[int]) -> int:
    """Print an uncaught exception. Its status is 1 even if that is an ok status, because the output is incomplete."""
    error.__traceback__ = _without_runner_frames(error.__traceback__)
    try:
        sys.excepthook(type(error), error, error.__traceback__)
    except SystemExit as request:
        return _exit_status(request, ok_statuses)
    except BaseException as failure:
        failure.__traceback__ = _without_runner_frames(failure.__traceback__)
        sys.__excepthook__(type(failure), failure, failure.__traceback__)  # This prints error too, as the context.
    if hint := _hint(error):
        _print_error(hint)
    return 1


def _without_runner_frames(traceback: TracebackType | None) -> TracebackType | None:
    while traceback and (traceback.tb_frame.f_globals is globals() or traceback.tb_frame.f_code.co_filename.startswith("<frozen importlib")):
        traceback = traceback.tb_next
    return traceback


def _hint(error: BaseException) -> str | None:
    if isinstance(error, MemoryError):
        return MEMORY_HINT
    if not isinstance(error, ModuleNotFoundError):
        return None
    name = str(error.name or "NAME").partition(".")[0]
    if name in sys.stdlib_module_names:
        return f"{error.name} is not part of the standard library in a job, and --package cannot add it."
    return f"If {name} is a pure-Python package, send it with the job: --package {name}"


def _print_error(message: object) -> None:
    try:
        print(message, file=sys.stderr or sys.__stderr__)
    except Exception:  # The script may have closed or replaced the stream, and there is no other place to report that.
        pass
