"""Advises on calls that have reached a limit of their job, in terms of the executor's arguments."""

import dataclasses
import re

from .._api._wire import Message
from .._errors import Failure
from .._pipelines._options import FUEL_PER_SECOND
from ._memory import larger_sizes, memory_of

MAX_FUEL = 10**14  # the most that a deployment allows by default

# The sandbox and the runtime end their messages with advice that names flags of the CLI.
_FLAG_ADVICE = re.compile(r"[:;][^:;\n]{0,40} --(memory|max-output|fuel)\b.*")


def lacked_memory(failure: Failure) -> bool:
    return failure.status in ("trap", "bad_output") and "--memory" in failure.cause + failure.stderr


def exceeded_workers(failure: Failure) -> bool:
    """Report whether the output was too large for all workers that were tried, which are tabs or of earlier releases."""
    return not failure.status and "larger than the worker can return" in failure.cause


def lacked_memory_for_output(failure: Failure) -> bool:
    """Report whether the call has ended, but its memory had no space for a further copy of its result."""
    return lacked_memory(failure) and "standard output does not fit" in failure.cause


def without_flags(failure: Failure) -> Failure:
    cause = _FLAG_ADVICE.sub("", failure.cause)
    return dataclasses.replace(failure, cause=cause, stderr=_FLAG_ADVICE.sub("", failure.stderr))


def memory_advice(template: Message) -> str:
    memory = memory_of(template)
    advice = f"the job has {memory >> 20} MiB of memory: divide the work into smaller calls"
    if sizes := larger_sizes(memory):
        return f"{advice}, or pass Executor(memory_bytes={sizes[0] >> 20} << 20) if the workers have that much"
    return advice


def failure_advice(failure: Failure, template: Message) -> str:
    """Return the text that follows the failure's cause."""
    if failure.status == "out_of_fuel":
        fuel = int(template["fuelLimit"])
        more = f", or pass Executor(options=shardy.Options(fuel={MAX_FUEL:g}))" if fuel < MAX_FUEL else ""
        if "segmentFuel" in template:  # MAX_FUEL does not apply, and the option fuel would not imply segments.
            more = f", or raise Options(time_limit=) above {fuel / FUEL_PER_SECOND:g}"
        return f"; divide the work into smaller calls{more}"
    if "'=fshardy/" in failure.stderr:
        return "; the Python runtime is too old for inputs and outputs: have the operator replace it"
    if lacked_memory(failure):
        return f"; {memory_advice(template)}"
    if failure.status == "bad_output":
        return "; return less from each call, or leave Options(max_output_bytes=) unset"
    return ""
