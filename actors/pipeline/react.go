package pipeline

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// React returns the effects of the facts. Without facts, it returns the pending effects of a
// pipeline that was just loaded. Depending on the phase, these submit the chunks without an outcome
// again (jobs that are already decided respond with their verdicts), prepare the next stage's input
// again, or cancel the open jobs again.
func React(s State, facts []events.Fact) []actors.Effect {
	if len(facts) == 0 {
		if s.Spec.GetMoreChunks() { // This also cancels a timer that was set from an outdated state.
			return append(s.pendingEffects(), s.inputTimer())
		}
		return s.pendingEffects()
	}
	var effects []actors.Effect
	if _, added := facts[0].(*eventv1.ChunksAdded); added || s.InputDeadlineUs != 0 {
		effects = append(effects, s.inputTimer())
	}
	latest := s.Latest
	for _, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.ChunksReopened:
			effects = append(effects, cancelAll(f.Unneeded, superseded)...)
		case *eventv1.StageStarted:
			// Latest covers only the last fact, but a stage starts with one fact for each of its parts.
			latest.From = 0
		case *eventv1.ChunksChecked:
			effects = append(effects, s.cancelJobs(f.Unneeded, "the referee has computed the chunk")...)
		case *eventv1.RecomputationStarted:
			effects = append(effects, s.submitRecomputations(f.Stage, f.Chunks))
		case *eventv1.PipelineRewound:
			effects = append(effects, s.rewind.cancels...)
		case *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
			if s.stopped() { // A later fact of the same decision may have resumed it.
				effects = append(effects, s.cancelOpenJobs()...)
			}
		}
	}
	for _, fact := range facts {
		if _, ok := fact.(*eventv1.PipelineResumed); ok {
			return append(effects, s.pendingEffects()...)
		}
	}
	switch facts[len(facts)-1].(type) {
	case *eventv1.StageStarted, *eventv1.JobsSettled, *eventv1.ChunksAdded, *eventv1.WindowChanged:
		effects = s.submitChunks(effects, latest, false)
	case *eventv1.StageCompleted:
		effects = append(effects, s.gather())
	}
	return effects
}

func (s *State) pendingEffects() []actors.Effect {
	switch s.Phase {
	case Running:
		effects := s.discardRetried()
		ranges := s.claims().unclaimed()
		// Merged ranges include finished chunks, which is harmless if their jobs exist under the same IDs. After a
		// resumption, or with a reused verdict, they do not, and a finished chunk would get a second job.
		if s.Resumptions == 0 && !s.reuses() {
			ranges = mergeRanges(ranges)
		}
		for _, r := range ranges {
			effects = s.submitChunks(effects, r, true)
		}
		return slices.Concat(effects, s.claims().reopenJobs(), s.pendingRecomputations())
	case Gathering:
		return []actors.Effect{s.gather()}
	case Failed, Cancelled:
		return s.cancelOpenJobs()
	}
	return nil
}

// submitChunks appends the effects that submit a range of chunks: one for each part that it overlaps.
func (s *State) submitChunks(effects []actors.Effect, r Range, repeated bool) []actors.Effect {
	for _, part := range s.Parts[findPart(s.Parts, r.From):] {
		from := max(r.From, part.From)
		to := min(r.To, part.To)
		if from >= to {
			break
		}
		effects = append(effects, actors.SubmitChunks{
			Pipeline: s.ID, Spec: s.Spec, Stage: s.Stage, Work: s.Work, Resumption: s.Resumptions, Reuse: s.reuses(),
			MayExist: repeated && s.reuses(), Manifest: part.Manifest, First: part.From, From: from, To: to,
		})
	}
	return effects
}

// reuses reports whether the pipeline's chunks may take earlier verdicts.
func (s *State) reuses() bool { return s.underRules4() && !s.Spec.GetNoReuse() }

// gather returns the effect that prepares the next stage's input from the outputs of this one.
func (s *State) gather() actors.Effect {
	g := actors.GatherStage{Pipeline: s.ID, Stage: s.Stage + 1, Outputs: s.Outputs(), Rewinds: s.rewind.count}
	next := s.position.next()
	g.HasProof = next.GetTemplate().GetProof().GetSystem() != eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED
	switch next.GetFeed() {
	case eventv1.StageFeed_STAGE_FEED_GATHER:
		g.Recut = true
		g.ChunkBytes = next.ChunkBytes
	case eventv1.StageFeed_STAGE_FEED_REDUCE:
		g.Reduce = true
		g.ChunkBytes = next.ChunkBytes
	}
	return g
}

// cancelOpenJobs returns the effects that cancel the jobs that are still open. A failed pipeline that
// can be resumed lets requeued and edited jobs finish, because a resumption could not repeat an edit.
func (s *State) cancelOpenJobs() []actors.Effect {
	reason := "the pipeline failed"
	if s.Phase == Cancelled {
		reason = "the pipeline was cancelled"
	}
	return append(s.cancelStageJobs(reason), s.cancelJobs(s.checks.openJobs(0), reason)...)
}

// cancelStageJobs returns the effects that cancel the open jobs of the current stage, other than
// recomputations.
func (s *State) cancelStageJobs(reason string) []actors.Effect {
	var effects []actors.Effect
	for _, r := range s.claims().unclaimed() {
		effects = append(effects, actors.CancelChunks{
			Pipeline: s.ID, Stage: s.Stage, Resumption: s.Resumptions, From: r.From, To: r.To, Reason: reason,
			Prefixed: s.Spec.GetPrefixedJobs(),
		})
	}
	if s.Phase == Failed && s.CheckResumable() == nil {
		return effects
	}
	for _, job := range s.claims().claimedJobs() {
		effects = append(effects, cancel(job, reason))
	}
	return effects
}

// maxMergeGap is the largest number of finished chunks that are submitted again in order to merge
// two ranges. Merging saves work because each SubmitChunks effect reads the manifest.
const maxMergeGap = 8

func mergeRanges(ranges []Range) []Range {
	var out []Range
	for _, r := range ranges {
		if n := len(out); n > 0 && r.From-out[n-1].To <= maxMergeGap {
			out[n-1].To = r.To
			continue
		}
		out = append(out, r)
	}
	return out
}
