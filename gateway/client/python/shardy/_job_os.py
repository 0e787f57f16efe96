"""Runs in the job, and makes the functions that take paths work on the view of the client's files.

The client's paths cannot simply be created in the job, where /data and others are reserved. Watch notes any access that
bypasses these functions.
"""

import builtins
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
from typing import Any

from ._file_protocol import absolute, root_of
from ._job_files import SITE, TEMPORARY, View, failure, stored

# These modules may have stored the built-in function open before it was replaced.
_COPIES_OF_OPEN = {"bz2": "_builtin_open", "numpy.lib._datasource": "_open", "tarfile": "bltn_open", "tokenize": "_builtin_open"}
_FUNCTIONS = "access chdir chmod link listdir lstat mkdir open readlink remove rename replace rmdir scandir stat symlink truncate unlink utime"
_PATH_KEYWORDS = ("path", "file", "src", "database")

_open: Any = open
_os_open = os.open
_stat = os.stat
_truncate = os.truncate


def redirect(by_program: Callable[[], object], note: Callable[[str, str], None]) -> View:
    view = View(by_program, note)
    Redirection(view)
    return view


class _Replacement:
    """Passes a call to a method of Redirection, together with the client's form of its path, unless that is the job's own."""

    def __init__(self, original: Any, method: Callable[..., Any], locate: Callable[[Any], str]) -> None:
        self.__name__ = original.__name__
        self.__wrapped__ = original
        self._method = method
        self._locate = locate

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        name, *rest = args or [next((kwargs.pop(key) for key in _PATH_KEYWORDS if key in kwargs), ".")]
        path = self._locate(name)
        if not path:
            return self.__wrapped__(name, *rest, **kwargs)
        try:
            return self._method(path, os.fspath(name), *rest, **kwargs)
        except OSError as error:
            error.filename = os.fspath(name)
            raise


class Redirection:
    """Takes effect when it is created. Most methods have the name and the further parameters of a function of os."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._own = {SITE, *filter(None, sys.path)}
        self._inodes: dict[str, int] = {}
        for name in _FUNCTIONS.split():
            setattr(os, name, _Replacement(getattr(os, name), getattr(self, name), self._locate))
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
        return "" if is_device or "\0" in text or root_of(path, self._own) else path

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
        file = _open(stored("any"), *args, opener=lambda _, flags: (opener or os.open)(name, flags), **kwargs)
        binary = getattr(file, "buffer", file)
        getattr(binary, "raw", binary).name = name
        if file.writable():
            self._view.writers.add(file)
        return file

    def open(self, path: str, _: Any, flags: int, mode: int = 0, *, dir_fd: None = None) -> int:
        is_random = sys._getframe(2).f_globals is vars(tempfile)
        return _os_open(self._view.open(path, flags, is_random=is_random), flags & ~os.O_EXCL)

    def stat(self, path: str, _: Any, *, dir_fd: None = None, follow_symlinks: bool = True) -> os.stat_result:
        entry = self._view.existing(path)
        size = _stat(stored(entry.body)).st_size if entry.body and stat.S_ISREG(entry.mode) else entry.size
        mode = stat.S_IFLNK | 0o777 if entry.link and not follow_symlinks else entry.mode
        inode = self._inodes.setdefault(entry.link or path, len(self._inodes) + 1)
        seconds, fraction = divmod(entry.mtime_ns, 10**9)
        times = [seconds] * 3 + [seconds + fraction * 1e-9] * 3 + [entry.mtime_ns] * 3
        return os.stat_result((mode, inode, 1, 1, 0, 0, size, *times))

    def lstat(self, path: str, name: Any, *, dir_fd: None = None) -> os.stat_result:
        resolves = sys._getframe(2).f_code.co_name.endswith("realpath")
        if resolves and not root_of(path, self._view.roots):  # Resolving a path such as __file__ is no use of it.
            return _stat(SITE)
        return self.stat(path, name, follow_symlinks=False)

    def readlink(self, path: str, name: Any, *, dir_fd: None = None) -> Any:
        if link := self._view.existing(path).link:
            return _like(name, link)
        raise failure(errno.EINVAL)

    def access(self, path: str, _: Any, mode: int, **__: object) -> bool:
        entry = self._view.find(path)
        return bool(entry.mode) and entry.mode >> 6 & mode == mode

    def listdir(self, path: str, name: Any) -> list[Any]:
        return [_like(name, child) for child in self._view.names(path)]

    def scandir(self, path: str, name: Any) -> "_Entries":
        return _Entries(_DirEntry(name, child) for child in self.listdir(path, name))

    def chdir(self, path: str, _: Any) -> None:
        self._view.directory(path)
        self._view.cwd = path

    def mkdir(self, path: str, *_: object, **__: object) -> None:
        self._view.make_directory(path)

    def rmdir(self, path: str, _: Any, *, dir_fd: None = None) -> None:
        self._view.remove_directory(path)

    def remove(self, path: str, _: Any, *, dir_fd: None = None) -> None:
        self._view.remove(path)

    def rename(self, path: str, _: Any, dst: Any, **__: None) -> None:
        self._view.rename(path, absolute(self._view.cwd, os.fsdecode(dst)))

    def truncate(self, path: str, _: Any, length: int) -> None:
        _truncate(self._view.open(path, os.O_WRONLY), length)

    def utime(self, path: str, _: Any, times: Any = None, *, ns: Any = (0, 0), **__: object) -> None:
        self._view.set_time(path, round(times[1] * 10**9) if times else ns[1])

    def chmod(self, path: str, *_: object, **__: object) -> None:
        self._view.existing(path, writing=True)

    def link(self, path: str, *_: object, **__: object) -> None:
        self._view.note("link", path)
        raise failure(errno.ENOTSUP)

    replace = rename
    symlink = link
    unlink = remove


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
