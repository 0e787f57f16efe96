"""The terms in which the client and its jobs speak of files. This module runs in both.

A job knows only the paths that it was given. A call that needs another declared path ends with a request for it, and the
client sends the call again. Paths are the client's own, absolute and normalised.
"""

import stat
from collections.abc import Container, Iterator
from posixpath import dirname, join, normpath
from typing import NamedTuple

STORE = "shardy/given"  # the directory of the bodies and the indexes, beside the job's code
SHARED_INDEX = "shared"
CHUNK_INDEX = "chunk"
SETUP = -1  # the position under which a batch without calls reports
FILE_MODE = 0o666  # of a new file, before the umask
DIRECTORY_MODE = 0o777

# These say what a call needs to know about a path. CONTENT of a directory and LISTING of a file mean STATUS.
STATUS, CONTENT, LISTING = range(3)
Need = tuple[str, int]

PARENT = "/.."  # It follows an undeclared path that the job has taken to be a directory, and not a link.


class Change(NamedTuple):
    content: bytes | bool  # True for a new directory, and False for a removal
    # None keeps the permissions of an existing file, and a path takes those of the file that was renamed. If there is no
    # such file, both stand for the default.
    permissions: int | str | None = None
    atime_ns: int | None = None  # None stands for now.
    mtime_ns: int | None = None


class Entry(NamedTuple):
    """The status of a path, after following links."""

    mode: int = 0  # 0 if the path does not exist
    size: int = 0
    mtime_ns: int | None = None  # None if the call has changed it, or if it is a directory that other calls may change
    link: str = ""  # the final target, if the path is a link, which may be broken
    link_text: str = ""  # the result of readlink
    body: str = ""  # the name in STORE of a file's content, or of a directory's entries by name
    atime_ns: int | None = None  # if the call has set it
    mode_of: str = ""  # the path under which the call has written the file, unless it has decided on its permissions
    identity: str = ""  # equal for all names of a file; empty if that is the path itself
    time_of: str = ""  # the directory whose time the call has copied to this path, if the job does not know that time

    @property
    def is_present(self) -> bool:
        return bool(self.mode or self.link)


class FileReport(NamedTuple):
    """A call's dealings with files."""

    has_requests: bool  # The outcome is void.
    undeclared: dict[str, bool]  # the paths that the job has taken to be absent, and whether that was for writing
    changes: dict[str, Change]
    namesakes: list[str]  # the paths that the call has looked at after changing one that links may make the same file


def permitted(mode: int, umask: int) -> int:
    """Return the permissions that a worker gets for a mode.

    It cannot set the setuid, setgid or sticky bit, let everybody write against the umask, or take from the owner the access
    that a correction needs.
    """
    owner = stat.S_IRWXU if stat.S_ISDIR(mode) else stat.S_IRUSR
    return mode & 0o777 & ~(umask & stat.S_IWOTH) | owner


def absolute(directory: str, path: str) -> str:
    return "/" + normpath(join(directory, path)).lstrip("/")


def ancestors(path: str) -> Iterator[str]:
    """Yield the directories above an absolute path, from the nearest."""
    while path != (path := dirname(path)):
        yield path


def root_of(path: str, roots: Container[str]) -> str:
    """Return the nearest of the roots that is the path or lies above it, or ""."""
    return path if path in roots else next((above for above in ancestors(path) if above in roots), "")
