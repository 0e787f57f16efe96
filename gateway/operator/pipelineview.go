package operator

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// pipelineView is a pipeline's state, folded from the facts read so far.
type pipelineView struct {
	p       *operatorv1.Pipeline
	next    uint64                      // next revision to read
	outputs map[uint32]*eventv1.BlobRef // outputs of the current stage, by chunk
	// the job responsible for each chunk of the current stage that was reopened
	claims map[uint32]pipeline.Claim
	idle   bool // a stage has completed and the next one has not started
	known  bool
}

func newPipelineView(id string) *pipelineView {
	return &pipelineView{p: &operatorv1.Pipeline{Id: id}, outputs: map[uint32]*eventv1.BlobRef{}, claims: map[uint32]pipeline.Claim{}}
}

// snapshot returns a copy of the pipeline that later facts do not modify.
func (v *pipelineView) snapshot() *operatorv1.Pipeline { return proto.CloneOf(v.p) }

func (v *pipelineView) apply(f events.Fact, atUs int64) {
	p := v.p
	end := func(state operatorv1.PipelineState, detail string) {
		p.State, p.EndedUs, p.Detail = state, atUs, detail
	}
	switch f := f.(type) {
	case *eventv1.PipelineSubmitted:
		v.known = true
		p.State, p.SubmittedUs = operatorv1.PipelineState_PIPELINE_STATE_RUNNING, atUs
		p.Name, p.Tenant = f.Spec.GetName(), f.Spec.GetTenant()
		p.Stages, p.Chunks = uint32(len(f.Spec.GetStages())), f.Spec.GetChunks()
	case *eventv1.StageStarted:
		p.Chunks = f.Chunks
		v.startStage(f.Stage)
	case *eventv1.JobsSettled:
		if f.Stage != p.Stage {
			v.startStage(f.Stage)
		}
		for _, j := range f.Jobs {
			if !j.Corrected {
				p.Settled++
			}
			if j.Verified {
				v.outputs[j.Chunk] = j.Output
			} else {
				delete(v.outputs, j.Chunk)
				p.Failed++
			}
		}
	case *eventv1.ChunksReopened:
		for _, c := range f.Chunks {
			v.claims[c.Chunk] = pipeline.Claim{Job: c.Job, Round: c.Round}
			if c.Hole {
				p.Settled--
				p.Failed--
			}
		}
	case *eventv1.StageCompleted:
		v.idle = true
	case *eventv1.PipelineCompleted:
		p.OutputBytes = f.OutputBytes
		end(operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, "")
	case *eventv1.PipelineFailed:
		end(operatorv1.PipelineState_PIPELINE_STATE_FAILED, f.Detail)
	case *eventv1.PipelineCancelled:
		end(operatorv1.PipelineState_PIPELINE_STATE_CANCELLED, f.Reason)
	}
}

// startStage resets the progress for a new stage.
func (v *pipelineView) startStage(stage uint32) {
	v.p.Stage, v.p.Settled, v.idle = stage, 0, false
	clear(v.outputs)
	clear(v.claims)
}

// foldPipeline applies the facts that were appended since the last call.
func (a *API) foldPipeline(ctx context.Context, c *caller, v *pipelineView) error {
	stream := actors.PipelineAddress(v.p.Id).Stream()
	err := a.readFacts(ctx, stream, events.Span{From: v.next}, func(f events.Fact, r events.Record) bool {
		v.apply(f, r.Time.UnixMicro())
		v.next = r.Rev + 1
		return true
	})
	if err != nil {
		return err
	}
	if !v.known || !c.canAccess(v.p.Tenant) {
		return fmt.Errorf("%w: %s", errNotFound, stream)
	}
	return nil
}

// readPipeline returns a pipeline's state, or errNotFound if it does not exist or the caller may
// not access it.
func (a *API) readPipeline(ctx context.Context, c *caller, id string) (*pipelineView, error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	v := newPipelineView(id)
	return v, a.foldPipeline(ctx, c, v)
}
