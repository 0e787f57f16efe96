package pipeline

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command under the current rules. The Detail texts of PipelineFailed are recorded
// in the log and compared on replay, so they must not change.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if err := actors.CheckSubmitted(cmd.GetDeleteContent(), s.submittedUs); err != nil {
		return actors.Decision{}, err
	}
	return s.decide(cmd, actors.Rules)
}

// decideV1 handles a command under rules versions 1 to 4.
func decideV1(s State, cmd *eventv1.Command) (actors.Decision, error) { return s.decide(cmd, 1) }

// decideV5 handles a command under rules versions 5 to 7.
func decideV5(s State, cmd *eventv1.Command) (actors.Decision, error) { return s.decide(cmd, 5) }

func (s State) decide(cmd *eventv1.Command, rules uint32) (actors.Decision, error) {
	if s.Deleted != nil {
		return s.decideDeleted(cmd)
	}
	if k, ok := cmd.Kind.(*eventv1.Command_SubmitPipeline); ok {
		return s.submit(k.SubmitPipeline, cmd.AtUs, rules)
	}
	if s.Phase == Absent {
		return actors.Decision{}, ErrNotFound
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_SettleJobs:
		return s.settle(k.SettleJobs, rules)
	case *eventv1.Command_DrawSample, *eventv1.Command_RecordChecks, *eventv1.Command_DistrustWorkers,
		*eventv1.Command_RecomputeChunks, *eventv1.Command_CloseSample, *eventv1.Command_DeferCheck:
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
		return s.resume(k.ResumePipeline, rules)
	case *eventv1.Command_DeleteContent:
		return s.deleteContent(k.DeleteContent)
	case *eventv1.Command_ReopenPipeline:
		return actors.Decision{}, nil // Loading the pipeline has already repeated its effects.
	default:
		return actors.Decision{}, fmt.Errorf("pipeline: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

func (s State) submit(c *eventv1.SubmitPipeline, atUs int64, rules uint32) (actors.Decision, error) {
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
	submitted := &eventv1.PipelineSubmitted{Spec: c.Spec}
	if rules >= 8 {
		submitted.AtUs = atUs
	}
	facts := []events.Fact{submitted}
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
	work := s.position.next()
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
	case each && total != uint64(s.Results.table.Verified()):
		return actors.Decision{}, malformed("stage %d: %d chunks, want %d", c.Stage, total, s.Results.table.Verified())
	case reduce && total > uint64(s.Results.table.Verified()+1)/2:
		return actors.Decision{}, malformed("stage %d: %d chunks do not halve %d outputs",
			c.Stage, total, s.Results.table.Verified())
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
