"""Runs in the job, and keeps a call's view of the client's files: those that were given, and its own changes to them."""

import contextlib
import errno
import itertools
import os
import stat
import weakref
from collections.abc import Callable, Sequence
from io import FileIO
from typing import Any, NamedTuple

from ._codec import decode
from ._file_protocol import CHUNK_INDEX, CONTENT, LISTING, SETUP, SHARED_INDEX, STATUS, STORE, Change, Entry, FileReport, Need, ancestors, root_of

SITE = os.path.dirname(os.path.dirname(__file__))
TEMPORARY = "/.shardy-tmp"  # the directory of the module tempfile
ABSENT = Entry()
DIRECTORY = Entry(stat.S_IFDIR | 0o755)

_remove = os.remove


class FileRequest(BaseException):
    """Ends a call that needs a path which the job was not given."""


def failure(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def stored(body: str) -> str:
    return f"{SITE}/{STORE}/{body}"


def _read(body: str) -> bytes:
    with FileIO(stored(body)) as file:
        return file.readall()


class _State(NamedTuple):
    cwd: str
    changed: dict[str, Entry]
    originals: dict[str, tuple[str, str]]
    requests: dict[Need, None]
    undeclared: dict[str, bool]


class View:
    """by_program reports whether the current operation is the program's, as opposed to a library's own."""

    def __init__(self, by_program: Callable[[], object], note: Callable[[str, str], None]) -> None:
        cwd, home, roots, modules, shared = decode(_read(SHARED_INDEX))
        if home:
            os.environ["HOME"] = home
        self.cwd: str = cwd
        self.roots = set(roots)
        self.modules: dict[str, str] = modules  # the paths of the user's own
        self.used: dict[Need, None] = {}  # by the whole batch
        self.writers: weakref.WeakSet[Any] = weakref.WeakSet()
        self.substituted = False  # The last call has caught a request, and may have cached a substitute for the file.
        self.note = note
        self._by_program = by_program
        self._given = {path: Entry(*entry) for path, entry in (decode(_read(CHUNK_INDEX)) | shared).items()}
        self._directories = {cwd, "/tmp"}.union(*map(ancestors, (cwd, *roots, *modules.values())))
        self._directories -= self.roots - {"/"}  # These may not exist yet.
        self._listings: dict[str, dict[str, Any]] = {}
        self._names = map(str, itertools.count())
        self._changed = {TEMPORARY: DIRECTORY}
        self._originals: dict[str, tuple[str, str]] = {}  # for each body of this call, the path and the body that it copies
        self._requests: dict[Need, None] = {}
        self._undeclared: dict[str, bool] = {}
        self.end_setup()

    def end_setup(self) -> None:
        """Make the present state the one from which calls start."""
        for path, entry in self._changed.items():
            if entry.body and not self._is_unchanged(path, entry):
                self.note("setup file", path)
                self._originals.pop(entry.body, None)
        self._start = _State(self.cwd, dict(self._changed), dict(self._originals), dict(self._requests), dict(self._undeclared))

    def end_call(self, error: BaseException | None, positions: Sequence[int]) -> dict[int, tuple[Any, ...]]:
        """Undo the changes of a call or of a failed setup, and return its report for the positions, unless that is empty."""
        for file in list(self.writers):
            with contextlib.suppress(ValueError, OSError):
                file.flush()
        is_void = self._requests or isinstance(error, MemoryError)
        report = FileReport(list(self._requests), self._undeclared, {} if is_void else self._changes())
        start = self._start
        self.substituted = self._requests != start.requests and not isinstance(error, FileRequest)
        for body in self._originals.keys() - start.originals.keys():
            _remove(stored(body))
        self.cwd = start.cwd
        self._changed = dict(start.changed)
        self._originals = dict(start.originals)
        self._requests = dict(start.requests)
        self._undeclared = dict(start.undeclared)
        return dict.fromkeys(positions or [SETUP], tuple(report)) if any(report) else {}

    def _changes(self) -> dict[str, Change]:
        changes: dict[str, Change] = {}
        for path, entry in self._changed.items():
            is_old = entry is self._start.changed.get(path) and entry.body not in self._originals
            if is_old or self._is_unchanged(path, entry):
                continue
            if path.startswith(TEMPORARY):
                self.note("temporary file", os.path.basename(path))
            else:
                changes[path] = (_read(entry.body), entry.mtime_ns) if entry.body else bool(entry.mode)
        return changes

    def _is_unchanged(self, path: str, entry: Entry) -> bool:
        """Report whether a file was only opened for writing, as a database is for a query."""
        source, body = self._originals.get(entry.body, ("", ""))
        return source == path and bool(body) and not entry.mtime_ns and _read(body) == _read(entry.body)

    def find(self, path: str, need: int = STATUS, *, writing: bool = False) -> Entry:
        """Return an entry that satisfies a need, or raise FileRequest."""
        if path in self._changed:
            return self._changed[path]
        if root_of(path, self._changed):
            return ABSENT
        entry = self._known(path)
        if entry and (entry.body or need != (LISTING if stat.S_ISDIR(entry.mode) else CONTENT) or not entry.mode):
            self.used[path, need] = None
            return entry
        if entry or root_of(path, self.roots):
            self._requests[path, need] = None
            raise FileRequest(path)
        if self._by_program():
            self._undeclared.setdefault(path, writing)
        return ABSENT

    def _known(self, path: str) -> Entry | None:
        if path in self._given:
            return self._given[path]
        if path in self._directories:
            return DIRECTORY
        parent, name = os.path.split(path)
        above = self._known(parent)
        if above and not stat.S_ISDIR(above.mode):
            return ABSENT
        if not above or not above.body:
            return None
        self.used[parent, LISTING] = None
        listed = self._listing(above).get(name, ABSENT)
        return Entry(*listed) if listed else None

    def _listing(self, directory: Entry) -> dict[str, Any]:
        if directory.body not in self._listings:
            self._listings[directory.body] = decode(_read(directory.body)) if directory.body else {}
        return self._listings[directory.body]

    def existing(self, path: str, need: int = STATUS, *, writing: bool = False) -> Entry:
        entry = self.find(path, need, writing=writing)
        if not entry.mode:
            raise failure(errno.ENOENT)
        return entry

    def directory(self, path: str, need: int = STATUS, *, writing: bool = False) -> Entry:
        entry = self.existing(path, need, writing=writing)
        if not stat.S_ISDIR(entry.mode):
            raise failure(errno.ENOTDIR)
        return entry

    def file(self, path: str, need: int, *, writing: bool = False) -> Entry:
        entry = self.existing(path, need, writing=writing)
        if stat.S_ISDIR(entry.mode):
            raise failure(errno.EISDIR)
        return entry

    def names(self, path: str) -> list[str]:
        present = dict.fromkeys(self._listing(self.directory(path, LISTING)), 1)
        present.update((os.path.basename(child), e.mode) for child, e in self._changed.items() if os.path.dirname(child) == path)
        return [name for name, mode in present.items() if mode]

    def open(self, path: str, flags: int, *, is_random: bool = False) -> str:
        """Return the job's own file that stands for a path which is opened with the flags of os.open.

        A random name is taken to be new, because asking for it would repeat every call.
        """
        if flags & os.O_ACCMODE == os.O_RDONLY and not flags & os.O_CREAT:
            return stored(self.file(path, CONTENT).body)
        if flags & os.O_EXCL and (path in self._changed or not is_random) and self.find(path, writing=True).mode:
            raise failure(errno.EEXIST)
        keeps = not flags & (os.O_TRUNC | os.O_EXCL)
        old = self.find(path, CONTENT, writing=True) if keeps else self._changed.get(path, ABSENT)
        if old.mode or not flags & os.O_CREAT:
            self.file(path, STATUS, writing=True)
        else:
            self.directory(os.path.dirname(path), writing=True)
        if old.body not in self._originals:
            self._create(path, old.body if keeps else "")
        elif old.mtime_ns:
            self._changed[path] = old._replace(mtime_ns=0)
        return stored(self._changed[path].body)

    def _create(self, path: str, original: str) -> None:
        body = next(self._names)
        with open(stored(body), "wb") as file:
            file.write(_read(original) if original else b"")
        self._originals[body] = path, original
        self._changed[path] = Entry(stat.S_IFREG | 0o644, body=body)

    def set_time(self, path: str, mtime_ns: int) -> None:
        if not stat.S_ISDIR(self.existing(path, writing=True).mode):
            self.open(path, os.O_WRONLY)
            self._changed[path] = self._changed[path]._replace(mtime_ns=mtime_ns)
            self._originals[self._changed[path].body] = path, ""

    def make_directory(self, path: str) -> None:
        if self.find(path, writing=True).mode:
            raise failure(errno.EEXIST)
        self.directory(os.path.dirname(path), writing=True)
        self._changed[path] = DIRECTORY

    def remove_directory(self, path: str) -> None:
        if self.names(path):
            raise failure(errno.ENOTEMPTY)
        self._forget(path)

    def remove(self, path: str) -> None:
        body = self.file(path, STATUS, writing=True).body
        self._forget(path)
        if body not in self._start.originals and body in self._originals:
            del self._originals[body]
            _remove(stored(body))

    def _forget(self, path: str) -> None:
        """Record a removal, unless the path was only the call's scratch space."""
        self._changed.pop(path, None)
        known = self._known(path)
        if known.mode if known else root_of(path, self.roots):
            self._changed[path] = ABSENT

    def rename(self, source: str, target: str) -> None:
        entry = self.existing(source, CONTENT, writing=True)
        self.directory(os.path.dirname(target), writing=True)
        if source == target:
            return
        if source in ancestors(target):
            raise failure(errno.EINVAL)
        if stat.S_ISDIR(entry.mode):
            if self.find(target, writing=True).mode:
                self.remove_directory(target)
            self.make_directory(target)
            for name in self.names(source):
                self.rename(f"{source}/{name}", f"{target}/{name}")
        else:
            self._changed[target] = entry._replace(link="")
        self._forget(source)
