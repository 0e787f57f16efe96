"""Asks the orchestrator why a pipeline makes no progress."""

from .._api._channel import Channel
from .._api._stop import Stop
from .._api._waiting import Wait
from .._text import escape
from ._progress import read_progress

EXPLAIN_TIMEOUT = 3.5  # It is below NOTICE_DELAY, so that these calls cause no notices of their own.


def pipeline_wait(channel: Channel, pipeline: str) -> Wait:
    """Return the wait for a stream that follows a pipeline."""
    return Wait("results", lambda: f"pipeline {pipeline}: {escape(_cause(channel, pipeline))}")


def _cause(channel: Channel, pipeline: str) -> str:
    stop = Stop(EXPLAIN_TIMEOUT)
    request = {"pipeline": pipeline, "state": "JOB_STATE_OPEN", "pageSize": 1}
    jobs = channel.call("JobService/ListJobs", request, stop=stop).get("jobs")
    if jobs:
        lines = channel.call("JobService/ExplainJob", {"id": jobs[0]["id"]}, stop=stop).get("lines", [])
        if computed := next((line for line in lines if line.startswith("computed ")), ""):
            read_progress(channel, pipeline, stop)  # This warns of a state that is too large.
            return f"a chunk has {computed}; {_job_cause(lines)}"
        return _job_cause(lines)
    state = channel.call("PipelineService/GetPipeline", {"id": pipeline}, stop=stop)["pipeline"]
    if "sample" in state and state.get("settled") == state.get("chunks") and not state.get("moreChunks"):
        return f"the referee is checking a sample, and has computed {state['sample'].get('checked', 0)} chunks"
    return str(state.get("detail") or ("it needs more input" if state.get("moreChunks") else "it has no open job"))


def _job_cause(lines: list[str]) -> str:
    """Select the cause from the lines of ExplainJob, as the CLI does."""
    for beginning in ("the event log is away", "workers leave too early", "waiting for "):
        for line in lines:
            if line.startswith(beginning):
                return line
    if any(" is in the hands of worker " in line for line in lines):
        return "workers are computing it; a worker first downloads and compiles a module that is new to it"
    return next((line.removeprefix("open: ") for line in lines if line.startswith("open: ")), "a job has just ended")
