"""Shows the user what calls have printed, and where they depended on the job's machine. Workers supply both."""

import functools
import hashlib
import heapq
import importlib.machinery
import itertools
import logging
import math
import os
import re
import sys
import threading
import time
import warnings
from collections.abc import Collection, Iterator, Mapping

from .._analysis._choice import RUNTIME_OF
from .._analysis._native import ADVICE, ON_CLIENT, refusal
from .._analysis._packages import read_packages
from .._analysis._singletons import stored_singletons
from .._errors import PlatformWarning, TransferError, VerificationWarning, user_level
from .._job._pages import split_last
from .._job._text import MAX_PRINTED, PIECE_COST, Piece
from .._job._watch import MAX_DETAIL, MAX_DETAILS
from .._pipelines._report import CAUGHT
from .._pipelines._unchecked import UNCHECKED
from .._text import escape, escape_lines
from .._values._codec import DecodeError, decode, has_types
from .._values._columns import infers_text
from ._declared import advice, client_path
from ._plugins import extensions

MAX_PENDING_BYTES = 16 << 20
MAX_OPTIONAL = 8  # modules in one warning

Notes = dict[str, list[str]]

# Libraries compute the same without these modules, or else fail, which has its own note. Some entries name the library.
_DISPENSABLE = (
    *"bottleneck cython Cython defusedxml flint gmpy gmpy2 numba numexpr ssl".split(),
    *("jinja2 dask", "psutil dask", "lxml openpyxl", "xlrd pandas", "zstandard pandas"),
)

_MISSING = {
    "module": "tried to import a module that the job lacks: {}",
    "optional": "may give another result, because {}. "
    "If the calls do not depend on that, use warnings.filterwarnings('ignore', '.* did not find')",
    "loaded": "looked in sys.modules for {}, which only the client has imported: "
    "make that test on the client, and pass its result as an argument",
    "unavailable": "used {}",
    "stored": "may use a placeholder that an import has stored for {}, and that libraries cannot recognise as None, a "
    "Boolean or a similar constant: read that variable inside the function, or pass its value as an argument",
    "attribute": f"needed {{}}, which a job lacks: {ON_CLIENT}",
    "plugin": f"needed {{}}, which only the client has: if a pure-Python plugin adds it, import that in the function, or else {ON_CLIENT}",
    "name": "looked for the global {}, which was not sent because only a string names it: pass it as an argument",
    "statement": "imported {0} without the statements that a job cannot run: import {0} on the client before the call",
    "effects": "ran without the statement in {}, which a job cannot run, and may lack its effects: "
    "move it into the script's main block, and pass what the calls need as arguments",
    "process": f"tried to start a process or to use multiprocessing, which a job cannot do: {ON_CLIENT}",
    "network": f"tried to use the network or an event loop, but a job has no sockets: {ON_CLIENT}",
    "thread": "tried to start a thread, which a job cannot do: use a plain loop in the function",
    "codec": "needed Pillow's codec {}, which a job lacks: use PNG or JPEG, and convert the image on the client",
    "digest": f"needed hashlib's algorithm {{}}, which a job lacks: {ON_CLIENT}",
    "font": "needed FreeType, which a job lacks: pass font=ImageFont.load_default_imagefont()",
}
_MESSAGES = {
    **_MISSING,
    "clock": "read the clock, which in a job starts in 1970 and does not follow real time: "
    "pass the date as an argument, and measure durations on the client",
    "environment": "read the environment ({}), which a job does not receive: pass the value as an argument",
    "path": "looked for the path {}, or to outputs=[...] if the call writes there",
    "file": "left the file {} behind, which is discarded with the job: add it or its directory to outputs=[...]",
    "setup file": "wrote {} in an import or an initializer, whose files are discarded: write it in the calls or on the client",
    "temporary file": "left the temporary file {} behind, which is discarded: pass a directory of outputs=[...] as its dir",
    "file status": "read {}, which a job does not know: read it on the client, before or after the call",
    "owner": "gave {} the owner 0 in a tar archive. If that does not matter, use warnings.filterwarnings('ignore', '.* the owner 0')",
    "permissions": "set permissions of {} that workers may not set: call os.chmod on the client",
    "directory time": "could not set or copy the time of the directory {}: call os.utime on the client, "
    "or use warnings.filterwarnings('ignore', '.* time of the directory')",
    "archive time": "gave entries of an archive the year 1970 or 1980, because a job does not know the date: set their "
    "times with os.utime or ZipInfo, or use warnings.filterwarnings('ignore', '.* entries of an archive')",
    "archive zone": "gave entries of an archive their times in UTC, whereas ZIP expects local times: set them with "
    "ZipInfo, or use warnings.filterwarnings('ignore', '.* entries of an archive')",
    "link": "tried to make a link to {}, which a job cannot: copy the file, or make the link on the client",
    "machine": "used {}, which differs on a job's 32-bit machine: compute it on the client, and pass it as an argument",
    "mapped": "failed because it wrote to a numpy.memmap or to shared memory: return the values instead",
    "hash": "used hash() of a value whose hash differs in a job, such as a string: use zlib.crc32 or hashlib",
    "text": f"printed more than {MAX_PRINTED >> 20} MiB in one call, and the rest was discarded: return the text",
    "seed": "has an initializer that seeds or uses a global random generator, but each call is seeded again: "
    "pass Executor(seed=...), or seed the generator in the function",
    "unseeded": "drew random numbers that are the same in every run of this program, and do not follow the client's random.seed or "
    "numpy.random.seed: pass seed=None to the Executor or Pool for fresh numbers, or a number as seed for repeatable ones",
    "global": "changed {}, but every call starts from the submitted values: "
    "return the change, or keep a cache with functools.cache or an initializer",
    "generator": "used the shared random generator in {}, which starts again in every call, so that calls draw "
    "the same numbers: pass each call its own generator or seed",
    "old runtime": "ran on an old runtime, whose NumPy has indexes and counts of 32 bits and raises no error for a "
    "singular matrix: have the operator replace it with one from `cmd/python-runtime/build.sh`",
    "local time": "may convert local times, but a job's time zone is UTC: give each time an explicit zone",
    "float errors": "asked np.errstate, np.seterr or a warnings filter to raise floating-point errors, "
    "which a job does not detect: check the result with np.isfinite",
    "pandas": "ran with pandas {0}, whose dtypes and defaults differ from those of this program's version: "
    "install pandas=={0} to get the same results locally",
    "ties": "sorted equal numbers with pandas, whose order then depends on the CPU: "
    "pass kind='stable' to sort_values and sort_index, and sort=False to value_counts",
    "order": "got an order from {} that depends on the CPU: use argsort with kind='stable' if the order matters",
    "vectors": "got vectors from numpy.linalg.{} whose signs or basis depend on the CPU: if that matters, "
    "use eigh in place of eig, and method='cholesky' in a generator's multivariate_normal",
    "withheld": "got a TypeError, possibly because {} was withheld as a credential: "
    "if workers may read it, use it by name in the function",
    "error number": "may use the number of an OSError, which differs in a job: return the exception itself or its strerror, "
    "compare it as in e.errno == errno.ENOENT, and raise it as OSError(errno.EIO, os.strerror(errno.EIO))",
    "C long": "may use a native format of struct or array that has 32 bits in a job: use 'q' or 'Q'",
}


def split_notes(output: bytes | memoryview, calls: int) -> tuple[memoryview, Notes, dict[int, list[Piece]]]:
    """Return a batch's encoded results, its notes, and the printed text by position."""
    results, last = split_last(output)
    report = decode(last)
    if not has_types(report, dict, dict):
        raise DecodeError("the output has no notes")
    notes, printed = report
    if not all(map(_are_details, notes.values())):
        raise DecodeError("the output has a malformed note")
    if not all(type(at) is int and 0 <= at < calls and _is_text(pieces) for at, pieces in printed.items()):
        raise DecodeError("the output has malformed text")
    return results, notes, printed


def _are_details(details: object) -> bool:
    if type(details) is not list or len(details) > MAX_DETAILS + 1:
        return False
    return all(type(detail) is str and len(detail) <= MAX_DETAIL for detail in details)


def _is_text(pieces: object) -> bool:
    if type(pieces) is not list or not all(has_types(piece, str, int, bytes) for piece in pieces):
        return False
    plausible = all(len(name) <= MAX_DETAIL and 0 <= level < 1 << 16 for name, level, _ in pieces)
    return plausible and _size(pieces) <= MAX_PRINTED + PIECE_COST


def _size(pieces: list[Piece]) -> int:
    return sum(PIECE_COST + len(data) for _, _, data in pieces)


class Notices:
    """Keeps the warnings and the text of one executor for a thread of the user. It is safe for concurrent use.

    In that thread a warning can become an exception, and text does not cut into the program's own lines.
    refusals says, by name, why a module of the client was not sent.
    """

    def __init__(self, refusals: Mapping[str, str]) -> None:
        self._refusals = refusals
        self._pid = os.getpid()
        self._lock = threading.RLock()  # It guards the fields below.
        self._warned: set[str] = set()
        self._warnings: list[Warning] = []
        self._texts: list[tuple[int, int, list[Piece]]] = []  # a heap, by ordinal and arrival
        self._arrivals = itertools.count()
        self._text_bytes = 0

    def add_notes(self, function: str, traits: Collection[str], notes: Notes) -> None:
        found = dict(notes)
        if "ticks" in notes and "now" in traits:  # Some C libraries also read the clock to seed a hash table.
            found["clock"] = [""]
        if "strict" in traits and "numpy.random" in traits:
            found["float errors"] = [""]
        found["local time"] = [""] if "local time" in traits else []
        if not (time.timezone or time.daylight):
            found["local time"] = found["archive zone"] = []
        found["C long"] = [""] if "C long" in traits else []
        if "error number" in traits:
            found["error number"] = [""]
        ignored = {*_DISPENSABLE, *notes.get("module", ())}
        if "html.parser" in traits and "other parser" not in traits:
            ignored.update(("html5lib bs4", "lxml bs4"))
        if "image formats" in traits:
            found["plugin"] = ["formats", *notes.get("plugin", ())]
        found["optional"] = [pair for pair in notes.get("optional", ()) if ignored.isdisjoint((pair, pair.partition(" ")[0]))]
        with self._lock:
            for kind, message in _MESSAGES.items():
                if kind in self._warned:
                    continue
                count = MAX_OPTIONAL if kind == "optional" else 1  # A harmless one must not hide the others.
                if detail := "; ".join(itertools.islice(self._differences(kind, found.get(kind, [])), count)):
                    self._warned.add(kind)
                    self._warnings.append(PlatformWarning(f"{function} {message.format(escape(detail))}"))
                    if kind in _MISSING and _ignores_all_warnings(str(self._warnings[-1])):
                        logging.getLogger("shardy.platform").warning("PlatformWarning: %s", self._warnings[-1])

    def import_advice(self, error: ImportError, notes: Notes) -> str:
        """Return an addition to the message of a failed import. A library's own advice is to install the module."""
        tried = [detail.partition(" ")[0] for kind in ("module", "optional") for detail in notes.get(kind, ())]
        names = [name for name in tried if name and name in str(error)]
        advice = next(self._differences("module", names), "")
        return advice and f" (The client has the module, but the job does not: {escape(advice)}.)"

    def add_unverified(self, message: str) -> None:
        """Keep the first message that is not empty as a VerificationWarning. An earlier one hides no catch or pending check."""
        kind = "caught" if message == CAUGHT else message if message.startswith(UNCHECKED) else "unverified"
        with self._lock:
            if message and kind not in self._warned:
                self._warned.add(kind)
                self._warnings.append(VerificationWarning(message))

    def add_text(self, ordinal: int, pieces: list[Piece]) -> None:
        with self._lock:
            heapq.heappush(self._texts, (ordinal, next(self._arrivals), pieces))
            self._text_bytes += _size(pieces)
            if self._text_bytes > MAX_PENDING_BYTES:
                self._print(math.inf)

    def show(self, ordinal: float = math.inf) -> None:
        """Print the text of the calls up to an ordinal, and raise the new warnings."""
        if not (self._texts or self._warnings) or os.getpid() != self._pid:
            return
        with self._lock:
            self._print(ordinal)
            while self._warnings:
                warnings.warn(self._warnings.pop(0), stacklevel=user_level())

    def _print(self, ordinal: float) -> None:
        while self._texts and self._texts[0][0] <= ordinal:
            pieces = heapq.heappop(self._texts)[2]
            self._text_bytes -= _size(pieces)
            for name, level, data in pieces:
                _emit(name, level, escape_lines(data.decode(errors="replace").replace("\r\n", "\n")))

    def _differences(self, kind: str, details: list[str]) -> Iterator[str]:
        """Yield the details that would have been different here. A variable that neither side has is no difference."""
        for detail in details:
            if not detail:
                yield "many names"
            elif kind == "environment":
                if detail.isprintable() and detail in os.environ:
                    yield detail
            elif kind == "pandas":
                if _differs_from_own_pandas(detail):
                    yield detail
            elif kind in ("attribute", "name"):
                module, _, name = detail.rpartition(".")
                if name in getattr(sys.modules.get(module or "__main__"), "__dict__", ()):
                    yield detail
            elif kind == "stored":
                yield from stored_singletons(detail)
            elif kind == "plugin":
                yield from extensions(detail)
            elif kind == "digest":
                if detail.lower() in hashlib.algorithms_available:
                    yield detail
            elif kind == "loaded":
                if detail in sys.modules:
                    yield detail
            elif kind == "optional":
                name, _, library = detail.partition(" ")
                yield from (f"{library} did not find {name} in the job: {remedy}" for remedy in self._missing_module(name))
            elif kind == "module":
                yield from self._missing_module(detail)
            elif kind != "path":
                yield repr(detail) if kind.endswith("file") else detail
            elif path := client_path(detail):
                yield f"{detail!r}, which is not declared: {advice('inputs', path)}"

    def _missing_module(self, name: str) -> Iterator[str]:
        if name in self._refusals:
            yield self._refusals[name]
        elif name in ADVICE and name not in RUNTIME_OF and _is_installed(name):
            yield refusal(name, name)
        elif name in sys.modules or _is_installed(name):
            can_be_listed = "." not in name and name not in sys.stdlib_module_names
            yield _listing_advice(name) if can_be_listed else f"{name}; {ON_CLIENT}"


@functools.lru_cache(maxsize=256)
def _listing_advice(package: str) -> str:
    """Advise listing a package only if the executor would accept it."""
    try:
        if package not in RUNTIME_OF:
            read_packages([package], {*sys.stdlib_module_names, "numpy", "PIL"})
    except TransferError as error:
        return str(error)
    except ValueError:  # A module that the program has made, such as __main__, has no spec.
        return f"{package}; {ON_CLIENT}"
    return f"pass Executor(packages=[{package!r}])"


def _ignores_all_warnings(text: str) -> bool:
    """Many programs silence their libraries in this way, and do not mean to hide that a result has changed."""
    for action, message, category, module, _ in warnings.filters:
        if issubclass(PlatformWarning, category) and not module and (not message or re.match(message, text)):
            return action == "ignore" and category is not PlatformWarning and not message
    return False


def _is_installed(module: str) -> bool:
    return module.isidentifier() and importlib.machinery.PathFinder.find_spec(module) is not None


def _differs_from_own_pandas(version: str) -> bool:
    """Version 2.3 differs from 2.2 only in corrections, unless the program enables the text dtype of version 3."""
    if "pandas" not in sys.modules or not re.fullmatch(r"[0-9.]{3,16}", version):
        return False
    releases = {".".join(text.split(".")[:2]) for text in (version, sys.modules["pandas"].__version__)}
    return len(releases) > 1 and (releases != {"2.2", "2.3"} or infers_text())


def _emit(name: str, level: int, text: str) -> None:
    if not level:
        print(text, end="", file=sys.stdout if name == "stdout" else sys.stderr)
        return
    logger = logging.root.manager.loggerDict.get(name)  # getLogger would keep every name that a worker invents.
    if not isinstance(logger, logging.Logger):
        logger = logging.root
    if logger.isEnabledFor(level):
        logger.handle(logger.makeRecord(escape(name), level, "<job>", 0, text, (), None))
