"""Runs in the job, and notes where a call depends on the machine. _execution._notices turns the notes into warnings.

A note has a kind and a detail, such as the name of a variable. An empty detail stands for any.
"""

import builtins
import contextlib
import os
import re
import sys
import time
import types
from collections.abc import Callable, Collection, Iterable
from typing import Any

from .._values._layout import has_fixed_hash
from ._missing import FAILURES, LOOKUP_ERRORS, check_rejection, missing_capability, missing_names, statements, unset
from ._numpy import DECOMPOSITIONS, SORT_EVENTS, has_arbitrary_vectors, is_arbitrary_order
from ._site import SITE
from ._withheld import module_of, nearest_frame, uses

MAX_DETAILS = 4096  # of each kind
MAX_DETAIL = 1024  # characters
MONITOR = 3  # a tool ID of sys.monitoring that Python has not assigned
TICK_NS = 1000  # A job's clock advances by this much with each reading.
ZIP_EPOCH = 315_532_800  # ZIP archives have no dates before 1980, so zipfile would refuse the job's clock.
ZIP_ENTRY = b"PK\1\2"  # It begins each entry in the directory of an archive.
CLOCK_HINT = b"The function has read the job's clock, which does not follow real time.\n"

_SUPPORT = SITE + "shardy/"

# These libraries consult the machine for their own purposes.
_QUIET = frozenset(
    """_colorize _strptime argparse asyncio calendar concurrent gettext importlib inspect linecache locale logging
    mimetypes queue sysconfig tempfile threading tqdm traceback warnings zipimport zoneinfo""".split()
)
_OBSERVERS = __name__, "shardy._job._files", "shardy._job._os"
_QUIET_CLOCK = _QUIET | {"gzip", "tarfile", "zipfile"}
_QUIET_FAILURE = ("platform", "tqdm", "uuid")  # They do without the threads and the programs that they try to start.
# Libraries for processes and for the network are reported when they are used.
_QUIET_IMPORT = _QUIET - {"importlib"} | {"joblib", "requests", "shardy", "urllib3", *_QUIET_FAILURE}
_CSV_PARSER = "pandas.io.parsers.c_parser_wrapper"  # It measures its own phases.
_WORKBOOK_PROPERTIES = "/openpyxl/packaging/core.py"  # It reads the date for defaults, which a loaded workbook replaces.
_CLOCKS = "time monotonic perf_counter process_time thread_time clock_gettime".split()
# These functions read the clock unless they have an argument at that position.
_CONVERSIONS = {"asctime": 0, "ctime": 0, "gmtime": 0, "localtime": 0, "strftime": 1}
_FLOAT_ACTIONS = ("raise", "call", "log", "print")
_CREATIONS = {"os.mkdir": 0, "os.rename": 1, "sqlite3.connect": 0}  # the position of the path in an audit event
_FILE_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "os.remove", "os.rmdir", *_CREATIONS})
_MACHINE = {
    "os": "cpu_count getpid process_cpu_count uname",
    "sys": "argv executable getsizeof maxsize platform version",
}
_MACHINE_REPORTERS = ("multiprocessing", "platform", "socket")  # They pass such attributes on to their callers.

_read_clock = time.monotonic_ns
_stat = os.stat
_getcwd = os.getcwd
# The runtime counts the readings of the date, including those by C code. With an older one, only ticks reveal them.
_date_readings = getattr(sys.modules.get("_shardy"), "date_readings", int)


class _Wrapper:
    """Replaces a built-in function. Like that, and unlike a closure, it does not become a method in a class."""

    def __init__(self, module: object, name: str, handler: Callable[..., Any]) -> None:
        self.__name__ = name
        self.__wrapped__ = getattr(module, name)
        self._handler = handler
        setattr(module, name, self)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._handler(self.__wrapped__, *args, **kwargs)


class Watch:
    """Observes the process from its creation on. packages names the top-level modules that the user has not written."""

    def __init__(self, packages: Collection[str], watch_hash: bool) -> None:
        self._packages = packages
        self._notes: dict[str, dict[str, int]] = {}
        self._written: dict[str, bool] = {}  # for each path since the last sweep, whether it was new
        self._zip_notes: dict[str, None] = {}  # the kinds that apply if an archive leaves the job
        self._explained = _read_clock()  # All readings of the clock up to this time are accounted for.
        self._explained_dates = _date_readings()
        for name in (*_CLOCKS, *(f"{name}_ns" for name in _CLOCKS), *_CONVERSIONS, "sleep"):
            if hasattr(time, name):
                _Wrapper(time, name, self._time)
        for name in ("access", "lstat", "stat"):
            _Wrapper(os, name, self._status)
        if watch_hash:
            _Wrapper(builtins, "hash", self._hash)
        if "numpy.linalg" in sys.modules:
            for name in DECOMPOSITIONS:
                _Wrapper(sys.modules["numpy.linalg"], name, self._decompose)
        for module, names in _MACHINE.items():
            self._watch_attributes(sys.modules[module], names.split())
        self._watch_environment()
        self._watch_float_errors()
        sys.meta_path.append(self)
        self._watch_events()
        if monitoring := getattr(sys, "monitoring", None):
            monitoring.use_tool_id(MONITOR, "shardy.watch")
            monitoring.register_callback(MONITOR, monitoring.events.RAISE, self._raised)
            monitoring.set_events(MONITOR, monitoring.events.RAISE)

    def note(self, kind: str, detail: str) -> None:
        details = self._notes.setdefault(kind, {})
        key = detail[:MAX_DETAIL] if len(details) < MAX_DETAILS else ""
        details[key] = details.get(key, 0) + 1

    def retract(self, kind: str, detail: str) -> None:
        """Remove a note whose only cause has had no effect."""
        if self._notes.get(kind, {}).get(detail) == 1:
            del self._notes[kind][detail]

    def check_error_numbers(self, texts: Iterable[bytes | bytearray]) -> None:
        """Note the str or repr of one of the job's OSErrors. In a log from elsewhere, the number has another text."""
        for data in texts:
            for match in re.finditer(rb"Err(?:no |or\()(\d\d?)(?:\] |, ')", data) if b"Err" in data else ():
                if data.startswith(os.strerror(int(match[1])).encode(), match.end()):
                    self.note("error number", "")
                    return

    def notes(self, results: list[bytes | bytearray]) -> dict[str, list[str]]:
        """Return the notes for some encoded values and files."""
        if self._zip_notes and any(ZIP_ENTRY in data for data in results):
            for kind in self._zip_notes:
                self.note(kind, "")
        self._check_ticks()
        return {kind: list(details) for kind, details in self._notes.items()}

    def sweep(self, remove: bool) -> None:
        """Note the files that were left behind. With remove, later calls of the batch do not find the new ones."""
        if not self._written:
            return
        for path, new in sorted(self._written.items(), reverse=True):  # A directory follows its files.
            if not _exists(path):
                continue
            self.note("file", _relative(path))
            if remove and new:
                with contextlib.suppress(OSError):
                    (os.rmdir if os.path.isdir(path) else os.remove)(path)
        self._written.clear()

    def find_spec(self, name: str, *_: object) -> None:
        """Note a module that the other finders lack. The function may catch the error and compute something else."""
        if self._origin(("importlib",), through=True) == "user":
            self.note("module", name)
        elif library := self._importing_library():
            # A private module, or one of the library's own, is the native version of code that it also has in Python.
            if not name.startswith(("_", f"{library}.")):
                self.note("optional", f"{name} {library}")

    def _importing_library(self) -> str:
        """Return the library that attempts the current import, or "" if the runtime is only loading its own modules."""
        frame = nearest_frame(__name__, "importlib", "_frozen_importlib")
        library = module_of(frame).partition(".")[0]
        is_sent = library in self._packages and frame.f_code.co_filename.startswith(SITE)
        return library if library not in _QUIET_IMPORT and (is_sent or self._origin(_QUIET_IMPORT)) else ""

    def _raised(self, code: types.CodeType, _: int, error: BaseException) -> None:
        """Python calls this for each frame that an exception reaches, before any handler there can catch it."""
        frame = sys._getframe(1)
        module = frame.f_globals.get("__name__")
        check_rejection(error)
        uses.raised(code, error)
        if module in FAILURES:
            if (found := missing_capability(frame, error)) and self._origin(_QUIET_FAILURE):
                self.note(*found)
        elif isinstance(error, LOOKUP_ERRORS) or type(error) is LookupError or error.__context__ is not None:
            # Libraries probe for many names that they can do without. A name counts once they have given up.
            if code.co_filename.startswith((SITE, "<shardy")) and module != __name__:
                if self._origin((), through=True) == "user":
                    for found in missing_names(error):
                        self.note(*found)

    def is_by_program(self) -> bool:
        """Report whether the current operation is more than a library's own look at the machine."""
        return bool(self._origin(_QUIET))

    def _origin(self, libraries: Collection[str], through: bool = False) -> str:
        """Return "user" or "package" for the code on whose behalf the current operation runs, or "" for a library.

        The libraries act on their own behalf. With through, all others do. So does a package while it is imported.
        """
        frame: types.FrameType | None = nearest_frame(*_OBSERVERS)
        origin = "user"
        while frame:
            file = frame.f_code.co_filename
            top = module_of(frame).partition(".")[0]
            if top == "shardy":
                return origin if frame.f_code.co_name == "_call" else ""  # The function may be a library's.
            if top in self._packages:
                origin = "package"
            elif top == "__main__" or file.startswith((SITE, "<shardy")):
                return origin
            if (top in libraries) != through or (frame.f_code.co_name == "<module>" and "__spec__" in frame.f_globals):
                return ""
            frame = frame.f_back
        return ""

    def _time(self, function: Any, *args: Any) -> Any:
        name = function.__name__
        caller = sys._getframe(2).f_globals.get("__name__")
        if name == "localtime" and caller == "zipfile":
            if self._origin(("shutil", "zipfile"), through=True) == "user":
                self._zip_notes["archive time" if args[0] < ZIP_EPOCH else "archive zone"] = None
            return function(max(args[0], ZIP_EPOCH))
        position = _CONVERSIONS.get(name, len(args))
        if "clock" in self._notes or (position < len(args) and args[position] is not None):
            return function(*args)
        if name != "sleep" and caller != _CSV_PARSER and self._origin(_QUIET_CLOCK):
            self.note("clock", "")
            os.write(2, CLOCK_HINT)  # A loop that waits for a time ends without fuel, and so without notes.
        self._check_ticks()
        try:
            return function(*args)
        finally:
            self._explain_ticks()

    def _explain_ticks(self, *_: object) -> None:
        self._explained = _read_clock()
        self._explained_dates = _date_readings()

    def _excuse_constructors(self, code: types.CodeType) -> None:
        """Ignore the readings of the clock by the constructors that some code defines."""
        if code.co_name == "__init__" and (monitoring := getattr(sys, "monitoring", None)):
            monitoring.register_callback(MONITOR, monitoring.events.PY_START, self._check_ticks)
            monitoring.register_callback(MONITOR, monitoring.events.PY_RETURN, self._explain_ticks)
            monitoring.set_local_events(MONITOR, code, monitoring.events.PY_START | monitoring.events.PY_RETURN)
        for constant in code.co_consts:
            if isinstance(constant, types.CodeType):
                self._excuse_constructors(constant)

    def _check_ticks(self, *_: object) -> None:
        """Note readings of the clock by C code, such as datetime.now, which cannot be replaced."""
        if _date_readings is int and _read_clock() - self._explained > TICK_NS:
            self.note("ticks", "")
        if _date_readings() > self._explained_dates:
            self.note("clock", "")

    def _hash(self, function: Any, value: object) -> Any:
        result = function(value)
        caller = sys._getframe(2).f_code.co_name
        if "hash" in self._notes or caller == "__hash__" or (type(value) is int and result == value):
            return result
        same = sys.hash_info.width == 64 and has_fixed_hash(value)  # Older runtimes have hashes of 32 bits.
        if not same and self._origin((), through=True) == "user":
            self.note("hash", "")
        return result

    def _decompose(self, function: Any, *args: Any, **kwargs: Any) -> Any:
        result = function(*args, **kwargs)
        if "vectors" not in self._notes and has_arbitrary_vectors(function.__name__, result):
            self.note("vectors", function.__name__)
        return result

    def _watch_attributes(self, module: types.ModuleType, names: list[str]) -> None:
        """Remove attributes from a module, so that reading them calls its __getattr__."""
        values = {name: vars(module).pop(name) for name in names if name in vars(module)}

        def read(name: str) -> Any:
            if name not in values:
                raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
            if self._origin(_MACHINE_REPORTERS, through=True) == "user":
                self.note("machine", f"{module.__name__}.{name}")
                setattr(module, name, values[name])  # A loop then runs at full speed.
            return values[name]

        vars(module)["__getattr__"] = read

    def _watch_environment(self) -> None:
        kind: Any = type(os.environ)
        get = kind.__getitem__
        iterate = kind.__iter__

        def get_variable(environment: object, name: str) -> Any:
            try:
                return get(environment, name)
            except KeyError:
                if self._origin(_QUIET):
                    self.note("environment", os.fsdecode(name))
                    if statements:
                        unset[name] = unset.get(name, 0) + 1
                raise

        def list_variables(environment: object) -> Any:
            if self._origin(_QUIET | {"urllib"}):  # It looks for proxies.
                self.note("environment", "")
            return iterate(environment)

        kind.__getitem__ = get_variable
        kind.__iter__ = list_variables

    def _watch_float_errors(self) -> None:
        """Wrap the function through which errstate and seterr make their settings, without the runtime's warning."""
        module: Any = sys.modules.get("numpy._core._ufunc_config")
        if not hasattr(module, "_make_extobj"):
            return
        make = getattr(module._make_extobj, "__wrapped__", module._make_extobj)

        def make_settings(**options: Any) -> Any:
            if any(action in options.values() for action in _FLOAT_ACTIONS):
                caller = module_of(sys._getframe(2))
                if caller.partition(".")[0] not in ("numpy", "pandas"):
                    self.note("float errors", "")
            return make(**options)

        module._make_extobj = make_settings

    def _watch_events(self) -> None:
        def audit(event: str, args: tuple[Any, ...]) -> None:
            if event in _FILE_EVENTS:
                self._file_event(event, args)
            elif event == "exec" and getattr(args[0], "co_filename", "").endswith(_WORKBOOK_PROPERTIES):
                self._excuse_constructors(args[0])
            elif event in SORT_EVENTS and "order" not in self._notes:
                if is_arbitrary_order(nearest_frame(__name__, "numpy._core.fromnumeric"), event, args):
                    self.note("order", event)

        sys.addaudithook(audit)

    def _status(self, function: Any, path: Any, *args: Any, **kwargs: Any) -> Any:
        self._look_for(_absolute(path))
        return function(path, *args, **kwargs)

    def _file_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "sqlite3.connect" and args[0] == "":  # This names a temporary database.
            return
        if event in ("open", "sqlite3.connect", "os.rename"):
            uses.opened(_absolute(args[0]))
        path = _absolute(args[_CREATIONS.get(event, 0)])
        if not path or path.startswith(("/dev/", _SUPPORT)):
            return
        if event in ("os.listdir", "os.scandir"):
            # The job's working directory exists, but has other entries than the client's.
            if path not in self._written and self._origin(_QUIET) == "user" and (path + "/").startswith(SITE):
                self.note("path", _relative(path))
        writes = event in _CREATIONS or (event == "open" and args[2] & (os.O_CREAT | os.O_TRUNC))
        if not writes or event == "sqlite3.connect":
            self._look_for(path)
        if writes and not (event == "os.mkdir" and _exists(path)):
            self._look_for(os.path.dirname(path))
            self._written.setdefault(path, not _exists(path))

    def _look_for(self, path: str) -> None:
        if path and path not in self._written and not _exists(path) and self._origin(_QUIET):
            self.note("path", _relative(path))


def _absolute(path: Any) -> str:
    """Return the absolute form of a function's path argument, or "" for a descriptor."""
    if path is not None and not isinstance(path, str | bytes | os.PathLike):
        return ""
    name = os.path.normpath(os.fsdecode(path or "."))  # A leading ".." stays, for the client to resolve.
    return os.path.join(_getcwd(), name).removesuffix("/.")


def _relative(path: str) -> str:
    """Undo _absolute for a path in the working directory."""
    return "." if path + "/" == SITE else path.removeprefix(SITE)


def _exists(path: str) -> bool:
    try:
        _stat(path)
    except (OSError, ValueError):
        return False
    return True
