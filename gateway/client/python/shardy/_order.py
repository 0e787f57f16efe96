"""Decides when a pipeline's results are delivered."""

from collections.abc import Iterator

from ._errors import CorrectedError
from ._results import Result

MAX_HELD_BYTES = 64 << 20


class Reorderer:
    """Holds results until they can be delivered. A failure is held to the end, because a later result may replace it."""

    def __init__(self, ordered: bool) -> None:
        self._ordered = ordered
        self._held: dict[int, Result] = {}
        self._held_bytes = 0
        self._next = 0  # With ordered, the chunks before this one have been delivered.

    def add(self, result: Result) -> None:
        if result.chunk < self._next:
            raise CorrectedError(
                f"the result of chunk {result.chunk} was delivered and then found to be wrong (job {result.job}): "
                "discard the results, and read them again after wait()"
            )
        self._remove(result.chunk)
        if self._held_bytes > MAX_HELD_BYTES:
            result._data = None  # It is downloaded when it is needed.
        self._held[result.chunk] = result
        self._held_bytes += len(result._data or b"")

    def ready(self, chunk: int) -> Iterator[Result]:
        """Yield the results that can be delivered now that the given chunk has one."""
        if not self._ordered:
            if self._held[chunk].ok:
                yield self._take(chunk)
            return
        while self._next in self._held and self._held[self._next].ok:
            self._next += 1
            yield self._take(self._next - 1)

    def rest(self, completed: bool) -> Iterator[Result]:
        """Yield the held results by chunk. Unless the pipeline has completed, omit failures and, with ordered, all that follow a gap."""
        for chunk in sorted(self._held):
            if completed:
                yield self._take(chunk)
            elif chunk in self._held:
                yield from self.ready(chunk)

    def _take(self, chunk: int) -> Result:
        result = self._held[chunk]
        self._remove(chunk)
        return result

    def _remove(self, chunk: int) -> None:
        if result := self._held.pop(chunk, None):
            self._held_bytes -= len(result._data or b"")
