"""The sizes of inputs and outputs that a deployment allows."""

from dataclasses import dataclass

from .._api._channel import Channel
from .._api._stop import Stop
from .._api._wire import Message

# Every release transfers content of this size in one piece. It is also the output limit of a job that sets none.
WHOLE_BYTES = 16 << 20
MAX_SHARED_BYTES = 1 << 30  # of one job
OUTPUT_RESERVE = 16 << 20  # A program with a large input keeps this much of its memory for the output.


def has_blocks(channel: Channel, stop: Stop) -> bool:
    """Report whether the orchestrator accepts large content in blocks, and can resume its download."""
    return bool(channel.call("SystemService/GetStatus", {}, stop=stop, patient=True).get("blocks"))


@dataclass(frozen=True)
class Limits:
    """The largest input and output of a job, in bytes. Without blocks, neither exceeds WHOLE_BYTES."""

    blocks: bool
    input_bytes: int
    output_bytes: int

    @staticmethod
    def read(channel: Channel, stop: Stop) -> "Limits":
        blocks = has_blocks(channel, stop)
        policy = channel.call("SystemService/GetPolicy", {}, stop=stop, patient=True)["policy"]
        sizes = (int(policy.get(name, WHOLE_BYTES)) for name in ("maxInputBytes", "maxOutputBytes"))
        return Limits(blocks, *(size if blocks else min(size, WHOLE_BYTES) for size in sizes))

    def largest_output(self, memory_bytes: int) -> int:
        """Return the output limit for a job with so much memory. 0 stands for an unknown memory."""
        return min(self.output_bytes, max(memory_bytes, WHOLE_BYTES)) if memory_bytes else self.output_bytes

    def input_refusal(self, size: int, memory_bytes: int, shared_bytes: int) -> str:
        """Say why a job cannot have an input above WHOLE_BYTES, or return "". memory_bytes is as for largest_output."""
        if not self.blocks:
            return f"this release of the orchestrator accepts {WHOLE_BYTES}: upgrade it"
        if size > self.input_bytes:
            return f"the policy's max_input_bytes is {self.input_bytes}: have the operator raise it"
        if memory_bytes and size + shared_bytes + OUTPUT_RESERVE > memory_bytes:
            return f"the program has {memory_bytes >> 20} MiB of memory, which also holds its data and output: admit it with more memory_bytes"
        return ""


def with_default_output(template: Message, limit: int) -> Message:
    """Return a JobSpec that allows an output of a size that the user has not chosen. Workers with a lower limit get it too."""
    if limit <= WHOLE_BYTES:
        return template
    return {**template, "output": {"maxBytes": limit, "maxBytesIsDefault": True}}
