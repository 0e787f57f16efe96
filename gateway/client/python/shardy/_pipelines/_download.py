"""Downloads a job's output, and checks it against its hash."""

import contextlib
import hashlib
import io
import os
from collections.abc import Iterator
from typing import BinaryIO

from .._api._channel import Channel
from .._api._stop import Stop
from .._api._wire import BlobRef, bytes_field, number_field
from .._errors import DataError
from ._limits import has_blocks

_DATA = "1"  # the number of the field DownloadResultResponse.data


def read(channel: Channel, job: str, ref: BlobRef, stop: Stop) -> bytes:
    buffer = io.BytesIO()  # Unlike a bytearray, it becomes bytes without a copy.
    write(channel, job, ref, stop, buffer)
    return buffer.getvalue()


def write(channel: Channel, job: str, ref: BlobRef, stop: Stop, file: BinaryIO) -> None:
    """Write the output to an empty file. After an error, the file's content MUST NOT be used."""
    digest = hashlib.sha256()
    size = 0

    def request() -> bytes:
        return bytes_field(1, job.encode()) + number_field(2, size)

    with contextlib.closing(channel.stream("JobService/DownloadResult", request, stop)) as messages:
        for message in messages:
            if message is not None:
                data = message.get(_DATA, b"")
                size += len(data)
                if size > ref.size:
                    break
                digest.update(data)
                file.write(data)
            elif size == ref.size:  # Only the end of the stream was lost.
                break
            elif size and not has_blocks(channel, stop):  # An earlier release always starts at the beginning.
                digest = hashlib.sha256()
                size = 0
                file.seek(0)
    require(BlobRef(digest.digest(), size), job, ref)


def require(found: BlobRef, job: str, ref: BlobRef) -> None:
    if found != ref:
        raise DataError(f"the output of job {job} does not match its hash {ref.sha256.hex()}: it was corrected or damaged, so read the results again")


@contextlib.contextmanager
def replacing(path: str | os.PathLike[str]) -> Iterator[BinaryIO]:
    """Yield a new file, which takes the place of path unless the block raises an exception."""
    target = os.path.realpath(path)
    if os.path.lexists(target) and not os.path.isfile(target):
        raise ValueError(f"{os.fspath(path)} is not a regular file: name one, or use the attribute data")
    partial = os.path.join(os.path.dirname(target), f".shardy-partial-{os.urandom(8).hex()}")
    try:
        with open(partial, "xb") as file:
            if os.path.exists(target):
                os.chmod(partial, os.stat(target).st_mode & 0o777)
            yield file
        os.replace(partial, target)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.remove(partial)
