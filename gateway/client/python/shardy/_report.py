"""Says how well work was checked."""

import threading
from dataclasses import dataclass, replace

from ._process import PerProcess
from ._wire import Message

UNBOUNDED = 1_000_000
WEAKEST_BOUND = 990_000  # As in the orchestrator's statements, a higher bound counts as none.
VOTES_ALONE = "checked no chunk at random: the result rests on votes alone"

_WARNING = "results rest on votes alone, because "
_REQUEST_BOUND = "pass options=shardy.Options(max_wrong_per_million=50_000) to wait for a bound of 5%"
TOO_FEW_CHECKS = f"{_WARNING}the referee has checked too few of them: {_REQUEST_BOUND}"
NOT_COMPLETED = f"{_WARNING}their pipeline did not complete: let all calls finish, or {_REQUEST_BOUND}"
NO_SAMPLE = f"{_WARNING}the deployment or the pool takes no samples: ask its operator to enable the referee"


@dataclass(frozen=True)
class Report:
    """The referee's checks of a pipeline. It claims no bound until the pipeline has completed."""

    chunks: int = 0  # including those that have failed
    checked: int = 0  # those that the referee has computed, for any reason
    sampled: int = 0  # those in the random sample on which the bound rests
    wrong: int = 0  # results that were replaced
    recomputed: int = 0  # times that a chunk was given to other workers, because one of its workers was caught
    caught_workers: int = 0
    max_wrong_per_million: int = UNBOUNDED  # 0 if the referee has computed every chunk
    confidence_percent: int = 0
    omitted: int = 0  # chunks that have failed
    unconfirmed_omissions: int = 0  # those whose failure the referee has not confirmed


def parse_report(message: Message, completed: bool) -> Report:
    return Report(
        chunks=message.get("chunks", 0),
        checked=message.get("checked", 0),
        sampled=message.get("sampled", 0),
        wrong=message.get("wrong", 0),
        recomputed=message.get("recomputed", 0),
        caught_workers=message.get("caughtWorkers", 0),
        max_wrong_per_million=message.get("maxWrongPerMillion", 0) if completed and message.get("sampled") else UNBOUNDED,
        confidence_percent=message.get("confidencePercent", 0),
        omitted=message.get("omitted", 0),
        unconfirmed_omissions=message.get("unconfirmedOmissions", 0),
    )


def warning_for(report: Report | None) -> str:
    """Return the text of the VerificationWarning for a pipeline that has completed, or "" if it needs none."""
    if report is None:
        return NO_SAMPLE
    return TOO_FEW_CHECKS if report.chunks and report.max_wrong_per_million > WEAKEST_BOUND else ""


class Totals:
    """Combines the reports of an executor's pipelines. It is safe for concurrent use.

    Each bound holds with its own confidence, so the totals claim only the weakest one, and claim it for each pipeline.
    """

    def __init__(self) -> None:
        self._lock = PerProcess(threading.Lock)  # It guards the fields below.
        self._pipelines = 0
        self._unbounded = 0  # pipelines that have not completed, or have too few sampled chunks
        self._void = False
        self._sum = Report(max_wrong_per_million=0, confidence_percent=100)

    def void(self) -> None:
        """Claim no bound, because the jobs run unchecked bytecode. A later policy may still give them a sample."""
        with self._lock.get():
            self._void = True

    def submitted(self, chunks: int) -> None:
        with self._lock.get():
            self._pipelines += 1
            self._unbounded += 1
            self._sum = replace(self._sum, chunks=self._sum.chunks + chunks)

    def added(self, chunks: int) -> None:
        """Count further chunks of a submitted pipeline."""
        with self._lock.get():
            self._sum = replace(self._sum, chunks=self._sum.chunks + chunks)

    def ended(self, chunks: int, report: Report | None) -> None:
        """Add the report of a pipeline for which so many chunks were counted."""
        if report is None:
            return
        with self._lock.get():
            old = self._sum
            self._unbounded -= report.max_wrong_per_million <= WEAKEST_BOUND
            self._sum = Report(
                chunks=old.chunks - chunks + report.chunks,
                checked=old.checked + report.checked,
                sampled=old.sampled + report.sampled,
                wrong=old.wrong + report.wrong,
                recomputed=old.recomputed + report.recomputed,
                caught_workers=max(old.caught_workers, report.caught_workers),
                max_wrong_per_million=max(old.max_wrong_per_million, report.max_wrong_per_million),
                confidence_percent=min(old.confidence_percent, report.confidence_percent),
                omitted=old.omitted + report.omitted,
                unconfirmed_omissions=old.unconfirmed_omissions + report.unconfirmed_omissions,
            )

    def warning_for(self, report: Report | None) -> str:
        """Like the function of that name, but a sample does not count if the bytecode had none."""
        with self._lock.get():
            return warning_for(None if self._void else report)

    def report(self) -> Report:
        with self._lock.get():
            if self._void or self._unbounded or not self._pipelines:
                return replace(self._sum, max_wrong_per_million=UNBOUNDED, confidence_percent=0)
            return self._sum

    def statement(self) -> str:
        with self._lock.get():
            total = self._sum
            checked = f"checked {total.sampled:,} of {total.chunks:,} chunks"
            if not total.sampled:
                text = VOTES_ALONE
            elif self._void:
                text = f"{checked} at random, but not the bytecode that they run: the result rests on votes alone"
            elif self._unbounded and self._pipelines == 1:
                text = f"{checked} at random, which gives no bound: the result rests on votes alone"
            elif self._unbounded:
                text = f"{checked} at random: the results of {self._unbounded:,} of {self._pipelines:,} pipelines rest on votes alone"
            elif total.max_wrong_per_million:
                bound = f"fewer than {total.max_wrong_per_million / 10_000:g}% are wrong"
                bound += f", with {total.confidence_percent}% confidence"
                if self._pipelines > 1:
                    bound = f"in each pipeline, {bound} for that pipeline"
                text = f"{checked} at random, 0 wrong: {bound}"
            elif total.unconfirmed_omissions:
                text = f"{checked}, 0 wrong"
            else:
                text = f"{checked}, 0 wrong: the referee has confirmed them all"
        if total.unconfirmed_omissions:
            text += f"; {total.omitted:,} failed, and the referee has not confirmed {total.unconfirmed_omissions:,} of these failures"
        return f"{text}; earlier, replaced {total.wrong:,} of the results" if total.wrong else text
