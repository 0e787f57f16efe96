package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the job's reports to pipelines. A crash can lose any of them. A pipeline asks again
// for an outcome that it lacks, but it cannot know that it lacks a correction. The job therefore
// repeats a correction until it has recorded CorrectionDelivered.

// settleChunk appends the effects that report the job's outcome to its pipeline, if it has one. A
// corrected outcome also goes to the pipelines that have reused the wrong verdict.
func (s *State) settleChunk(effects []actors.Effect) []actors.Effect {
	effects = s.deliverCorrection(effects)
	if of := s.Spec.Segment; of != nil {
		if s.Phase == DeadLettered && s.DeadLetter.Corrects { // Its chain may have passed it, and would not discard it.
			effects = append(effects, actors.Tell{To: actors.JobAddress(s.ID), Command: s.DiscardSegment()})
		}
		return append(effects, actors.NotifyChain{Job: of.Job})
	}
	if s.undelivered != nil && s.undelivered.Round == s.Round {
		return effects // A correction from this round already contains the reports of its outcome.
	}
	var buf [1]actors.SettleChunk
	for _, report := range s.outcomeReports(buf[:0]) {
		effects = append(effects, report)
	}
	return effects
}

// outcomeReports appends the reports of the current round's outcome. A cancelled job is reported as
// unverified, with no dead-letter reason.
func (s *State) outcomeReports(reports []actors.SettleChunk) []actors.SettleChunk {
	for _, r := range s.Reuses[:s.misled] {
		reports = append(reports, s.settleReuse(r, true))
	}
	if s.Spec.Pipeline == "" {
		return reports
	}
	end := s.settledJob()
	switch {
	case s.Phase == Verified:
		end.Verified = true
		end.Output = s.Verdict.Output
		end.Corrected = s.Verdict.Corrects
	case s.DeadLetter != nil:
		end.Reason = s.DeadLetter.Reason
		end.Corrected = s.DeadLetter.Corrects
	}
	if isSampled(s.Spec) {
		s.addVoters(end)
	}
	return append(reports, actors.SettleChunk{Pipeline: s.Spec.Pipeline, Stage: s.Spec.Stage, Job: end})
}

// reopenChunk appends the effect that makes the job's pipeline wait for this job, if the pipeline
// would not expect it. That is so for a job that replaces a dead letter, and for a dead letter that
// was requeued.
func (s *State) reopenChunk(effects []actors.Effect) []actors.Effect {
	effects = s.deliverCorrection(effects)
	expected := s.Round == 1 && s.Spec.Replaces == ""
	if s.Spec.Pipeline == "" || expected {
		return effects
	}
	open := s.settledJob()
	open.Open = true
	return append(effects, actors.SettleChunk{Pipeline: s.Spec.Pipeline, Stage: s.Spec.Stage, Job: open})
}

// settledJob returns the part of a report to the pipeline that identifies the job's chunk. It
// identifies the job too, unless that is the chunk's first job in its first round.
func (s *State) settledJob() *eventv1.SettledJob {
	c := &eventv1.SettledJob{Chunk: s.Spec.Chunk, Recomputation: s.Spec.Recomputation}
	if s.Round > 1 {
		c.Round = s.Round
	}
	if s.Spec.Replaces != "" || s.Spec.Resumption > 0 || s.Spec.Recomputation > 0 {
		c.Job = s.ID
		c.Replaces = s.Spec.Replaces
		c.ReplacedRound = s.Spec.ReplacedRound
	}
	return c
}

// requireDelivery marks a correction among the facts of a new decision if it concerns a pipeline or a chain.
func (s *State) requireDelivery(facts []events.Fact) {
	if s.Spec.GetPipeline() == "" && len(s.Reuses) == 0 && s.Spec.GetSegment() == nil {
		return
	}
	for _, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.TaskVerified:
			f.AwaitsDelivery = f.Corrects
		case *eventv1.JobDeadLettered:
			f.AwaitsDelivery = f.Corrects
		}
	}
}

// addCorrection adds the current outcome to the undelivered corrections.
func (s *State) addCorrection() {
	if s.Spec.Segment != nil {
		s.undelivered = &actors.DeliverCorrection{Job: s.ID, Round: s.Round, Chain: s.dropFromChain()}
		return
	}
	var earlier []actors.SettleChunk
	if s.undelivered != nil {
		earlier = slices.Clip(s.undelivered.Reports)
	}
	s.undelivered = &actors.DeliverCorrection{Job: s.ID, Round: s.Round, Reports: s.outcomeReports(earlier)}
}

// deliverCorrection appends the effect that repeats the undelivered corrections, if there are any.
func (s *State) deliverCorrection(effects []actors.Effect) []actors.Effect {
	if s.undelivered == nil {
		return effects
	}
	return append(effects, *s.undelivered)
}

// confirmCorrection records that the pipelines have received the undelivered corrections. A confirmation may be
// repeated, or may arrive after a later round has added a correction that it does not cover. Both are ignored.
func (s *State) confirmCorrection(c *eventv1.ConfirmCorrection) (actors.Decision, error) {
	switch {
	case s.Phase == Absent:
		return actors.Decision{}, ErrNotFound
	case s.undelivered == nil || s.undelivered.Round != c.Round:
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.CorrectionDelivered{}}}, nil
}

// owesCorrection reports whether a pipeline may still hold an output of the job that is known to be
// wrong. Deleting the job's content would end its stream, and the pipeline would keep that output.
func (s *State) owesCorrection() bool {
	refuted := s.Phase == Verified && s.Refereeing && (len(s.Refuted) > 0 || s.chain != nil)
	return s.undelivered != nil || refuted && len(s.Reuses) > 0
}
