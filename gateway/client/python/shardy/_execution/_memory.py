"""Chooses the memory of an executor's jobs.

There are few sizes, because the orchestrator admits a module for each, and workers of earlier releases compile each.
"""

from .._api._wire import Message
from .._errors import TransferError
from .._pipelines._limits import MAX_SHARED_BYTES

FREE_FILE_BYTES = 16 << 20  # Files up to this size fit into the runtime's memory.
COMMON_MEMORY = 512 << 20  # Deployments of all releases allow so much by default.
MAX_MEMORY = 3584 << 20
GROWTH = 4  # Each attempt with too little memory is paid, so the steps are large.
_LARGE_SIZES = (COMMON_MEMORY, 1 << 30, 2 << 30, MAX_MEMORY)


def memory_of(template: Message) -> int:
    """Return the memory of a JobSpec, or 0 if it is so small that every worker has it."""
    return int(template.get("minMemoryBytes", 0))


def memory_for(default: int, shared_bytes: int, value_bytes: int) -> int:
    """Return the memory for a job's shared data, of which value_bytes are encoded values."""
    if shared_bytes <= FREE_FILE_BYTES:
        return default
    # A job holds its shared data as its input and as files. It then decodes the values, and saves the state of globals.
    needed = 2 * shared_bytes + 2 * value_bytes
    ample = min(default + needed, COMMON_MEMORY)
    return min(1 << (max(default, ample, needed) - 1).bit_length(), MAX_MEMORY)


def check_fit(name: str, shared_bytes: int, largest_value: int, fixed_memory: int) -> None:
    """Raise TransferError for data that the job cannot hold. fixed_memory is the user's choice, or 0."""
    has = f"{name} has {shared_bytes >> 20} MiB of arguments, globals and files"
    if shared_bytes > MAX_SHARED_BYTES:
        raise TransferError(f"{has}, and the limit is {MAX_SHARED_BYTES >> 20}: give each call only its own data")
    least = 2 * shared_bytes + largest_value  # while the job reads that value from its file
    if fixed_memory and least > fixed_memory:
        cause = f"which need at least {least >> 20} MiB of memory, and its jobs have {fixed_memory >> 20}"
        raise TransferError(f"{has}, {cause}: raise or omit Executor(memory_bytes=)")


def larger_sizes(memory: int) -> list[int]:
    """Return the sizes with which to repeat a call that has run out of memory, from the best to the smallest."""
    return [size for size in reversed(_LARGE_SIZES) if memory < size <= max(GROWTH * memory, COMMON_MEMORY)]
