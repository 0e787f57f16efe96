package pipeline

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command under the current rules. The Detail texts of PipelineFailed are recorded
// in the log and compared on replay, so they must not change.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	reports := cmd.GetSettleJobs()
	if reports == nil || s.Phase == Absent || s.Deleted != nil || s.sampled() {
		return decideV1(s, cmd)
	}
	return s.settleReports(reports)
}

// settleReports is settle with the additions of rules version 5: it ignores withdrawn verdicts, and cancels
// late jobs even if the decision has facts.
func (s State) settleReports(reports *eventv1.SettleJobs) (actors.Decision, error) {
	d, err := s.settle(s.corrections.withoutWithdrawn(reports))
	// The effects of a decision with facts come from React, which sees only those facts. The jobs to cancel must
	// therefore be recorded in one.
	if len(d.Facts) > 0 && !s.acceptsOpenJobs(reports.Stage) {
		if late := s.jobIDs().openJobs(reports); len(late) > 0 {
			d.Facts = slices.Insert(d.Facts, 0, events.Fact(&eventv1.ChunksReopened{Stage: reports.Stage, Unneeded: late}))
		}
	}
	return d, err
}

// decideV1 handles a command under rules versions 1 to 4. It also handles all commands of a
// pipeline with a sample, which no earlier version than 6 can have accepted.
func decideV1(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if s.Deleted != nil {
		return s.decideDeleted(cmd)
	}
	if k, ok := cmd.Kind.(*eventv1.Command_SubmitPipeline); ok {
		return s.submit(k.SubmitPipeline, cmd.AtUs)
	}
	if s.Phase == Absent {
		return actors.Decision{}, ErrNotFound
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_SettleJobs:
		if s.sampled() {
			return s.settleSampled(k.SettleJobs)
		}
		return s.settle(k.SettleJobs)
	case *eventv1.Command_DrawSample, *eventv1.Command_RecordChecks, *eventv1.Command_DistrustWorkers,
		*eventv1.Command_RecomputeChunks, *eventv1.Command_CloseSample:
		return s.decideSample(cmd)
	case *eventv1.Command_AddChunks:
		return s.addChunks(k.AddChunks, cmd.AtUs)
	case *eventv1.Command_ExpireInput:
		return s.expireInput(cmd.AtUs), nil
	case *eventv1.Command_ChangeWindow:
		return s.changeWindow(k.ChangeWindow)
	case *eventv1.Command_StartStage:
		return s.start(k.StartStage)
	case *eventv1.Command_FailPipeline:
		return s.fail(k.FailPipeline)
	case *eventv1.Command_CancelPipeline:
		return s.cancel(k.CancelPipeline)
	case *eventv1.Command_ResumePipeline:
		return s.resume(k.ResumePipeline)
	case *eventv1.Command_DeleteContent:
		return s.deleteContent(k.DeleteContent)
	case *eventv1.Command_ReopenPipeline:
		return actors.Decision{}, nil // Loading the pipeline has already repeated its effects.
	default:
		return actors.Decision{}, fmt.Errorf("pipeline: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

func (s State) submit(c *eventv1.SubmitPipeline, atUs int64) (actors.Decision, error) {
	if s.Phase != Absent {
		if !sameRequest(c.Spec, s.Spec) || !meetsBound(s.Spec, c.Spec.GetSample().GetMaxWrongPerMillion()) {
			return actors.Decision{}, ErrRequestConflict
		}
		return actors.Decision{Reply: SubmitReply{ID: s.ID, Existing: true}}, nil
	}
	if err := checkID(s.ID); err != nil {
		return actors.Decision{}, err
	}
	if err := Check(c.Spec); err != nil {
		return actors.Decision{}, err
	}
	facts := []events.Fact{&eventv1.PipelineSubmitted{Spec: c.Spec}}
	if c.Spec.Pool != "" {
		facts = append(facts, &eventv1.PipelineRestricted{Pool: c.Spec.Pool})
	}
	started := &eventv1.StageStarted{
		Manifest:        c.Spec.Manifest,
		Chunks:          c.Spec.Chunks,
		InputDeadlineUs: inputDeadline(c.Spec.MoreChunks, atUs),
	}
	return actors.Decision{Facts: append(facts, started), Reply: SubmitReply{ID: s.ID}}, nil
}

// settle records the outcomes of jobs, and the jobs that were requeued or replaced. It ignores a
// report that concerns another stage, a pipeline that has ended or a chunk that already has its
// outcome, or that comes from a job which is not responsible for its chunk (see Claim). Corrections
// are an exception; see newOutcomes and settleLate. So is a pipeline that has stopped.
func (s State) settle(c *eventv1.SettleJobs) (actors.Decision, error) {
	for _, j := range c.Jobs {
		if err := checkSettled(j); err != nil {
			return actors.Decision{}, err
		}
	}
	c = s.corrections.withoutKnown(c)
	if s.keepsOutputs() && c.Stage == s.Stage {
		return s.settleStopped(c)
	}
	if s.Phase != Running || c.Stage != s.Stage {
		return s.settleLate(c)
	}
	reopened := s.claims().transfer(c.Jobs)
	after, err := s.applyReopened(reopened)
	if err != nil {
		return actors.Decision{}, err
	}
	fresh := after.newOutcomes(c.Jobs)
	if len(fresh) == 0 && len(reopened.Chunks) == 0 {
		// The pipeline's state does not change.
		return actors.Decision{Effects: cancelSuperseded(reopened.Unneeded)}, nil
	}
	var facts []events.Fact
	if len(reopened.Chunks) > 0 || len(reopened.Unneeded) > 0 {
		facts = append(facts, reopened)
	}
	if len(fresh) == 0 {
		return actors.Decision{Facts: facts}, nil
	}
	fact := &eventv1.JobsSettled{Stage: s.Stage, Jobs: fresh}
	if after, err = Evolve(after, fact); err != nil {
		return actors.Decision{}, err
	}
	return actors.Decision{Facts: append(append(facts, fact), after.conclude(anyFailed(fresh))...)}, nil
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
	case j.Corrected && s.underRules4() && s.position.next(s.Spec, s.Work) != nil:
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
	case s.reduces() && s.Results.failures > 0:
		return []events.Fact{
			&eventv1.PipelineFailed{
				Detail: fmt.Sprintf("a job of stage %d failed, and a reduction tolerates no failure", s.Stage),
			},
		}
	case !complete:
		return nil
	}
	if s.Results.verified() == 0 {
		return []events.Fact{&eventv1.PipelineFailed{Detail: fmt.Sprintf("no chunk of stage %d was verified", s.Stage)}}
	}
	if s.sampled() && !s.checks.Closed() {
		return nil
	}
	facts := []events.Fact{&eventv1.StageCompleted{Stage: s.Stage}}
	if s.position.next(s.Spec, s.Work) == nil {
		facts = append(facts, &eventv1.PipelineCompleted{OutputBytes: s.Results.bytes})
	}
	return facts
}

// start starts the stage whose input has been gathered.
func (s State) start(c *eventv1.StartStage) (actors.Decision, error) {
	if s.Phase >= Completed {
		return actors.Decision{}, ErrEnded
	}
	duplicate := s.Phase == Running && c.Stage == s.Stage
	gatheredBeforeRewind := c.Rewinds != s.rewind.count
	if duplicate || gatheredBeforeRewind {
		return actors.Decision{}, nil
	}
	work := s.position.next(s.Spec, s.Work)
	if s.Phase != Gathering || c.Stage != s.Stage+1 || work == nil {
		return actors.Decision{}, ErrNotGathering
	}
	reduce := work.Feed == eventv1.StageFeed_STAGE_FEED_REDUCE
	facts := []events.Fact{&eventv1.StageStarted{
		Stage: c.Stage, Manifest: c.Manifest, Chunks: c.Chunks, Repeats: reduce && (c.Chunks > 1 || len(c.Further) > 0),
	}}
	total := uint64(c.Chunks)
	for _, part := range c.Further {
		if err := checkPart(part); err != nil {
			return actors.Decision{}, err
		}
		facts = append(facts, &eventv1.ChunksAdded{Stage: c.Stage, Part: part})
		total += uint64(part.Chunks)
	}
	each := !reduce && work.Feed != eventv1.StageFeed_STAGE_FEED_GATHER
	switch {
	case !isBlob(c.Manifest):
		return actors.Decision{}, malformed("stage %d: the manifest is missing or has no valid SHA-256", c.Stage)
	case each && total != uint64(s.Results.verified()):
		return actors.Decision{}, malformed("stage %d: %d chunks, want %d", c.Stage, total, s.Results.verified())
	case reduce && total > uint64(s.Results.verified()+1)/2:
		return actors.Decision{}, malformed("stage %d: %d chunks do not halve %d outputs",
			c.Stage, total, s.Results.verified())
	case len(c.Further) > 0 && (total > MaxStageChunks || len(c.Further) >= MaxParts):
		return actors.Decision{}, malformed("stage %d: %d chunks in %d parts is too many", c.Stage, total, len(facts))
	case c.Chunks == 0 || c.Chunks > MaxChunks:
		return decideFact(&eventv1.PipelineFailed{
			Detail: fmt.Sprintf("stage %d would have %d chunks: want 1 to %d", c.Stage, c.Chunks, MaxChunks),
		}), nil
	}
	return actors.Decision{Facts: facts}, nil
}

func (s State) fail(c *eventv1.FailPipeline) (actors.Decision, error) {
	if s.Phase == Failed {
		return actors.Decision{}, nil
	}
	if s.Phase >= Completed {
		return actors.Decision{}, ErrEnded
	}
	if !isText(c.Detail, MaxText) {
		return actors.Decision{}, malformed("detail: want at most %d bytes of UTF-8", MaxText)
	}
	return decideFact(&eventv1.PipelineFailed{Detail: c.Detail}), nil
}

func (s State) cancel(c *eventv1.CancelPipeline) (actors.Decision, error) {
	if s.Phase == Cancelled {
		return actors.Decision{}, nil
	}
	if s.Phase >= Completed {
		return actors.Decision{}, ErrEnded
	}
	if !isText(c.By, MaxText) || !isText(c.Reason, MaxText) {
		return actors.Decision{}, malformed("by and reason: want at most %d bytes of UTF-8", MaxText)
	}
	return decideFact(&eventv1.PipelineCancelled{By: c.By, Reason: c.Reason}), nil
}

func decideFact(f events.Fact) actors.Decision { return actors.Decision{Facts: []events.Fact{f}} }
