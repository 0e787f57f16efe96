"""Chooses the memory of an executor's jobs.

There are few sizes, because the orchestrator admits a module for each, and workers of earlier releases compile each.
"""

from .._api._wire import Message
from .._errors import TransferError
from .._pipelines._limits import MAX_SHARED_BYTES

FREE_FILE_BYTES = 16 << 20  # Files up to this size fit into the runtime's memory.
COMMON_MEMORY = 512 << 20  # Deployments of all releases allow so much by default.
LARGE_MEMORY = 2 << 30  # Few workers offer more, so a job starts with more only if it has to.
MAX_MEMORY = 3584 << 20
RUNTIME_BYTES = 48 << 20  # The interpreter with NumPy, its library and the space for the output take this much.
FILE_SLACK = 32  # A job's file system needs one free byte for so many that it stores.
GROWTH = 4  # Each attempt with too little memory is paid, so the steps are large.
_LARGE_SIZES = (COMMON_MEMORY, 1 << 30, LARGE_MEMORY, MAX_MEMORY)


def memory_of(template: Message) -> int:
    """Return the memory of a JobSpec, or 0 if it is so small that every worker has it."""
    return int(template.get("minMemoryBytes", 0))


def memory_for(default: int, shared_bytes: int, value_bytes: int, direct_bytes: int = 0) -> int:
    """Return the memory for a job's shared data.

    Of that data, value_bytes are encoded values. Of those, direct_bytes are arguments that become bytes or arrays directly.
    """
    if shared_bytes <= FREE_FILE_BYTES:
        return default
    # A job holds its shared data as its input and as files. It then decodes the values, and saves the state of globals.
    needed = max(2 * shared_bytes + 2 * (value_bytes - direct_bytes), _least_memory(shared_bytes, 0))
    wanted = needed + direct_bytes  # The function is likely to compute another value of its argument's size.
    if wanted > LARGE_MEMORY >= needed:
        return LARGE_MEMORY
    ample = min(default + wanted, COMMON_MEMORY)
    return min(1 << (max(default, ample, wanted) - 1).bit_length(), MAX_MEMORY)


def _least_memory(shared_bytes: int, largest_encoded: int) -> int:
    """Return the memory without which a job cannot read its data. The input occupies a part of it throughout."""
    files = shared_bytes + shared_bytes // FILE_SLACK
    return RUNTIME_BYTES + shared_bytes + max(files, 2 * largest_encoded)


def check_fit(name: str, shared_bytes: int, largest_encoded: int, fixed_memory: int) -> None:
    """Raise TransferError for data that the job cannot hold.

    largest_encoded is the size of the largest value that the job decodes from a copy. fixed_memory is the user's choice, or 0.
    """
    has = f"{name} has {shared_bytes >> 20} MiB of arguments, globals and files"
    if shared_bytes > MAX_SHARED_BYTES:
        raise TransferError(f"{has}, and the limit is {MAX_SHARED_BYTES >> 20}: give each call only its own data")
    least = _least_memory(shared_bytes, largest_encoded)
    if fixed_memory and shared_bytes > FREE_FILE_BYTES and least > fixed_memory:
        cause = f"which need at least {-(-least >> 20)} MiB of memory, and its jobs have {fixed_memory >> 20}"
        raise TransferError(f"{has}, {cause}: raise or omit Executor(memory_bytes=)")


def larger_sizes(memory: int) -> list[int]:
    """Return the sizes with which to repeat a call that has run out of memory, from the best to the smallest."""
    return [size for size in reversed(_LARGE_SIZES) if memory < size <= max(GROWTH * memory, COMMON_MEMORY)]
