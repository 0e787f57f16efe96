"""Reads the files that an executor has declared. All data files that reach a job MUST pass through Declared.look and pack."""

import contextlib
import errno
import hashlib
import os
import stat
import sys
import tempfile
from collections.abc import Iterable
from typing import Any, NamedTuple

from .._analysis._secrets import MAX_SETTINGS_BYTES
from .._errors import TransferError
from .._functions._disclosure import Mode, is_credential_file
from .._job._file_protocol import CONTENT, LISTING, STATUS, STORE, Entry, absolute, ancestors, root_of
from .._job._site import SANDBOX_SITE
from .._values._codec import encode

Paths = Iterable[str | os.PathLike[str]]

PARTIAL_PREFIX = ".shardy-partial-"  # of an output that is being written
_ABSENCE = (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG)


class Item(NamedTuple):
    """A path as the client has found it. Items are equal only while the path is unchanged."""

    path: str
    entry: Entry
    real: str = ""  # the file to read for the body
    version: tuple[int, ...] = ()
    searched: bool = False  # The file stays here if it has a credential.
    listing: bytes = b""

    @property
    def size(self) -> int:
        return self.entry.size if self.real else len(self.listing)


def _cwd() -> str:
    try:
        return os.getcwd()
    except OSError:  # It has been removed.
        return "/"


def shown(path: str) -> str:
    """Return the literal with which the program would name a path."""
    return repr("." if path == _cwd() else path.removeprefix(_cwd() + "/"))


def _is_remote(path: str) -> bool:
    """Report whether looking at a path would contact a host, which a worker may have chosen."""
    return path.replace("\\", "/").startswith(("//", "/??/", "/net/"))


def may_exist(path: str) -> bool:
    return _is_remote(path) or os.path.lexists(path)


def is_plain_directory(path: str) -> bool:
    return not _is_remote(path) and not os.path.islink(path) and os.path.isdir(path)


def located(directory: str, name: str) -> str:
    """Return the absolute form of one of the program's names. It keeps its links, except for those before a ".." in it."""
    head, parent, tail = f"{os.path.join(directory, name)}/".rpartition("/../")
    return absolute(os.path.realpath(head + parent), tail.lstrip("/")) if parent else absolute(directory, name)


def _umask() -> int:
    """Find the umask without os.umask, which would change it for other threads."""
    with tempfile.TemporaryDirectory() as directory:
        os.mkdir(f"{directory}/new")
        return ~os.stat(f"{directory}/new").st_mode & 0o777


def advice(argument: str, path: str) -> str:
    """Say how to declare a path and those beside it, without suggesting that all of a project or a home be shared."""
    parent = os.path.dirname(path)
    is_wide = root_of(_cwd(), {parent}) or parent in ("/tmp", os.path.expanduser("~"))
    return f"add {shown(path if is_wide or _is_remote(path) or os.path.isdir(path) else parent)} to {argument}=[...]"


def client_path(name: str) -> str:
    """Return the existing path that a job without declared files has meant by a name, or "".

    Its working directory stands for the client's and for those of the user's modules.
    """
    places = (os.path.join(directory, name.removeprefix(SANDBOX_SITE)) for directory in ("", *sys.path))
    return next(map(os.path.abspath, filter(may_exist, places)), "")


def missing_file_advice(name: object) -> str:
    """Return the text that follows the message of a FileNotFoundError from such a job."""
    if not isinstance(name, str) or not name:
        return ""
    if path := client_path(name):
        return f"; a job has only the declared files: {advice('inputs', path)}, or to outputs=[...] if the call writes it"
    if os.path.dirname(name) and (path := client_path(os.path.dirname(name))):
        return f"; if the call creates this file, {advice('outputs', path)}"
    return ""


def _roots(argument: str, paths: Paths) -> list[str]:
    if isinstance(paths, str | bytes | os.PathLike):
        raise TypeError(f"{argument} is {paths!r}: pass a list")
    names = list(map(os.fsdecode, paths))
    if names and os.sep != "/":
        raise ValueError(f"{argument} is not available on Windows, whose paths would have another meaning in a job: use WSL")
    if "" in names:
        raise ValueError(f"{argument} has an empty path: write '.' for the working directory")
    return [located(os.getcwd(), name) for name in names]


class Declared:
    """The arguments inputs and outputs. Links among them are resolved once, so a later change cannot widen them."""

    def __init__(self, inputs: Paths, outputs: Paths, credentials: Mode) -> None:
        readable = _roots("inputs", inputs)
        self.outputs = _roots("outputs", outputs)
        self.writable = set(map(os.path.realpath, self.outputs))
        self.above_writable = {above for root in self.writable for above in ancestors(root)}
        self._readable = set(map(os.path.realpath, readable))
        # Calls may create the directories above an output, and so must be able to ask whether they exist.
        self._missing = {above for path in self.outputs for above in ancestors(path) if not os.path.lexists(above)}
        self.roots = {*readable, *self.outputs, *self._readable, *self.writable, *self._missing}
        home = os.path.expanduser("~")
        self.home = home if any(root_of(root, {home}) for root in self.roots) else ""  # The roots disclose it anyway.
        self.umask = _umask() if self.outputs else 0o022
        self._credentials = credentials
        for path in readable:
            if not os.path.exists(path) and not root_of(os.path.realpath(path), self.writable):
                raise FileNotFoundError(errno.ENOENT, "inputs must name existing files or directories", path)

    def look(self, path: str, need: int, named: bool = False) -> Item:
        """Return the item for a need, or raise TransferError. named says that the path is an argument of the call."""
        if not root_of(path, self.roots):
            raise TransferError(f"{shown(path)} is not declared: add {shown(path)} to inputs=[...]")
        try:
            return self._look(path, need, named)
        except OSError as error:
            if error.errno in _ABSENCE:
                return Item(path, Entry())
            raise TransferError(f"{shown(path)} cannot be read: {error.strerror}") from None

    def _look(self, path: str, need: int, named: bool) -> Item:
        real = os.path.realpath(path)
        link = self._link(path, real)
        if link.link and not os.path.lexists(real):
            return Item(path, link)
        root = root_of(real, self._readable)
        if not root and not root_of(real, self.writable) and not (need == STATUS and path in self._missing):
            through = "" if real == path else f" leads to {shown(real)}, which"
            raise TransferError(f"{shown(path)}{through} is not declared: {advice('inputs', real)}")
        status = os.lstat(real)
        if stat.S_ISLNK(status.st_mode):
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
        entry = self._entry(real, status, link, is_aliased=real != path)
        is_directory = stat.S_ISDIR(entry.mode)
        if need != (LISTING if is_directory else CONTENT):
            return Item(path, entry)
        entry = entry._replace(body=hashlib.sha256(os.fsencode(path)).hexdigest()[:32])
        if is_directory:
            return Item(path, entry, listing=encode(self._list(real, is_aliased=real != path)))
        if not root:
            raise TransferError(f"the content of {shown(path)} is needed, and outputs are not sent: {advice('inputs', path)}")
        if not stat.S_ISREG(entry.mode):
            raise TransferError(f"{shown(path)} is not a regular file: read it on the client")
        if "/." in real[len(root.rstrip("/")) :] and not named and self._credentials != "send":
            raise TransferError(f"{shown(path)} is hidden: if workers may read it, add {shown(real)} to inputs=[...], or pass credentials='send'")
        searched = self._credentials == "refuse" or (self._credentials == "warn" and real != root)
        return Item(path, entry, real, _version(status), searched)

    def _link(self, path: str, real: str) -> Entry:
        """Return the fields that describe a link. Its text is data too, so the link itself must be in a declared place."""
        if not os.path.islink(path):
            return Entry()
        directory = os.path.realpath(os.path.dirname(path))
        if path not in self.roots and not root_of(directory, self.roots):
            raise TransferError(f"{shown(path)} is in {shown(directory)}, which is not declared: {advice('inputs', directory)}")
        return Entry(link=real, link_text=os.readlink(path))

    def _list(self, directory: str, is_aliased: bool) -> dict[str, tuple[Any, ...] | None]:
        """Return the entries in the directory's own order. None stands for one that the job may not know about."""
        entries = dict.fromkeys(name for name in os.listdir(directory) if not name.startswith(PARTIAL_PREFIX))
        for name in entries:
            with contextlib.suppress(TransferError, OSError):
                path = os.path.join(directory, name)
                status = os.lstat(path)
                plain = self._entry(path, status, Entry(), is_aliased)
                entries[name] = tuple(self.look(path, STATUS).entry if stat.S_ISLNK(status.st_mode) else plain)
        return entries

    def _entry(self, real: str, status: os.stat_result, link: Entry, is_aliased: bool) -> Entry:
        entry = link._replace(mode=status.st_mode, mtime_ns=status.st_mtime_ns, identity=real if is_aliased else "")
        if not stat.S_ISDIR(status.st_mode):
            return entry._replace(size=status.st_size, identity=f"{status.st_dev} {status.st_ino}" if status.st_nlink > 1 else entry.identity)
        if real in self.above_writable or root_of(real, self.writable):  # Outputs change its time, which would prevent reuse.
            return entry._replace(mtime_ns=None)
        return entry


def _version(status: os.stat_result) -> tuple[int, ...]:
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _read(item: Item, limit: int) -> bytes | None:
    """Return the beginning of a file, or None if it has changed since the look. Raise TransferError if it must stay here."""
    try:
        with open(item.real, "rb", opener=lambda path, flags: os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)) as file:
            data = file.read(limit)
            if _version(os.fstat(file.fileno())) != item.version:
                return None
    except OSError as error:
        raise TransferError(f"{shown(item.path)} cannot be read: {error.strerror}") from None
    if len(data) != min(limit, item.size):
        raise TransferError(f"{shown(item.path)} does not have its stated size: read it on the client")
    if item.searched and is_credential_file(item.real, data):
        remedy = f"if workers may read it, add {shown(item.real)} to inputs=[...], without credentials='refuse'"
        raise TransferError(f"{shown(item.path)} seems to contain a credential: {remedy}")
    return data


def check(item: Item) -> None:
    """Raise TransferError if pack would refuse an item."""
    if item.real:
        _read(item, MAX_SETTINGS_BYTES + 1)


def pack(items: Iterable[Item]) -> tuple[dict[str, tuple[Any, ...]], dict[str, bytes]]:
    """Return the index and the files for a job. An item that cannot be read is left out, so a call that needs it asks again."""
    index = {}
    files = {}
    for item in sorted(items, key=lambda item: (item.path, item.entry.body)):
        with contextlib.suppress(TransferError):
            data = _read(item, item.size + 1) if item.real else item.listing
            if data is None:
                continue
            index[item.path] = tuple(item.entry)
            if item.entry.body:
                files[f"{STORE}/{item.entry.body}"] = data
    return index, files
