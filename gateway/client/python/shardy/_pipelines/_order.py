"""Decides when a pipeline's results are delivered."""

from collections.abc import Iterator

from .._errors import CorrectedError
from ._results import Result

MAX_HELD_BYTES = 64 << 20


class HeldResults(dict[int, Result]):
    """The latest result of each chunk, with about MAX_HELD_BYTES of their outputs. Only put and take may change it."""

    _bytes = 0

    def put(self, result: Result) -> None:
        if result.chunk in self:
            self.take(result.chunk)
        if self._bytes > MAX_HELD_BYTES:
            result._data = None  # It is downloaded when it is needed.
        self[result.chunk] = result
        self._bytes += len(result._data or b"")

    def take(self, chunk: int) -> Result:
        result = self.pop(chunk)
        self._bytes -= len(result._data or b"")
        return result


class Reorderer:
    """Holds results until they can be delivered. A failure is held to the end, because a later result may replace it."""

    def __init__(self, pipeline: str, ordered: bool) -> None:
        self._pipeline = pipeline
        self._ordered = ordered
        self._held = HeldResults()
        self._next = 0  # With ordered, the chunks before this one have been delivered.

    def add(self, result: Result) -> None:
        if result.chunk < self._next:
            raise CorrectedError(
                f"the result of chunk {result.chunk} was delivered and then found to be wrong (job {result.job}): "
                "discard the results, and read them again after wait()",
                chunks=[(self._pipeline, result.chunk)],
            )
        self._held.put(result)

    def ready(self, chunk: int) -> Iterator[Result]:
        """Yield the results that can be delivered now that the given chunk has one."""
        if not self._ordered:
            if self._held[chunk].ok:
                yield self._held.take(chunk)
            return
        while self._next in self._held and self._held[self._next].ok:
            self._next += 1
            yield self._held.take(self._next - 1)

    def rest(self, completed: bool) -> Iterator[Result]:
        """Yield the held results by chunk. Unless the pipeline has completed, omit failures and, with ordered, all that follow a gap."""
        for chunk in sorted(self._held):
            if completed:
                yield self._held.take(chunk)
            elif chunk in self._held:
                yield from self.ready(chunk)
