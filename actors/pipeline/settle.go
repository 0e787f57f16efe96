package pipeline

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// settle handles the reports of jobs, in every phase of the pipeline. In a pipeline with a sample, it first revises the
// chunks that are settled. It then transfers claims to requeued and edited jobs, and records the new outcomes. A failed
// pipeline resumes if a claim was transferred.
//
// Rules version 5 also ignores withdrawn verdicts, and cancels late jobs even if the decision has facts.
func (s State) settle(c *eventv1.SettleJobs, rules uint32) (d actors.Decision, err error) {
	for _, j := range c.Jobs {
		if err := checkSettled(j); err != nil {
			return d, err
		}
	}
	var revised []events.Fact
	if s.sampled() {
		r := s.newRevision(c.Stage)
		c = r.takeReports(s.corrections.withoutKnown(c))
		revised, s, err = r.decide()
		if err != nil {
			return d, err
		}
	}
	if rules >= 5 {
		c = s.corrections.withoutWithdrawn(c)
	}
	c = s.corrections.withoutKnown(c)

	reopened, reason := s.reopen(c)
	facts, err := s.record(c, reopened)
	if err != nil {
		return d, err
	}
	// The effects of a decision with facts come from React, which sees only those facts. The jobs to cancel must
	// therefore be recorded in one.
	var transfers []events.Fact
	if len(reopened.Chunks)+len(reopened.Unneeded) > 0 && (rules >= 5 || s.acceptsOpenJobs(c.Stage)) {
		transfers = []events.Fact{reopened}
	}
	switch {
	case len(facts)+len(reopened.Chunks) > 0:
		d.Facts = slices.Concat(revised, transfers, facts)
	case len(revised) > 0:
		d.Facts = slices.Concat(transfers, revised)
	default:
		d.Effects = cancelAll(reopened.Unneeded, reason)
	}
	return d, nil
}

// record returns the facts for the outcomes among the reports, which follow the fact reopened.
func (s State) record(c *eventv1.SettleJobs, reopened *eventv1.ChunksReopened) ([]events.Fact, error) {
	s, err := s.applyReopened(reopened)
	if err != nil {
		return nil, err
	}
	facts, after, err := s.correct(nil, &eventv1.JobsSettled{Stage: c.Stage, Jobs: s.acceptedOutcomes(c)}, false)
	if err != nil || !s.stopped() || len(reopened.Chunks) == 0 {
		return facts, err
	}
	d, err := after.resumeWith(facts, &eventv1.PipelineResumed{MaxFailures: s.MaxFailures})
	return d.Facts, err
}

// acceptedOutcomes returns the outcomes that the pipeline takes in its present phase. One that has stopped still records
// them, so that no verified work is lost. After a stage has completed, only a correction can change it.
func (s *State) acceptedOutcomes(c *eventv1.SettleJobs) []*eventv1.SettledJob {
	wrong := slices.IndexFunc(c.Jobs, (*eventv1.SettledJob).GetCorrected)
	switch {
	case c.Stage == s.Stage && s.Phase == Running:
	case c.Stage == s.Stage && s.keepsOutputs():
		return slices.DeleteFunc(s.newOutcomes(c.Jobs), s.cancelledByStop)
	case wrong < 0 || c.Stage > s.Stage || s.stopped() && !s.keepsOutputs():
		return nil
	case s.consumed(c.Stage):
		// Only a pipeline with a sample keeps the results of earlier stages, so the report is not compared with them.
		return c.Jobs[wrong : wrong+1]
	}
	return s.newOutcomes(c.Jobs)
}

// cancelledByStop reports whether the pipeline has cancelled a job when it stopped, so that its chunk must stay open for
// a resumption. A failed pipeline lets requeued and edited jobs finish, so the cancellation of one of those is an outcome.
func (s *State) cancelledByStop(j *eventv1.SettledJob) bool {
	allowedToFinish := s.Phase == Failed && s.chunk(s.Stage, j.Chunk).Claimed()
	return !j.Verified && j.Reason == 0 && !allowedToFinish
}

// newOutcomes returns those of the reported job outcomes that change the state of a chunk. A
// verified outcome replaces a dead letter, and a corrected outcome replaces the wrong one.
func (s *State) newOutcomes(jobs []*eventv1.SettledJob) []*eventv1.SettledJob {
	claims := s.claims()
	var fresh []*eventv1.SettledJob
	seen := make(map[uint32]int, len(jobs)) // index in fresh, by chunk
	for _, j := range jobs {
		at, again := seen[j.Chunk]
		isOutcome := !j.Open && j.Chunk < s.Submitted
		duplicate := again && !j.Corrected
		if !isOutcome || duplicate || s.alreadyRecorded(j) || !claims.isResponsible(j) {
			continue
		}
		outcome := &eventv1.SettledJob{
			Chunk:     j.Chunk,
			Reason:    j.Reason,
			Corrected: j.Corrected && s.Results.Settled(j.Chunk),
			Reused:    j.Reused,
		}
		if s.underRules4() {
			outcome.Job = j.Job
			if j.Corrected {
				outcome.CorrectedInRound = max(j.Round, 1)
			}
		}
		if s.sampled() {
			outcome.Voters = j.Voters
			outcome.Dissenters = j.Dissenters
			outcome.Checked = j.Checked
		}
		if j.Verified {
			outcome.Verified = true
			outcome.Output = j.Output
			outcome.Reason = 0
		}
		if again {
			fresh[at] = outcome
			continue
		}
		seen[j.Chunk] = len(fresh)
		fresh = append(fresh, outcome)
	}
	return fresh
}

func anyFailed(jobs []*eventv1.SettledJob) bool {
	return slices.ContainsFunc(jobs, func(j *eventv1.SettledJob) bool { return !j.Verified })
}

// alreadyRecorded reports whether a job's outcome would leave its chunk unchanged.
func (s *State) alreadyRecorded(j *eventv1.SettledJob) bool {
	had := s.Results.Output(j.Chunk)
	switch {
	case !s.Results.Settled(j.Chunk):
		return false
	case j.Corrected && s.underRules4() && s.position.next() != nil:
		// The job may repeat the correction after the next stage has started, when an unknown correction fails the
		// pipeline. It is therefore recorded now, even if the chunk already has the right output.
		return false
	case j.Corrected:
		return proto.Equal(had, j.Output)
	}
	return !j.Verified || had != nil
}

// complete reports whether every chunk of the stage has an outcome.
func (s *State) complete() bool { return s.Settled >= s.Chunks && s.InputDeadlineUs == 0 }

// conclude returns the facts that end the stage or the pipeline, if the job outcomes recorded so
// far call for any. newFailure says that the latest outcomes include a failure. Without one, a
// pipeline that was resumed with too many holes computes the rest of its stage before it fails again.
func (s *State) conclude(newFailure bool) []events.Fact {
	complete := s.complete()
	switch {
	case !complete && !newFailure:
		return nil
	case s.Failures > s.MaxFailures:
		return []events.Fact{&eventv1.PipelineFailed{Detail: fmt.Sprintf(
			"%d jobs dead-lettered, %d tolerated: the last in stage %d", s.Failures, s.MaxFailures, s.Stage,
		)}}
	case s.reduces() && s.Results.table.Failed > 0:
		return []events.Fact{
			&eventv1.PipelineFailed{
				Detail: fmt.Sprintf("a job of stage %d failed, and a reduction tolerates no failure", s.Stage),
			},
		}
	case !complete:
		return nil
	}
	if s.Results.table.Verified() == 0 {
		return []events.Fact{&eventv1.PipelineFailed{Detail: fmt.Sprintf("no chunk of stage %d was verified", s.Stage)}}
	}
	if s.sampled() && !s.checks.Closed() {
		return nil
	}
	facts := []events.Fact{&eventv1.StageCompleted{Stage: s.Stage}}
	if s.position.next() == nil {
		facts = append(facts, &eventv1.PipelineCompleted{OutputBytes: s.Results.table.Bytes})
	}
	return facts
}
