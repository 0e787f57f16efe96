package sample

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Statement puts the report of a completed pipeline into words, on one line. A pipeline without a
// sample has a nil report.
func Statement(r *eventv1.SampleReport) string {
	text := describeChecks(r)
	switch omitted := "; that includes " + count(r.GetOmitted(), "failed chunk"); {
	case r.GetUnconfirmedOmissions() > 0:
		text += fmt.Sprintf("%s, of which the referee has not confirmed %s", omitted, grouped(r.UnconfirmedOmissions))
	case r.GetOmitted() > 0:
		text += omitted + ", which the referee has confirmed"
	}
	if r.GetCaughtWorkers() > 0 || r.GetWrong() > 0 {
		text += fmt.Sprintf("; earlier, caught %s, recomputed %s and replaced %s",
			count(r.CaughtWorkers, "worker"), count(r.Recomputed, "chunk"), count(r.Wrong, "result"))
	}
	return text
}

// StatementFor is like [Statement], but says first that the bound is not the only evidence, if the pipeline's policies
// require votes and nothing was found to be wrong. The weak bound of a short run would otherwise look like a finding.
func StatementFor(p *eventv1.PipelineSpec, r *eventv1.SampleReport) string {
	acceptsOne := func(s *eventv1.StageSpec) bool { return s.GetPolicy().GetMargin() < 2 || s.Policy.KnownAlone }
	hasBound := r.GetSampled() > 0 && r.Sampled < r.Chunks
	if !hasBound || r.CaughtWorkers > 0 || r.Wrong > 0 || slices.ContainsFunc(p.GetStages(), acceptsOne) {
		return Statement(r)
	}
	return "independent workers agreed on the results; the referee's bound is for the case that they collude: " + Statement(r)
}

// Unfinished is like [Statement] for a pipeline that has failed or was cancelled.
func Unfinished(r *eventv1.SampleReport) string {
	text := "the pipeline did not complete, so no bound holds: its partial output rests on votes alone"
	if r.GetCaughtWorkers() > 0 || r.GetWrong() > 0 {
		text += fmt.Sprintf("; caught %s and replaced %s, and other results of dishonest workers may remain in it",
			count(r.CaughtWorkers, "worker"), count(r.Wrong, "result"))
	}
	return text
}

// Changed says that a pipeline's outputs have changed since they were offered unchecked.
const Changed = "the output has changed since it was offered unchecked, so any copy from that time is wrong"

// Pending is like [Statement] for a pipeline that offers its outputs unchecked. remaining is the estimated time until
// its first check ends, which is not positive if that is overdue or unknown.
func Pending(remaining time.Duration) string {
	const text = "not checked yet: the output rests on votes alone until the referee has finished its first check"
	if remaining <= 0 {
		return text
	}
	return fmt.Sprintf("%s, in %s", text, Roughly(remaining))
}

// Roughly puts the estimated time of a check into words.
func Roughly(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Hour:
		return "less than an hour"
	case d < 3*day:
		return "about " + count(uint32(d.Round(time.Hour)/time.Hour), "hour")
	}
	return "about " + count(uint32(d.Round(day)/day), "day")
}

func describeChecks(r *eventv1.SampleReport) string {
	if r.GetSampled() == 0 || r.Sampled == r.Chunks || len(r.Stages) < 2 {
		return describeSample(r.GetChunks(), r.GetSampled(), r.GetMaxWrongPerMillion())
	}
	var parts []string
	for i, s := range r.Stages {
		parts = append(parts,
			fmt.Sprintf("stage %d of %d: %s", i+1, len(r.Stages), describeSample(s.Chunks, s.Sampled, s.MaxWrongPerMillion)))
	}
	return strings.Join(parts, "; ") + "; a wrong chunk affects every output that derives from it"
}

func describeSample(chunks, sampled, perMillion uint32) string {
	checked := fmt.Sprintf("checked %s of %s", grouped(sampled), count(chunks, "chunk"))
	switch {
	case sampled == 0:
		return "checked no chunk at random: the result rests on votes alone"
	case perMillion > WeakestBound:
		return checked + " at random, 0 wrong, which is too few for a bound: the result rests on votes alone"
	case sampled == chunks:
		return checked + ", 0 wrong: the referee has confirmed them all"
	}
	return fmt.Sprintf("%s at random, 0 wrong: fewer than %s are wrong, with %d%% confidence",
		checked, percent(perMillion), ConfidencePercent)
}

// percent rounds up to two significant digits, so that a statement never claims more than its report.
func percent(perMillion uint32) string {
	n, unit := uint64(perMillion), uint64(1)
	for n > 100*unit {
		unit *= 10
	}
	n = (n + unit - 1) / unit * unit
	return strconv.FormatFloat(float64(n)/10_000, 'f', -1, 64) + "%"
}

func count(n uint32, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return grouped(n) + " " + noun
}

func grouped(n uint32) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}
