package operator

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file has the part of a pipelineView that follows a deferred check. The pipeline offers its outputs unchecked from
// a CheckDeferred until anything puts one of them in doubt.
//
// If an output changes afterwards, there is no further offer. All unchecked copies are thus equal, and one flag tells a
// client whether its copy is still right, whenever it has taken it.

// offersUnchecked reports whether a request with accept_unchecked takes the outputs as they are.
func (v *pipelineView) offersUnchecked() bool { return v.p.CheckDueUs != 0 }

// applyOffer folds the part of a fact that concerns no single chunk.
func (v *pipelineView) applyOffer(f events.Fact, atUs int64) {
	switch f := f.(type) {
	case *eventv1.CheckDeferred:
		if !v.p.UncheckedOutputChanged {
			v.offered = true
			v.p.CheckDueUs = atUs + (time.Duration(f.RemainingSeconds) * time.Second).Microseconds()
		}
	case *eventv1.WorkersDistrusted, *eventv1.PipelineRewound, *eventv1.PipelineCompleted, *eventv1.PipelineFailed,
		*eventv1.PipelineCancelled:
		v.p.CheckDueUs = 0
	}
}

// changeOffer follows the change of a chunk. Every chunk had an outcome at the offer, so a new output either replaces a
// wrong one or fills a hole.
func (v *pipelineView) changeOffer(c chunkstate.Change) {
	if !v.offered || c.Kind == chunkstate.Confirmed {
		return
	}
	v.p.CheckDueUs = 0
	changed := c.Kind == chunkstate.Settled && (c.Outcome.GetCorrected() || c.Outcome.GetVerified())
	if changed && v.p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED { // See sampleView.late for that state.
		v.p.UncheckedOutputChanged = true
	}
}
