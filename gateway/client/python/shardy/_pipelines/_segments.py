"""Decides whether work runs in segments, as the CLI does."""

import functools
import math
from collections.abc import Callable

from .._api._channel import Channel, log
from .._api._stop import Stop
from .._api._wire import Message
from .._errors import APIError, FailedPreconditionError, InvalidArgumentError
from ._options import FUEL_PER_SECOND, Options, fuel_limit

MAX_WHOLE_SECONDS = 300  # A longer time_limit implies segments.
SEGMENT_SECONDS = 120
MAX_SEGMENTS = 1 << 16


def obstacle(cause: str) -> APIError:
    return FailedPreconditionError(cause, "failed_precondition", "NO_SEGMENTS")


def with_segments(channel: Channel, options: Options, template: Callable[[bool], Message], stop: Stop) -> Message:
    """Return a JobSpec with the segments that the options request or imply. template's argument selects the resumable module.

    Work that cannot have them is refused in the first case, and runs whole with a warning in the second.
    """
    implied = options.segment is None and options.time_limit > MAX_WHOLE_SECONDS
    if not implied and not options.segment:
        return template(False)
    policy = channel.call("SystemService/GetPolicy", {}, stop=stop, patient=True)["policy"]
    try:
        if policy.get("standard", {}).get("maxWrongPerMillion"):
            raise obstacle("the deployment's policy has an allowance (max_wrong_per_million)")
        return {**template(True), "segmentFuel": str(_segment_fuel(options, int(policy["maxFuel"])))}
    except APIError as error:
        # An orchestrator of an earlier release refuses the unknown setting as invalid.
        if not isinstance(error, InvalidArgumentError) and error.reason not in ("UPGRADING", "NO_SEGMENTS"):
            raise
        cause = str(error)
    whole = template(False)  # If this fails too, the segments were not the cause.
    if not implied:
        raise obstacle(f"segments are impossible: {cause}; Options(segment=0) runs each chunk whole")
    warn_once(f"the work runs without segments, so a chunk starts again if its worker leaves: {cause}")
    return whole


def _segment_fuel(options: Options, max_fuel: int) -> int:
    if options.segment:
        return math.ceil(options.segment * FUEL_PER_SECOND)
    shortest = fuel_limit(options.fuel, options.time_limit) // MAX_SEGMENTS + 1
    return min(max(SEGMENT_SECONDS * FUEL_PER_SECOND, shortest), max_fuel)


@functools.lru_cache(maxsize=256)
def warn_once(message: str) -> None:
    log.warning("%s", message)
