"""Applies the changes that calls have made to files. Their names come from workers, and are not trusted."""

import contextlib
import os
import shutil
import stat
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from .._api._channel import log
from .._errors import TransferError
from .._job._file_protocol import FILE_MODE, STATUS, Change, ancestors, permitted, root_of
from ._declared import PARTIAL_PREFIX, Declared, advice, may_exist, shown
from ._future import Future

MAX_FAILED = 1 << 14


class Writer(NamedTuple):
    """A call that changes files."""

    ordinal: int
    series: int
    submitted: float
    text: str


class Journal:
    """Holds what some changes have replaced, so that a correction can take them back."""

    def __init__(self) -> None:
        self.entries: list[tuple[str, Writer, str | bool]] = []  # A path had this saved file, a directory or nothing.
        # For each directory whose times were set: its earlier status, unless it is new, and its new time of modification.
        self._times: dict[str, tuple[os.stat_result | None, int]] = {}
        self._saved: tempfile.TemporaryDirectory[str] | None = None

    def record(self, path: str, writer: Writer) -> None:
        if not os.path.isfile(path):
            self.entries.append((path, writer, os.path.isdir(path)))
            return
        self._saved = self._saved or tempfile.TemporaryDirectory(prefix="shardy-replaced-")
        copy = os.path.join(self._saved.name, str(len(self.entries)))
        try:
            os.link(path, copy)
        except OSError:  # The directories may be on different file systems.
            shutil.copy2(path, copy)
        self.entries.append((path, writer, copy))

    def record_times(self, path: str, before: os.stat_result | None) -> None:
        first, _ = self._times.get(path, (before, 0))
        self._times[path] = first, os.stat(path).st_mtime_ns

    def earlier_times(self) -> Iterator[tuple[str, tuple[int, int]]]:
        """Yield the times to restore for the directories that have not changed again."""
        for path, (before, mtime_ns) in self._times.items():
            now = _status(path)
            if before and now and now.st_mtime_ns == mtime_ns:
                yield path, (before.st_atime_ns, before.st_mtime_ns)

    def close(self) -> None:
        if self._saved:
            self._saved.cleanup()


class Outputs:
    """The written files of one executor. It is safe for concurrent use."""

    def __init__(self, declared: Declared) -> None:
        self.declared = declared
        self._lock = threading.Lock()  # It guards the files and the fields below.
        self._failed: list[Future[Any]] = []
        self._written: dict[str, tuple[Writer, float]] = {}  # the last writer of each file, and the time

    def apply(self, writer: Writer, changes: Mapping[str, Change], journal: Journal | None) -> None:
        """Apply a call's changes, or raise TransferError. No file is replaced before all new content has been written."""
        with self._lock, contextlib.ExitStack() as cleanup:
            targets = {self._target(writer, path, c): c for path, c in changes.items() if c.content is not False or may_exist(path)}
            removed = [path for path, change in targets.items() if change.content is False]
            directories = [path for path, change in targets.items() if change.content is True and root_of(path, self.declared.writable)]
            before = {path: _status(path) for path in directories}
            partial = {}
            try:
                for path, change in sorted(targets.items()):  # A directory precedes its files.
                    if isinstance(change.content, bytes):
                        _make_directory(os.path.dirname(path), writer, journal)
                        partial[path] = _partial_name(path, cleanup)
                        self._write(partial[path], change.content, change, like=path)
                    elif change.content and not os.path.isdir(path):
                        _make_directory(path, writer, journal)
                        self._set_permissions(path, stat.S_IFDIR, change)
                # Removals come last, and that of a directory after those of its files.
                for path in (*partial, *sorted(removed, reverse=True)):
                    if journal:
                        journal.record(path, writer)
                    if path in partial:
                        os.replace(partial[path], path)
                    else:
                        _remove(path)
                    self._written[path] = writer, time.monotonic()
                for path in directories:
                    _set_times(path, targets[path])
                    if journal:
                        journal.record_times(path, before[path])
            except OSError as error:
                raise TransferError(f"{shown(path)} cannot be changed: {error.strerror}") from None

    def _write(self, path: str, data: bytes, change: Change, like: str) -> None:
        with open(path, "xb") as file:
            if os.path.exists(like):
                os.close(os.open(like, os.O_WRONLY))  # Renaming would replace a file that is protected against writing.
                os.chmod(path, os.stat(like).st_mode & 0o777)  # A worker's content must not inherit a setuid bit.
            self._set_permissions(path, stat.S_IFREG, change)
            file.write(data)
        if change.mtime_ns is not None:
            _set_times(path, change)

    def _set_permissions(self, path: str, kind: int, change: Change) -> None:
        wanted = self._permissions_of(change.permissions) if isinstance(change.permissions, str) else change.permissions
        if wanted is not None:
            inherited = os.stat(path).st_mode & stat.S_ISGID  # A new directory gets this bit from its parent.
            os.chmod(path, permitted(kind | wanted, self.declared.umask) | inherited)

    def _permissions_of(self, path: str) -> int:
        """Return the permissions that a file has after it was opened for writing."""
        mode = self.declared.look(path, STATUS).entry.mode
        return stat.S_IMODE(mode) if stat.S_ISREG(mode) else FILE_MODE & ~self.declared.umask

    def _target(self, writer: Writer, path: str, change: Change) -> str:
        content = change.content
        real = os.path.realpath(path) if root_of(path, self.declared.roots) else path
        root = root_of(real, self.declared.writable)
        if not root and not (content is True and change.mtime_ns is None and real in self.declared.above_writable):
            raise TransferError(f"it has changed {shown(real)}, which is not declared: {advice('outputs', real)}")
        if root and "/." in os.path.dirname(real)[len(root.rstrip("/")) :]:  # A file in .git, for example, could run code.
            raise TransferError(f"it has changed {shown(real)} in a hidden directory: {advice('outputs', real)}")
        if content is True:
            return real
        if os.path.islink(path) and not (content is not False and real == root):
            raise TransferError(f"it has changed the link {shown(path)}, which a job cannot: do that on the client")
        if content is not False and os.path.lexists(real) and not os.path.isfile(real):
            raise TransferError(f"it has written {shown(real)}, which is not a regular file")
        other, at = self._written.get(real, (writer, 0))
        if other != writer and (other.series == writer.series or at > writer.submitted):
            raise TransferError(f"{other.text} has changed {shown(real)} too: give each call its own file, or return the content")
        return real

    def undo(self, journal: Journal) -> None:
        """Take changes back, except where a later call has changed the file again."""
        with self._lock, contextlib.ExitStack() as cleanup:
            dated = list(journal.earlier_times())  # Restoring a file changes the time of its directory.
            for path, writer, before in reversed(journal.entries):
                if self._written.get(path, (writer, 0))[0] != writer:
                    continue
                self._written.pop(path, None)
                with _restoring(path):
                    _restore(path, before, cleanup)
            for path, times in dated:
                with _restoring(path):
                    os.utime(path, ns=times)
        journal.close()

    def note_failure(self, call: Future[Any]) -> None:
        with self._lock:
            if self.declared.outputs and len(self._failed) < MAX_FAILED:
                self._failed.append(call)

    def raise_unnoticed(self) -> None:
        """Raise the error of a call that has lost its files, unless the program has seen one. Many never read their futures."""
        with self._lock:
            failed = [call for call in self._failed if not call.cancelled()]
            self._failed = []
        if failed and not any(call._seen for call in failed):
            failed[0].result()


def _set_times(path: str, change: Change) -> None:
    if change.mtime_ns is None:
        os.utime(path)
    else:
        os.utime(path, ns=(time.time_ns() if change.atime_ns is None else change.atime_ns, change.mtime_ns))


def _status(path: str) -> os.stat_result | None:
    try:
        return os.stat(path)
    except OSError:
        return None


@contextlib.contextmanager
def _restoring(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:  # The correction itself must still be delivered.
        log.warning("%s is from a wrong result, and cannot be restored: %s", shown(path), error.strerror)


def _restore(path: str, before: str | bool, cleanup: contextlib.ExitStack) -> None:
    if isinstance(before, str):
        os.replace(shutil.copy2(before, _partial_name(path, cleanup)), path)
    elif before:
        os.makedirs(path, exist_ok=True)
    elif not os.path.isdir(path) or not os.listdir(path):
        _remove(path)


def _make_directory(path: str, writer: Writer, journal: Journal | None) -> None:
    for missing in reversed([] if os.path.isdir(path) else [path, *ancestors(path)]):
        if not os.path.isdir(missing):
            if journal:
                journal.record(missing, writer)
            os.makedirs(missing, exist_ok=True)


def _partial_name(path: str, cleanup: contextlib.ExitStack) -> str:
    name = os.path.join(os.path.dirname(path), PARTIAL_PREFIX + os.urandom(8).hex())
    cleanup.callback(_remove, name)
    return name


def _remove(path: str) -> None:
    if os.path.lexists(path):
        (os.rmdir if os.path.isdir(path) else os.remove)(path)
