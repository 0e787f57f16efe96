"""The terms in which the client and its jobs speak of files. This module runs in both.

A job knows only the paths that it was given. A call that needs another declared path ends with a request for it, and the
client sends the call again. Paths are the client's own, absolute and normalised.
"""

from collections.abc import Container, Iterator
from posixpath import dirname, join, normpath
from typing import NamedTuple

STORE = "shardy/given"  # the directory of the bodies and the indexes, beside the job's code
SHARED_INDEX = "shared"
CHUNK_INDEX = "chunk"
SETUP = -1  # the position under which a batch without calls reports

# These say what a call needs to know about a path. CONTENT of a directory and LISTING of a file mean STATUS.
STATUS, CONTENT, LISTING = range(3)
Need = tuple[str, int]

# A change is a file's content and its time of modification (0 for now), True for a new directory or False for a removal.
Change = tuple[bytes, int] | bool


class Entry(NamedTuple):
    """The status of a path, after following links."""

    mode: int = 0  # 0 if the path does not exist
    size: int = 0
    mtime_ns: int = 0
    link: str = ""  # the target, if the path is a link
    body: str = ""  # the name in STORE of a file's content, or of a directory's entries by name


class FileReport(NamedTuple):
    """A call's dealings with files. If it has requests, its outcome is void."""

    requests: list[Need]
    undeclared: dict[str, bool]  # the paths that the job has taken to be absent, and whether that was for writing
    changes: dict[str, Change]


def absolute(directory: str, path: str) -> str:
    return "/" + normpath(join(directory, path)).lstrip("/")


def ancestors(path: str) -> Iterator[str]:
    """Yield the directories above an absolute path, from the nearest."""
    while path != (path := dirname(path)):
        yield path


def root_of(path: str, roots: Container[str]) -> str:
    """Return the nearest of the roots that is the path or lies above it, or ""."""
    return path if path in roots else next((above for above in ancestors(path) if above in roots), "")
