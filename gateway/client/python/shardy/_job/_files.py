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

from .._values._codec import Pieces, decode, encode_in_pieces
from ._file_protocol import (
    CHUNK_INDEX,
    CONTENT,
    DIRECTORY_MODE,
    FILE_MODE,
    LISTING,
    PARENT,
    SETUP,
    SHARED_INDEX,
    STATUS,
    STORE,
    Change,
    Entry,
    Need,
    ancestors,
    permitted,
    root_of,
)
from ._site import SITE

TEMPORARY = "/.shardy-tmp"  # the directory of the module tempfile
ABSENT = Entry()
DIRECTORY = Entry(stat.S_IFDIR | 0o755)

_remove = os.remove


class FileRequest(BaseException):
    """Ends a call that needs a path which the job was not given."""


def failure(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def stored(body: str) -> str:
    return f"{SITE}{STORE}/{body}"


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
        cwd, home, umask, roots, modules, shared = decode(_read(SHARED_INDEX))
        if home:
            os.environ["HOME"] = home
        self.cwd: str = cwd
        self.roots = set(roots)
        self.modules: dict[str, str] = modules  # the paths of the user's own
        self.used: dict[Need, None] = {}  # by the whole batch
        self.writers: weakref.WeakSet[Any] = weakref.WeakSet()
        self.substituted = False  # The last call has caught a request, and may have cached a substitute for the file.
        self.note = note
        self.by_program = by_program
        self._umask: int = umask
        self._given = {path: Entry(*entry) for path, entry in (decode(_read(CHUNK_INDEX)) | shared).items()}
        self._directories = {cwd, "/tmp"}.union(*map(ancestors, (cwd, *roots, *modules.values())))
        self._directories -= self.roots - {"/"}  # These may not exist yet.
        self._listings: dict[str, dict[str, Any]] = {}
        self._names = map(str, itertools.count())
        self._changed = {TEMPORARY: DIRECTORY}
        self._originals: dict[str, tuple[str, str]] = {}  # for each body of this call, the path and the body that it copies
        self._requests: dict[Need, None] = {}
        self._undeclared: dict[str, bool] = {}
        self._latest: dict[str, str] = {}  # for each last part of a name, the path that the call has changed last
        self._namesakes: dict[str, None] = {}
        self._dated: dict[str, Change] = {}  # the existing directories whose times the call has set
        self.end_setup()

    def end_setup(self) -> None:
        """Make the present state the one from which calls start."""
        for path, entry in self._changed.items():
            if entry.body and not self._is_unchanged(path, entry):
                self.note("setup file", path)
                self._originals.pop(entry.body, None)
        while self._dated:
            self.note("setup file", self._dated.popitem()[0])
        self._start = _State(self.cwd, dict(self._changed), dict(self._originals), dict(self._requests), dict(self._undeclared))

    def end_call(self, error: BaseException | None, positions: Sequence[int]) -> dict[int, tuple[Any, ...]]:
        """Undo the changes of a call or of a failed setup, and return its requests and report for the positions, if any."""
        for file in list(self.writers):
            with contextlib.suppress(ValueError, OSError):
                file.flush()
        is_void = self._requests or isinstance(error, MemoryError)
        report = list(self._requests), self._undeclared, {} if is_void else self._changes(), list(self._namesakes)
        self._latest = {}
        self._namesakes = {}
        self._dated = {}
        start = self._start
        self.substituted = self._requests != start.requests and not isinstance(error, FileRequest)
        for body in self._originals.keys() - start.originals.keys():
            _remove(stored(body))
        self.cwd = start.cwd
        self._changed = dict(start.changed)
        self._originals = dict(start.originals)
        self._requests = dict(start.requests)
        self._undeclared = dict(start.undeclared)
        return dict.fromkeys(positions or [SETUP], report) if any(report) else {}

    def parts(self, calls: dict[int, tuple[Any, ...]]) -> list[Pieces]:
        """Return the parts of the batch's output, given the results of end_call."""
        reports = {at: (bool(needs), *rest) for at, (needs, *rest) in calls.items()}
        requests = {at: needs for at, (needs, *_) in calls.items() if needs}
        return [encode_in_pieces(reports), encode_in_pieces((requests, list(self.used)))]

    def _changes(self) -> dict[str, tuple[Any, ...]]:
        changes = {path: tuple(change) for path, change in self._dated.items()}
        for path, entry in self._changed.items():
            is_old = entry is self._start.changed.get(path) and entry.body not in self._originals
            if is_old or self._is_unchanged(path, entry):
                continue
            if path.startswith(TEMPORARY):
                self.note("temporary file", os.path.basename(path))
            else:
                if entry.time_of:
                    self.note("directory time", entry.time_of)
                content = _read(entry.body) if entry.body else bool(entry.mode)
                changes[path] = tuple(Change(content, self._permissions(path, entry), entry.atime_ns, entry.mtime_ns))
        return changes

    def _permissions(self, path: str, entry: Entry) -> int | str | None:
        if not entry.mode or entry.mode_of == path:
            return None
        if entry.mode_of:
            return entry.mode_of
        wanted = stat.S_IMODE(entry.mode)
        if permitted(entry.mode, self._umask) != wanted:
            self.note("permissions", path)
        return wanted

    def _is_unchanged(self, path: str, entry: Entry) -> bool:
        """Report whether a file was only opened for writing, as a database is for a query."""
        source, body = self._originals.get(entry.body, ("", ""))
        return source == path and bool(body) and _read(body) == _read(entry.body)

    def find(self, path: str, need: int = STATUS, *, writing: bool = False, follows: bool = True) -> Entry:
        """Return an entry that satisfies a need, or raise FileRequest. follows says that the caller uses a link's target."""
        if path in self._changed:
            return self._changed[path]
        if root_of(path, self._changed):
            return ABSENT
        entry = self._known(path)
        if entry and (entry.body or need != (LISTING if stat.S_ISDIR(entry.mode) else CONTENT) or not entry.mode):
            self.used[path, need] = None
            other = self._latest.get(os.path.basename(entry.link or path), path)
            if other != path and (follows or not entry.link):
                self._namesakes[path] = None
            return entry
        if entry or root_of(path, self.roots):
            self._requests[path, need] = None
            raise FileRequest(path)
        if self.by_program():
            self._undeclared.setdefault(path, writing)
        return ABSENT

    def resolve(self, name: str) -> str:
        """Return the absolute form of a name. It keeps its links, except for those that ".." follows."""
        path = "/" if name.startswith("/") else self.cwd
        for part in name.split("/"):
            if part == "..":
                path = self._parent(path)
            elif part not in ("", "."):
                path = f"{path.rstrip('/')}/{part}"
        return path

    def _parent(self, path: str) -> str:
        if root_of(path, self.roots) or root_of(path, self._changed):
            path = self.directory(path).link or path
        elif path != "/" and self.by_program():
            self._undeclared[path + PARENT] = False
        return os.path.dirname(path)

    def require_mode(self, path: str) -> None:
        """Raise FileRequest if the call may have overwritten a file whose permissions the job was not given."""
        if self._known(path):
            self.used[path, STATUS] = None
        elif root_of(path, self.roots):
            self._requests[path, STATUS] = None
            raise FileRequest(path)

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
        for child, entry in self._changed.items():
            parent, name = os.path.split(child)
            if parent == path:
                present[name] = entry.mode
            elif bool(entry.mode) != bool(present.get(name)) and self._real_name(parent) == self._real_name(path):
                self._namesakes[os.path.join(path, name)] = None
        return [name for name, mode in present.items() if mode]

    def _real_name(self, path: str) -> str:
        return os.path.basename((self._changed.get(path) or self._known(path) or ABSENT).link or path)

    def open(self, path: str, flags: int, mode: int = FILE_MODE, *, is_random: bool = False) -> str:
        """Return the job's own file that stands for a path which is opened with the flags of os.open.

        A random name is taken to be new, because asking for it would repeat every call.
        """
        if flags & os.O_ACCMODE == os.O_RDONLY and not flags & os.O_CREAT:
            return stored(self.file(path, CONTENT).body)
        if flags & os.O_EXCL and (path in self._changed or not is_random) and self.find(path, writing=True).is_present:
            raise failure(errno.EEXIST)
        keeps = not flags & (os.O_TRUNC | os.O_EXCL)
        old = self.find(path, CONTENT, writing=True) if keeps else self._changed.get(path, ABSENT)
        if old.mode or not flags & os.O_CREAT:
            self.file(path, STATUS, writing=True)
        else:
            self.directory(os.path.dirname(path), writing=True)
            # Asking whether the file is new may repeat the call, and matters only if that has set the directory's time.
            if flags & os.O_EXCL or os.path.dirname(path) not in self._dated or not self.find(path, writing=True).mode:
                self._touch_parent(path)
        if old.body not in self._originals:
            entry = old if old.mode and path in self._changed else self._written_entry(path, mode, is_new=bool(flags & os.O_EXCL))
            old = entry._replace(body=self._create(path, old.body if keeps else ""))
        self._record(path, old._replace(mtime_ns=None, time_of=""))
        return stored(old.body)

    def _record(self, path: str, entry: Entry) -> None:
        self._changed[path] = entry
        self._latest[os.path.basename(path)] = path

    def _touch_parent(self, path: str) -> None:
        """A new or removed name gives its directory the current time."""
        parent = os.path.dirname(path)
        self._dated.pop(parent, None)
        entry = self._changed.get(parent, ABSENT)
        if entry.mtime_ns is not None or entry.time_of:
            self._changed[parent] = entry._replace(mtime_ns=None, time_of="")

    def unknown_time(self, path: str, entry: Entry) -> str:
        """Return the time_of for a copy of an entry."""
        return path if entry.mtime_ns is None and path not in self._changed else entry.time_of

    def _written_entry(self, path: str, mode: int, is_new: bool) -> Entry:
        """Return the entry of a file that the call writes for the first time. mode applies unless the client has the file."""
        created = stat.S_IFREG | stat.S_IMODE(mode) & ~self._umask
        if is_new or path in self._changed:
            return Entry(created)
        if mode != FILE_MODE:
            self.require_mode(path)
        before = self._known(path) or ABSENT
        if stat.S_ISREG(before.mode):
            return Entry(before.mode, mode_of=path)
        return Entry(created, mode_of=path if mode == FILE_MODE else "")

    def _create(self, path: str, original: str) -> str:
        body = next(self._names)
        with open(stored(body), "wb") as file:
            file.write(_read(original) if original else b"")
        self._originals[body] = path, original
        return body

    def _amend(self, path: str, **fields: Any) -> None:
        """Change the status of a file, which then counts as written."""
        self.open(path, os.O_WRONLY)
        self._changed[path] = self._changed[path]._replace(**fields)
        self._originals[self._changed[path].body] = path, ""

    def set_times(self, path: str, atime_ns: int | None, modified: int | str | None) -> None:
        """modified is in nanoseconds, or is the result of unknown_time. None stands for now."""
        mtime_ns, time_of = (None, modified) if isinstance(modified, str) else (modified, "")
        if not stat.S_ISDIR(self.existing(path, writing=True).mode):
            self._amend(path, atime_ns=atime_ns, mtime_ns=mtime_ns, time_of=time_of)
        elif path in self._changed:
            self._changed[path] = self._changed[path]._replace(atime_ns=atime_ns, mtime_ns=mtime_ns, time_of=time_of)
        elif root_of(path, self.roots) and not time_of:
            self._dated[path] = Change(True, atime_ns=atime_ns, mtime_ns=mtime_ns)
        else:
            self.note("directory time", path)

    def set_permissions(self, path: str, permissions: int) -> None:
        entry = self.existing(path, writing=True)
        mode = stat.S_IFMT(entry.mode) | stat.S_IMODE(permissions)
        if mode == entry.mode and not entry.mode_of:
            return
        if not stat.S_ISDIR(mode):
            self._amend(path, mode=mode, mode_of="", mtime_ns=entry.mtime_ns, time_of=entry.time_of)
        elif path in self._changed:
            self._changed[path] = entry._replace(mode=mode, mode_of="")
        else:  # Opening an existing directory to others could expose files that no worker has seen.
            self.note("permissions", path)

    def make_directory(self, path: str, mode: int = DIRECTORY_MODE) -> None:
        if self.find(path, writing=True).is_present:
            raise failure(errno.EEXIST)
        self.directory(os.path.dirname(path), writing=True)
        self._touch_parent(path)
        self._record(path, Entry(stat.S_IFDIR | stat.S_IMODE(mode) & ~self._umask, mode_of=path if mode == DIRECTORY_MODE else ""))

    def remove_directory(self, path: str) -> None:
        if self.names(path):
            raise failure(errno.ENOTEMPTY)
        self._forget(path)

    def remove(self, path: str) -> None:
        body = "" if self.find(path, writing=True).link else self.file(path, STATUS, writing=True).body
        self._forget(path)
        if body not in self._start.originals and body in self._originals:
            del self._originals[body]
            _remove(stored(body))

    def _forget(self, path: str) -> None:
        """Record a removal, unless the path was only the call's scratch space."""
        self._changed.pop(path, None)
        self._touch_parent(path)
        known = self._known(path)
        if known.is_present if known else root_of(path, self.roots):
            self._record(path, ABSENT)

    def rename(self, source: str, target: str) -> None:
        entry = self.find(source, CONTENT, writing=True)
        if not entry.is_present:
            raise failure(errno.ENOENT)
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
            time_of = self.unknown_time(source, entry)
            entry = Entry(entry.mode, mtime_ns=entry.mtime_ns, atime_ns=entry.atime_ns, mode_of=entry.mode_of and target, time_of=time_of)
        elif not root_of(entry.mode_of, self.roots):  # The client has no such file to take permissions from.
            entry = entry._replace(mode_of="")
        self._touch_parent(target)
        self._record(target, entry._replace(link=""))
        self._forget(source)
