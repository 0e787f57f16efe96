"""Lets a job build a large value straight from a file, without a copy of its encoding."""

import io


class Stored:
    """A range of a file."""

    def __init__(self, file: io.FileIO | io.BytesIO, offset: int, size: int) -> None:
        self.file = file
        self.offset = offset
        self.size = size

    def skip(self, count: int) -> "Stored":
        return Stored(self.file, self.offset + count, self.size - count)

    def read(self) -> bytes:
        self.file.seek(self.offset)
        data = self.file.read(self.size)
        self._check(len(data))
        return data

    def read_into(self, target: memoryview) -> None:
        self._check(len(target))
        self.file.seek(self.offset)
        self._check(self.file.readinto(target))

    def _check(self, size: int) -> None:
        if size != self.size:
            raise ValueError(f"a stored value has {size} bytes instead of {self.size}")
