"""Says how well work was checked."""

import math
import threading
from dataclasses import dataclass, replace

from .._api._wire import Message
from .._process import PerProcess

UNBOUNDED = 1_000_000
WEAKEST_BOUND = 990_000  # As in the orchestrator's statements, a higher bound counts as none.
PIPELINE_RISK = 0.05  # the probability that the bound of one pipeline is false
LATER_RISK = 0.01  # In a combined bound, all pipelines after the first share this risk.
COMBINED_CONFIDENCE_PERCENT = round(100 * (1 - PIPELINE_RISK - LATER_RISK))
AGREED = "independent workers agreed on the results; the referee's bound is for the case that they collude: "
VOTES_ALONE = "checked no chunk at random: the result rests on votes alone"

_SUMMED = ("checked", "sampled", "wrong", "recomputed", "omitted", "unconfirmed_omissions")  # fields of Report
_WARNING = "results rest on votes alone, because "
_REQUEST_BOUND = "pass options=shardy.Options(max_wrong_per_million=50_000) to wait for a bound of 5%"
TOO_FEW_CHECKS = f"{_WARNING}the referee has checked too few of them: {_REQUEST_BOUND}"
NOT_COMPLETED = f"{_WARNING}their pipeline did not complete: let all calls finish, or {_REQUEST_BOUND}"
NO_SAMPLE = f"{_WARNING}the deployment or the pool takes no samples: ask its operator to enable the referee"
CAUGHT = (
    "a worker was caught, and may have falsified unchecked results that can no longer be corrected: "
    f"repeat the calls, and {_REQUEST_BOUND}"
)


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
    combined_wrong_per_million: int = UNBOUNDED  # the bound for the chunks of all pipelines together


def parse_report(message: Message, completed: bool) -> Report:
    bound = message.get("maxWrongPerMillion", 0) if completed and message.get("sampled") else UNBOUNDED
    return Report(
        chunks=message.get("chunks", 0),
        checked=message.get("checked", 0),
        sampled=message.get("sampled", 0),
        wrong=message.get("wrong", 0),
        recomputed=message.get("recomputed", 0),
        caught_workers=message.get("caughtWorkers", 0),
        max_wrong_per_million=bound,
        combined_wrong_per_million=bound,
        confidence_percent=message.get("confidencePercent", 0),
        omitted=message.get("omitted", 0),
        unconfirmed_omissions=message.get("unconfirmedOmissions", 0),
    )


def warning_for(report: Report | None) -> str:
    """Return the text of the VerificationWarning for a pipeline that has completed, or "" if it needs none."""
    if report is None:
        return NO_SAMPLE
    return TOO_FEW_CHECKS if report.chunks and report.max_wrong_per_million > WEAKEST_BOUND else ""


def most_wrong(report: Report, number: int) -> int:
    """Return the most wrong chunks that a combined bound allows a pipeline. number counts the submissions from 1.

    The risks of all pipelines add up, and workers can influence how many there are. The first therefore keeps its
    risk, and number j gets LATER_RISK / (j (j-1)), which sums to less than LATER_RISK however many follow.

    A sample that misses B wrong chunks with probability r misses t B of them with at most r^t. Every draw has
    r <= PIPELINE_RISK, so multiplying its bound by t multiplies its risk by at most PIPELINE_RISK^(t-1). The rest of the
    proof is that of actors/verification/sample. It does not need the pipelines to be independent.
    """
    if not report.sampled:
        return report.chunks
    risk = PIPELINE_RISK if number == 1 else LATER_RISK / (number * (number - 1))
    bound = report.max_wrong_per_million * report.chunks // UNBOUNDED
    widened = math.ceil(bound * math.log(risk, PIPELINE_RISK))
    return min(max(widened - 1, 0), report.chunks - report.checked)


def _describe_bound(per_million: int, confidence_percent: int) -> str:
    return f"fewer than {per_million / 10_000:g}% are wrong, with {confidence_percent}% confidence"


class Totals:
    """Combines the reports of an executor's pipelines. It is safe for concurrent use."""

    def __init__(self) -> None:
        self._lock = PerProcess(threading.Lock)  # It guards the fields below.
        self._pipelines = 0
        self._unbounded = 0  # pipelines that have not completed, or have too few sampled chunks
        self._unagreed = 0  # pipelines that were not checked in full, and whose statements do not begin with AGREED
        self._right = 0  # the least number of right chunks, according to most_wrong
        self._unchecked = False  # A pipeline has ended with chunks that the referee has not computed.
        self._void = False
        self._sum = Report(max_wrong_per_million=0, confidence_percent=100)

    def void(self) -> None:
        """Claim no bound, because the jobs run unchecked bytecode. A later policy may still give them a sample."""
        with self._lock.get():
            self._void = True

    def submitted(self, chunks: int) -> int:
        """Count a new pipeline, and return its number."""
        with self._lock.get():
            self._pipelines += 1
            self._unbounded += 1
            self._unagreed += 1
            self._sum = replace(self._sum, chunks=self._sum.chunks + chunks)
            return self._pipelines

    def added(self, chunks: int) -> None:
        """Count further chunks of a submitted pipeline."""
        with self._lock.get():
            self._sum = replace(self._sum, chunks=self._sum.chunks + chunks)

    def ended(self, number: int, chunks: int, report: Report | None, statement: str = "") -> None:
        """Add the report and the statement of a pipeline for which so many chunks were counted."""
        if report is None:
            return
        with self._lock.get():
            old = self._sum
            self._right += report.chunks - most_wrong(report, number)
            self._unchecked |= report.checked < report.chunks
            self._unagreed -= statement.startswith(AGREED) or report.sampled == report.chunks
            self._unbounded -= report.max_wrong_per_million <= WEAKEST_BOUND
            self._sum = Report(
                chunks=old.chunks - chunks + report.chunks,
                caught_workers=max(old.caught_workers, report.caught_workers),
                max_wrong_per_million=max(old.max_wrong_per_million, report.max_wrong_per_million),
                confidence_percent=min(old.confidence_percent, report.confidence_percent),
                **{name: getattr(old, name) + getattr(report, name) for name in _SUMMED},
            )

    def has_unchecked(self) -> bool:
        with self._lock.get():
            return self._unchecked

    def warning_for(self, report: Report | None) -> str:
        """Like the function of that name, but a sample does not count if the bytecode had none."""
        with self._lock.get():
            return warning_for(None if self._void else report)

    def report(self) -> Report:
        with self._lock.get():
            total = replace(self._sum, combined_wrong_per_million=self._combined())
            if self._void or self._unbounded or not self._pipelines:
                return replace(total, max_wrong_per_million=UNBOUNDED, confidence_percent=0)
            return total

    def _combined(self) -> int:
        total = self._sum
        if self._void or not total.sampled:
            return UNBOUNDED
        if self._pipelines == 1 or total.sampled == total.chunks:
            return total.max_wrong_per_million
        fewer_than = total.chunks - self._right + 1
        return min(-(-fewer_than * UNBOUNDED // total.chunks), UNBOUNDED)

    def _describe_bounds(self) -> str:
        """Describe the combined bound, and those of the single pipelines if they add anything."""
        weakest = _describe_bound(self._sum.max_wrong_per_million, self._sum.confidence_percent)
        if self._pipelines == 1:
            return weakest
        claims = []
        combined = self._combined()
        if combined <= WEAKEST_BOUND:
            claims.append(f"in {self._pipelines:,} pipelines together, {_describe_bound(combined, COMBINED_CONFIDENCE_PERCENT)}")
        if self._unbounded:
            claims.append(f"taken separately, the results of {self._unbounded:,} of {self._pipelines:,} pipelines rest on votes alone")
        elif self._sum.max_wrong_per_million < combined:
            claims.append(f"in each pipeline, {weakest} for that pipeline")
        return "; ".join(claims)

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
            elif self._unbounded or total.max_wrong_per_million:
                text = f"{checked} at random, 0 wrong: {self._describe_bounds()}"
                has_bound = not self._unbounded or self._combined() <= WEAKEST_BOUND
                if has_bound and not (self._unagreed or total.wrong or total.caught_workers):
                    text = AGREED + text
            elif total.unconfirmed_omissions:
                text = f"{checked}, 0 wrong"
            else:
                text = f"{checked}, 0 wrong: the referee has confirmed them all"
        if total.unconfirmed_omissions:
            text += f"; {total.omitted:,} failed, and the referee has not confirmed {total.unconfirmed_omissions:,} of these failures"
        return f"{text}; earlier, replaced {total.wrong:,} of the results" if total.wrong else text
