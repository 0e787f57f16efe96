"""Runs in the job, and makes the functions that take paths work on the view of the client's files.

The client's paths cannot simply be created in the job, where /data and others are reserved. Watch notes any access that
bypasses these functions.
"""

import builtins
import contextlib
import errno
import glob
import importlib
import io
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Callable, Iterable
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any, NoReturn

from ._file_protocol import DIRECTORY_MODE, FILE_MODE, Entry, absolute, root_of
from ._files import TEMPORARY, View, failure, stored
from ._site import SITE
from ._withheld import module_of

# These modules may have stored the built-in function open before it was replaced.
_COPIES_OF_OPEN = {"bz2": "_builtin_open", "numpy.lib._datasource": "_open", "tarfile": "bltn_open", "tokenize": "_builtin_open"}
_FUNCTIONS = "access chdir chmod fchmod fstat link listdir lstat mkdir open readlink remove rename replace rmdir scandir stat symlink truncate unlink utime"
_PATH_KEYWORDS = ("path", "file", "src", "database", "fd")
_STATUS_FIELDS = "st_mode st_ino st_dev st_nlink st_uid st_gid st_size st_atime st_mtime st_ctime".split()
_TYPE_TESTERS = ("genericpath", "glob", "os", "pathlib", "posixpath")  # They read st_mode only for the type of a file.
_ARCHIVERS = ("tarfile", "zipfile")  # The fields that they record have their own notes.

_open: Any = open
_fstat = os.fstat
_os_open = os.open
_stat = os.stat
_truncate = os.truncate


class _Replacement:
    """Passes a call to a method of Redirection, together with the client's form of its path, unless that is the job's own."""

    def __init__(self, original: Any, method: Callable[..., Any], locate: Callable[[Any], str]) -> None:
        self.__name__ = original.__name__
        self.__wrapped__ = original
        self._method = method
        self._locate = locate

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        name, *rest = args or [next((kwargs.pop(key) for key in _PATH_KEYWORDS if key in kwargs), ".")]
        given = os.fspath(name) if isinstance(name, os.PathLike) else name
        try:
            if path := self._locate(given):
                return self._method(path, given, *rest, **kwargs)
        except OSError as error:
            if self.__name__ == "access":
                return False
            error.filename = given
            raise
        return self.__wrapped__(name, *rest, **kwargs)


class Redirection:
    """Takes effect when it is created. Most methods have the name and the further parameters of a function of os."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._own = {SITE.rstrip("/"), *filter(None, sys.path)}
        self._inodes: dict[str, int] = {}
        self._descriptors: dict[int, tuple[str, str]] = {}  # the path and the job's file for which each was last opened
        for name in filter(vars(os).get, _FUNCTIONS.split()):
            setattr(os, name, _Replacement(getattr(os, name), getattr(self, name), self._locate_open))
        vars(os).update(getcwd=lambda: view.cwd, getcwdb=lambda: os.fsencode(view.cwd))
        vars(io)["open"] = vars(builtins)["open"] = _Replacement(_open, self._open_file, self._locate)
        for module in _COPIES_OF_OPEN.keys() & sys.modules.keys():
            setattr(sys.modules[module], _COPIES_OF_OPEN[module], open)
        if numpy := sys.modules.get("numpy.lib._datasource"):
            numpy._file_openers._file_openers[None] = open
        if globber := getattr(glob, "_StringGlobber", None):
            globber.lstat = os.lstat
            globber.scandir = os.scandir
        vars(shutil).update(_use_fd_functions=False, _copyxattr=lambda *_, **__: None)
        tempfile.tempdir = TEMPORARY
        sys.meta_path.insert(0, self)

    def _locate(self, name: Any) -> str:
        if not isinstance(name, str | bytes | os.PathLike) or not name:
            return ""
        text = os.fsdecode(name)
        path = absolute(self._view.cwd, text)
        is_device = path.startswith("/dev/") and not root_of(path, self._view.roots)
        return "" if is_device or "\0" in text or root_of(path, self._own) else self._view.resolve(text)

    def _locate_open(self, name: Any) -> str:
        """Like _locate, but also accept a descriptor whose file still has its path."""
        if isinstance(name, int) and name in self._descriptors:
            path, file = self._descriptors[name]
            with contextlib.suppress(OSError):
                if _fstat(name) == _stat(file) and stored(self._view.find(path).body) == file:
                    return path
        return self._locate(name)

    def find_spec(self, name: str, path: Any, *_: object) -> ModuleSpec | None:
        """Give the user's modules the client's __file__, from which they may derive paths."""
        if name == "sqlite3":
            self._redirect_databases(importlib.import_module("_sqlite3"))
        spec = PathFinder.find_spec(name, path) if name in self._view.modules else None
        if spec:
            spec.origin = self._view.modules[name]
        return spec

    def _redirect_databases(self, module: Any) -> None:
        original = module.connect

        def connect(database: Any, *args: Any, **kwargs: Any) -> Any:
            name = os.fsdecode(database)
            query = ""
            if kwargs.get("uri") and name.startswith("file:"):
                from urllib.parse import unquote, urlsplit

                name, query = unquote(urlsplit(name).path), urlsplit(name).query
            if name != ":memory:" and "mode=memory" not in query and (path := self._locate(name)):
                if self._view.find(f"{path}-wal").size:
                    raise module.OperationalError(f"{name} has changes in its write-ahead log: close it before the calls")
                self._view.find(path)  # An undeclared database is most likely an input.
                file = self._view.open(path, os.O_RDONLY if "mode=ro" in query else os.O_RDWR | os.O_CREAT)
                database = f"file:{file}?{query}" if query else file
            return original(database, *args, **kwargs)

        module.connect = connect

    def _open_file(self, _: str, name: Any, *args: Any, opener: Any = None, **kwargs: Any) -> Any:
        file = _open(stored("any"), *args, opener=lambda _, flags: opener(name, flags) if opener else os.open(name, flags, FILE_MODE), **kwargs)
        binary = getattr(file, "buffer", file)
        getattr(binary, "raw", binary).name = name
        if file.writable():
            self._view.writers.add(file)
        return file

    def open(self, path: str, _: Any, flags: int, mode: int = 0o777, *, dir_fd: None = None) -> int:
        is_random = sys._getframe(2).f_globals is vars(tempfile)
        file = self._view.open(path, flags, mode, is_random=is_random)
        descriptor = _os_open(file, flags & ~os.O_EXCL)
        self._descriptors[descriptor] = path, file
        return descriptor

    def stat(self, path: str, _: Any, *, dir_fd: None = None, follow_symlinks: bool = True) -> "_Status":
        entry = self._view.find(path, follows=follow_symlinks)
        if entry.link and not follow_symlinks:
            entry = Entry(stat.S_IFLNK | 0o777, len(os.fsencode(entry.link_text)))
        elif not entry.mode:
            raise failure(errno.ENOENT)
        elif entry.body and stat.S_ISREG(entry.mode):
            entry = entry._replace(size=_stat(stored(entry.body)).st_size)
        return _Status(self._view, path, entry, self._inodes.setdefault(entry.identity or path, len(self._inodes) + 1))

    def lstat(self, path: str, name: Any, *, dir_fd: None = None) -> "_Status | os.stat_result":
        if _is_resolving() and not root_of(path, self._view.roots):  # Resolving a path such as __file__ is no use of it.
            return _stat(SITE)
        return self.stat(path, name, follow_symlinks=False)

    def readlink(self, path: str, name: Any, *, dir_fd: None = None) -> Any:
        entry = self._view.find(path, follows=False)
        if not entry.link:
            raise failure(errno.EINVAL if entry.mode else errno.ENOENT)
        return _like(name, entry.link if _is_resolving() else entry.link_text)  # The text may lead through undeclared links.

    def access(self, path: str, _: Any, mode: int, **__: object) -> bool:
        entry = self._view.find(path)
        return bool(entry.mode) and entry.mode >> 6 & mode == mode

    def listdir(self, path: str, name: Any) -> list[Any]:
        return [_like(name, child) for child in self._view.names(path)]

    def scandir(self, path: str, name: Any) -> "_Entries":
        return _Entries(_DirEntry(name, child) for child in self.listdir(path, name))

    def chdir(self, path: str, _: Any) -> None:
        self._view.directory(path)
        self._view.cwd = os.path.realpath(path)

    def mkdir(self, path: str, _: Any, mode: int = DIRECTORY_MODE, *, dir_fd: None = None) -> None:
        self._view.make_directory(path, mode)

    def rmdir(self, path: str, _: Any, *, dir_fd: None = None) -> None:
        self._view.remove_directory(path)

    def remove(self, path: str, _: Any, *, dir_fd: None = None) -> None:
        self._view.remove(path)

    def rename(self, path: str, _: Any, dst: Any, **__: None) -> None:
        self._view.rename(path, self._view.resolve(os.fsdecode(dst)))

    def truncate(self, path: str, _: Any, length: int) -> None:
        _truncate(self._view.open(path, os.O_WRONLY), length)

    def utime(self, path: str, _: Any, times: Any = None, *, ns: Any = (None, None), **__: object) -> None:
        atime, mtime = (int(time // 1) * 10**9 + int(time % 1 * 1e9) for time in times) if times else ns
        self._view.set_times(path, atime, mtime)

    def chmod(self, path: str, _: Any, mode: int, **__: object) -> None:
        self._view.set_permissions(path, mode)

    def link(self, path: str, *_: object, **__: object) -> None:
        self._view.note("link", path)
        raise failure(errno.ENOTSUP)

    fchmod = chmod
    fstat = stat
    replace = rename
    symlink = link
    unlink = remove


def _is_resolving() -> bool:
    """Report whether realpath has called the current method of Redirection."""
    return sys._getframe(3).f_code.co_name.endswith("realpath")


class _Status:
    """Stands for os.stat_result, which cannot have subclasses, and notes the use of a field that the job does not know."""

    __class__: Any = os.stat_result  # for isinstance

    def __init__(self, view: View, path: str, entry: Entry, inode: int) -> None:
        self._view = view
        self._path = path
        self._entry = entry
        self.st_dev = 1
        self.st_ino = inode
        if not entry.mode_of:
            self.st_mode = entry.mode
        if not stat.S_ISDIR(entry.mode):
            self.st_size = entry.size
        for name, ns in (("st_atime", entry.atime_ns), ("st_mtime", entry.mtime_ns)):
            if ns is not None:
                seconds, fraction = divmod(ns, 10**9)
                vars(self).update({name: seconds + fraction * 1e-9, f"{name}_ns": ns})

    def __getattr__(self, name: str) -> int | str | None:
        if not name.startswith("st_") or not hasattr(os.stat_result, name):
            raise AttributeError(f"'os.stat_result' object has no attribute {name!r}")
        reader = module_of(sys._getframe(1)).partition(".")[0]
        if name == "st_mode":
            if reader not in _TYPE_TESTERS:
                self._view.require_mode(self._entry.mode_of)
            return self._entry.mode
        if reader == "shutil" and name.endswith("_ns"):  # It passes the value on to View.set_times.
            source = self._view.unknown_time(self._path, self._entry)
            return source if source and name == "st_mtime_ns" else None
        if reader == "zipfile" and name == "st_mtime" and self._entry.time_of:
            self._view.note("directory time", self._entry.time_of)
        if reader == "tarfile" and name == "st_mtime":
            self._view.note("archive time", "")
        if reader == "tarfile" and name == "st_uid":
            self._view.note("owner", self._path)
        if reader not in _ARCHIVERS and self._view.by_program():
            self._view.note("file status", f"{name} of {self._path}")
        return int(name == "st_nlink")

    def __getitem__(self, index: int | slice) -> Any:
        if isinstance(index, slice):
            return tuple(self[at] for at in range(len(self))[index])
        return int(getattr(self, _STATUS_FIELDS[index]))

    def __len__(self) -> int:
        return len(_STATUS_FIELDS)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Status | tuple) and self[:] == other[:]

    def __reduce__(self) -> NoReturn:
        raise TypeError("a job cannot copy or return an os.stat_result: use its fields")

    def __repr__(self) -> str:
        return repr(os.stat_result(self[:]))


def _like(name: str | bytes, text: str) -> str | bytes:
    return os.fsencode(text) if isinstance(name, bytes) else text


class _DirEntry:
    def __init__(self, directory: Any, name: Any) -> None:
        self.name = name
        self.path = os.path.join(directory, name)

    def __fspath__(self) -> Any:
        return self.path

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return os.stat(self.path, follow_symlinks=follow_symlinks)

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return os.path.isdir(self.path) and (follow_symlinks or not self.is_symlink())

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return os.path.isfile(self.path) and (follow_symlinks or not self.is_symlink())

    def is_symlink(self) -> bool:
        return os.path.islink(self.path)

    def is_junction(self) -> bool:
        return False


class _Entries:
    def __init__(self, entries: Iterable[_DirEntry]) -> None:
        self._entries = iter(entries)

    def __iter__(self) -> "_Entries":
        return self

    def __next__(self) -> _DirEntry:
        return next(self._entries)

    def close(self, *_: object) -> None:
        self._entries = iter(())

    __enter__ = __iter__
    __exit__ = close
