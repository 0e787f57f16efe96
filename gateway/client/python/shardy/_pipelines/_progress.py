"""The state of a pipeline."""

from dataclasses import dataclass

from .._api._channel import Channel
from .._api._stop import Stop
from .._api._wire import Message, enum_name
from .._text import escape
from ._options import FUEL_PER_SECOND
from ._report import VOTES_ALONE, Report, parse_report
from ._segments import warn_once


@dataclass(frozen=True)
class Progress:
    """The state of a pipeline. The counts of chunks refer to its current stage."""

    state: str  # "running", "completed", "failed" or "cancelled"
    chunks: int
    settled: int
    failed: int
    reused: int
    more_chunks: bool  # The input is not complete yet.
    resumable: bool
    detail: str
    report: Report | None = None  # None if the pipeline has no sample
    statement: str = ""  # the report in words, once the pipeline has ended
    max_wrong_per_million: int = 0  # the bound that the sample must establish, if any
    estimate: str = ""  # the approximate cost of that bound
    computed: tuple[tuple[int, float], ...] = ()  # up to 100 open chunks in segments, each with its seconds so far
    segment_warning: str = ""  # set if a chunk cannot stop, or its state was too large to move
    check_due: float = 0  # set while the results are offered unchecked: the estimated end of the first check, as a time.time()
    unchecked_output_changed: bool = False  # Results that were read unchecked are wrong.


def parse_progress(pipeline: Message) -> Progress:
    """Convert a Pipeline message. Every way to follow a pipeline calls this, so it also logs the warning."""
    if warning := escape(pipeline.get("segmentWarning", "")):
        warn_once(f"pipeline {escape(pipeline['id'])}: {warning}")
    state = enum_name(pipeline.get("state"), "PIPELINE_STATE_")
    return Progress(
        state=state,
        chunks=pipeline.get("chunks", 0),
        settled=pipeline.get("settled", 0),
        failed=pipeline.get("failed", 0),
        reused=pipeline.get("reused", 0),
        more_chunks=pipeline.get("moreChunks", False),
        resumable=pipeline.get("resumable", False),
        detail=escape(pipeline.get("detail", "")),
        report=parse_report(pipeline["sample"], state == "completed") if "sample" in pipeline else None,
        statement=escape(pipeline.get("statement", VOTES_ALONE if state == "completed" else "")),
        max_wrong_per_million=pipeline.get("requestedMaxWrongPerMillion", 0),
        estimate=escape(pipeline.get("estimate", "")),
        computed=tuple((chunk.get("chunk", 0), int(chunk.get("fuel", 0)) / FUEL_PER_SECOND) for chunk in pipeline.get("progress", ())),
        segment_warning=warning,
        check_due=int(pipeline.get("checkDueUs", 0)) / 1e6,
        unchecked_output_changed=pipeline.get("uncheckedOutputChanged", False),
    )


def read_progress(channel: Channel, pipeline: str, stop: Stop) -> Progress:
    return parse_progress(channel.call("PipelineService/GetPipeline", {"id": pipeline}, stop=stop, patient=True)["pipeline"])
