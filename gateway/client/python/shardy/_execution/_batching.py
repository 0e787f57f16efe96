"""Chooses the sizes of batches from the fuel of earlier ones.

Calls are sent in waves, each of which is a part of a pipeline. The first batches of a wave are its samples, and the next wave follows
once their fuel is known. Fuel is deterministic, sizes are powers of two, and a batch ends at a multiple of its size, so a
repeated run makes mostly the same chunks and reuses their verdicts.
"""

from collections.abc import Sequence
from dataclasses import dataclass

TARGET_FUEL = 10**10  # about 0.3 seconds
TARGET_OUTPUT_BYTES = 1 << 20
MAX_SIZE = 4096
GROWTH = 16
STALL = 0.5  # seconds after which a lane with cheap jobs stops waiting for its samples
FUEL_PER_SECOND = 3 * 10**10
FUEL_PER_SHARED_BYTE = 300  # Copying shared data into a job takes far more time than its fuel shows.
SAMPLES = 4
MAX_WIDTH = 1024
LAST_WAVE_CALLS = 256
SPLIT_WAYS = 16


@dataclass(frozen=True)
class Sample:
    calls: int  # 0 for the empty batch, which measures the cost of starting a job
    fuel: int
    output_bytes: int


@dataclass
class Sizer:
    """The batch size for one function."""

    fuel_limit: int
    shared_bytes: int = 0
    size: int = 1  # calls in a batch
    width: int = SAMPLES  # batches that may be sent before the next measurement
    sent: int = 0  # batches that were sent since the last measurement
    overhead: int | None = None  # the fuel of an empty batch

    def allowed(self, waiting: int) -> int:
        """Return the number of batches that may be sent now, given the number of waiting calls."""
        allowed = max(self.width - self.sent, 0)
        # The referee has time for few slow calls, and chooses them best once it knows them all. Further measurements
        # could save only a few jobs.
        if allowed and self.size == 1 and self.width > SAMPLES and waiting <= LAST_WAVE_CALLS:
            return waiting
        return allowed

    def start_cost(self) -> int:
        return (self.overhead or 0) + FUEL_PER_SHARED_BYTE * self.shared_bytes

    def stall_seconds(self) -> float:
        """Return how long to wait for samples. Each further small batch pays the whole cost of starting a job."""
        return STALL + 8 * self.start_cost() / FUEL_PER_SECOND

    def next_size(self, position: int) -> int:
        """Return the size of the batch that begins with the function's call of that number."""
        return self.size - position % self.size

    def observe(self, samples: Sequence[Sample]) -> None:
        """Take the samples of one wave into account."""
        self.overhead = next((sample.fuel for sample in samples if not sample.calls), self.overhead)
        self.sent = 0
        measured = [sample for sample in samples if sample.calls]
        if not measured:
            return
        overhead = self.overhead or 0
        # With slow imports, a batch must be long enough to pay for them. It still leaves a margin below the limit.
        target = min(max(TARGET_FUEL, 4 * self.start_cost()), (self.fuel_limit - overhead) // 8)
        fit = min(min(s.calls * target // max(s.fuel - overhead, 1), s.calls * TARGET_OUTPUT_BYTES // max(s.output_bytes, 1)) for s in measured)
        growth = GROWTH**2 if self.start_cost() > TARGET_FUEL else GROWTH
        proven = max(self.size, growth * max(sample.calls for sample in measured))
        size = 1 << max(min(fit, proven, MAX_SIZE), 1).bit_length() - 1
        if size > 2 * self.size and size < MAX_SIZE:
            self.width = SAMPLES
        else:
            self.width = min(4 * self.width, MAX_WIDTH)
        self.size = size

    def stalled(self, open_batches: int, capacity: int) -> None:
        """Allow more batches while samples are slow and workers may be idle."""
        self.sent = min(self.sent, self.width - min(max(capacity - open_batches, 0), MAX_WIDTH))


def split(calls: int) -> list[range]:
    """Divide a batch that has failed as a whole. An attempt may use all its fuel, so there are few levels."""
    step = -(-calls // SPLIT_WAYS)
    return [range(at, min(at + step, calls)) for at in range(0, calls, step)]
