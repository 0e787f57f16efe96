"""Decides which pieces of a call's encoded arguments become shared data, which is uploaded once.

Pieces are compared by content, and the job joins them before it decodes them. No decision here can therefore change
what a call receives, even if the program has changed an argument between two submissions.
"""

import heapq
import itertools
from collections.abc import Iterable, Sequence

from .._values._codec import LARGE_VALUE

MAX_ARGUMENT_BYTES = 12 << 20  # Larger arguments do not fit into a chunk.
FIRST_THRESHOLD = 256 << 10
MAX_SPANS = 64  # of one call
MAX_REMEMBERED = 1 << 14
MAX_KEPT_BYTES = 128 << 20


def cut(data: bytes, spans: Iterable[range]) -> list[tuple[bytes, bool]]:
    """Divide an encoding at both ends of its largest values. Return each piece, and whether it is exactly one value."""
    largest = set(heapq.nlargest(MAX_SPANS, spans, key=len))
    ends = {end for span in largest for end in (span.start, span.stop)}
    return [(data[start:stop], range(start, stop) in largest) for start, stop in itertools.pairwise(sorted({0, len(data), *ends}))]


class Repeats:
    """Remembers the large pieces of an executor's calls.

    Other shared data needs another pipeline, so sharing every repeated piece could cost one for each call, as it would
    for all pairs of some images. A combination of pieces is shared only once its repetitions have reached a threshold,
    which then doubles, up to the size at which a single call gets a pipeline anyway.
    """

    def __init__(self) -> None:
        self._threshold = FIRST_THRESHOLD
        self._seen: set[int] = set()  # the hashes of pieces
        self._wasted: dict[int, int] = {}  # the repeated bytes, by the hash of a combination
        self._kept: dict[bytes, bytes] = {}  # Open calls refer to one copy of a shared piece.

    def choose(self, pieces: Sequence[bytes]) -> list[bytes]:
        """Return the pieces of one call that are to be shared."""
        if len(self._seen) + len(self._wasted) > MAX_REMEMBERED:
            self._seen.clear()
            self._wasted.clear()
        large = [piece for piece in pieces if len(piece) >= LARGE_VALUE]
        repeated = [piece for piece in large if hash(piece) in self._seen]
        self._seen.update(map(hash, large))
        shared = repeated if self._is_worthwhile(repeated) else []
        if _size(pieces) - _size(shared) > MAX_ARGUMENT_BYTES:
            return large
        if shared and _size(self._kept) > MAX_KEPT_BYTES:
            self._kept.clear()
        return [self._kept.setdefault(piece, piece) for piece in shared]

    def _is_worthwhile(self, pieces: Sequence[bytes]) -> bool:
        key = hash(tuple(pieces))
        before = self._wasted.get(key, 0)
        self._wasted[key] = before + _size(pieces)
        if before < self._threshold <= self._wasted[key]:
            self._wasted[key] = MAX_ARGUMENT_BYTES  # It satisfies all later thresholds.
            self._threshold = min(2 * self._threshold, MAX_ARGUMENT_BYTES)
        return self._wasted[key] >= self._threshold


def _size(pieces: Iterable[bytes]) -> int:
    return sum(map(len, pieces))
