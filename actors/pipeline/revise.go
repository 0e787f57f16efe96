package pipeline

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A revision collects the news about settled chunks of one stage, in a pipeline with a sample: the
// referee's findings, and the outcomes of recomputations.
type revision struct {
	s     *State
	stage uint32
	// By chunk. A finding takes precedence over a recomputation.
	findings   map[uint32]*eventv1.SettledJob
	recomputed map[uint32]*eventv1.SettledJob
}

func (s *State) newRevision(stage uint32) *revision {
	return &revision{
		s:          s,
		stage:      stage,
		findings:   map[uint32]*eventv1.SettledJob{},
		recomputed: map[uint32]*eventv1.SettledJob{},
	}
}

// takeReports returns the reports that the revision has not dealt with.
func (r *revision) takeReports(c *eventv1.SettleJobs) *eventv1.SettleJobs {
	rest := &eventv1.SettleJobs{Stage: c.Stage}
	for _, j := range c.Jobs {
		if !r.takeReport(j) {
			rest.Jobs = append(rest.Jobs, j)
		}
	}
	return rest
}

// takeReport reports whether the revision has dealt with a job's report, by adding it or by dropping it as
// stale. The other reports fill or reopen a chunk as they would without a sample.
func (r *revision) takeReport(j *eventv1.SettledJob) bool {
	s := r.s
	c := s.chunk(r.stage, j.Chunk)
	switch {
	case j.Open:
		return false
	case j.Job != "" && j.Job == c.History().Next: // The report comes from the chunk's open recomputation.
		if !s.stopped() && !r.recomputed[j.Chunk].GetCorrected() {
			r.recomputed[j.Chunk] = j
		}
		return true
	case !c.Settled:
		reusedBeforeRewind := j.Reused != "" && j.Resumption < s.rewind.resumptions
		return r.stage != s.Stage || reusedBeforeRewind
	}
	claim := Claim(s.atStage(r.stage).chunkPosition().Responsible(chunkstate.Ref{Stage: r.stage, Chunk: j.Chunk}, c))
	if j.Reused == "" && !c.Verified && s.acceptsOpenJobs(r.stage) && s.claims().isSuccessor(claim, j) {
		return false // The chunk's dead letter was requeued or edited.
	}
	earlierRound := j.Reused == "" && j.Job == claim.Job && claimOf(j).Round < claim.Round
	if j.Corrected && !earlierRound {
		r.addFinding(s.jobIDs().Of(r.stage, j), j)
	}
	return true
}

// addFinding adds the referee's outcome of a job. A check takes time, during which the chunk may have been
// checked, reopened or given to another job. The finding therefore counts only if the chunk is settled and
// unchecked, and the job is its current one or the one that a recomputation has replaced.
func (r *revision) addFinding(job string, outcome *eventv1.SettledJob) {
	n := outcome.Chunk
	c := r.s.chunk(r.stage, n)
	h := c.History()
	own := job == r.s.jobIDs().Resolve(r.stage, n, c.Job)
	previous := h.Replaced && outcome.Checked && job == r.s.jobIDs().Resolve(r.stage, n, h.Previous)
	if c.Settled && !c.Checked && (own || previous) && !r.s.Tainted {
		r.findings[n] = outcome
	}
}

// decide returns the revision's facts, and the state after them.
func (r *revision) decide() (facts []events.Fact, after State, err error) {
	facts, changed := r.compare()
	// A rewind counts as a resumption, so that the later stages get new jobs.
	canRewind := r.s.Phase < Completed && r.s.Resumptions < MaxResumptions
	return r.s.correct(facts, changed, canRewind)
}

// compare returns the facts for the outcomes that stay, and the outcomes that change.
func (r *revision) compare() (facts []events.Fact, changed *eventv1.JobsSettled) {
	changed = &eventv1.JobsSettled{Stage: r.stage}
	checked := &eventv1.ChunksChecked{Stage: r.stage}
	ended := &eventv1.RecomputationEnded{Stage: r.stage}
	for _, n := range r.chunks() {
		outcome := r.outcome(n)
		finding := r.findings[n] != nil
		if open := r.s.chunk(r.stage, n).History().Next; finding && open != "" {
			checked.Unneeded = append(checked.Unneeded, open)
		}
		hasVerdict := outcome.Verified || outcome.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED
		switch {
		case !finding && !hasVerdict:
			ended.Undecided = append(ended.Undecided, n)
		case !proto.Equal(outcome.Output, r.s.chunk(r.stage, n).Output()):
			outcome.Corrected = true
			changed.Jobs = append(changed.Jobs, outcome)
		case finding:
			checked.Chunks = append(checked.Chunks, n)
		default:
			ended.Jobs = append(ended.Jobs, outcome)
		}
	}
	if len(checked.Chunks)+len(checked.Unneeded) > 0 {
		facts = append(facts, checked)
	}
	if len(ended.Jobs)+len(ended.Undecided) > 0 {
		facts = append(facts, ended)
	}
	return facts, changed
}

// chunks returns the chunks that have a finding or a recomputation, in ascending order.
func (r *revision) chunks() []uint32 {
	chunks := slices.Collect(maps.Keys(r.findings))
	chunks = slices.AppendSeq(chunks, maps.Keys(r.recomputed))
	slices.Sort(chunks)
	return slices.Compact(chunks)
}

// outcome returns a chunk's new outcome in the form that a fact has.
func (r *revision) outcome(n uint32) *eventv1.SettledJob {
	j := cmp.Or(r.findings[n], r.recomputed[n])
	outcome := &eventv1.SettledJob{
		Chunk:      n,
		Verified:   j.Verified,
		Voters:     j.Voters,
		Dissenters: j.Dissenters,
		Checked:    j.Checked,
	}
	if j.Verified {
		outcome.Output = j.Output
	} else {
		outcome.Reason = j.Reason
	}
	if j.Corrected && !j.Verified {
		// The chunk becomes a hole, which may have been retried when the job repeats this report. The correction is
		// remembered, so that the repetition does not undo the retry.
		outcome.CorrectedInRound = max(j.Round, 1)
	}
	c := r.s.chunk(r.stage, n)
	switch {
	case r.findings[n] == nil:
		outcome.Job = j.Job
		outcome.Recomputation = c.History().Recomputations
	case c.Reused && !c.History().Replaced:
		outcome.Reused = c.Job
	default:
		outcome.Job = c.Job
	}
	return outcome
}
