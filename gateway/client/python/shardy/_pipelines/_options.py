"""The options of a submission."""

import math
from dataclasses import dataclass

from .._api._wire import Message

FUEL_PER_SECOND = 10**10  # the rate of a job's clocks


@dataclass(frozen=True, kw_only=True)
class Options:
    """The owner, limits and verification of work. A zero or an empty string selects the deployment's value."""

    name: str = ""
    title: str = ""  # Workers show it to their owners, whereas the name stays private.
    tenant: str = ""
    pool: str = ""  # Only members of this pool receive the work.
    priority: int = 0
    fuel: int | float = 0  # for each chunk; a whole number, which may be written as 1e12
    time_limit: float = 0  # sets fuel in seconds, at 1e10 a second
    segment: float | None = None  # seconds between saved states, or 0 for none; by default 120 if time_limit exceeds 300
    max_output_bytes: int = 0  # for each chunk; by default as much as its job's memory holds
    min_tier: int = 0
    reuse: bool = True  # A chunk takes the tenant's earlier verdict for the same computation.
    redundancy: int = 0  # 1 requires max_wrong_per_million.
    margin: int = 0
    max_replicas: int = 0
    max_wrong_per_million: int = 0  # A pipeline completes only when the referee's sample has established this bound.
    wait_for_check: bool = False  # Results wait for the referee's first check even if that needs hours more.
    value: int = 0
    in_turn: bool = False

    def __post_init__(self) -> None:
        fuel_limit(self.fuel, self.time_limit)
        if self.segment is not None and not 0 <= self.segment < 1e9:
            raise ValueError(f"segment is {self.segment}: want a number of seconds, or 0 for no segments")


def fuel_limit(fuel: int | float, time_limit: float) -> int:
    if fuel and time_limit:
        raise ValueError("fuel and time_limit set the same limit: pass one of them")
    if not 0 <= time_limit < 1e9:
        raise ValueError(f"time_limit is {time_limit}: want a number of seconds that is not negative")
    if not 0 <= fuel < 1 << 64 or fuel != int(fuel):
        raise ValueError(f"fuel is {fuel}: want a whole number that is not negative")
    return int(fuel) or math.ceil(time_limit * FUEL_PER_SECOND)


def pipeline_spec(options: Options, template: Message) -> Message:
    """Return the PipelineSpec of one stage with the given JobSpec."""
    job = {**template, "priority": options.priority, "minTier": options.min_tier}
    if options.title:
        job["title"] = options.title
    if fuel := fuel_limit(options.fuel, options.time_limit):
        job["fuelLimit"] = str(fuel)
    if options.max_output_bytes:
        job["output"] = {"maxBytes": options.max_output_bytes}
    policy = {
        "redundancy": options.redundancy,
        "margin": options.margin,
        "maxReplicas": options.max_replicas,
        "maxWrongPerMillion": options.max_wrong_per_million,
        "value": options.value,
        "inTurn": options.in_turn,
    }
    stage = {"template": job, "policy": policy}
    return {"name": options.name, "tenant": options.tenant, "pool": options.pool, "noReuse": not options.reuse, "stages": [stage]}
