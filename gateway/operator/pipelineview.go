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
	p     *operatorv1.Pipeline
	next  uint64               // next revision to read
	input []*eventv1.ChunkPart // the parts of the first stage
	// irregular holds the present output, or nil, of each chunk of the current stage that has failed, or was reopened or
	// corrected. The view keeps no other outputs, so that its size does not grow with the pipeline.
	irregular map[uint32]*eventv1.BlobRef
	corrected []uint32 // the chunks of the last stage that were corrected, in the order of the corrections
	// the job responsible for each chunk of the current stage that was reopened
	claims map[uint32]pipeline.Claim
	idle   bool // a stage has completed and the next one has not started
	known  bool
}

func newPipelineView(id string) *pipelineView {
	return &pipelineView{p: &operatorv1.Pipeline{Id: id}, irregular: map[uint32]*eventv1.BlobRef{}, claims: map[uint32]pipeline.Claim{}}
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
		p.Chunks = 0
		v.startStage(f.Stage)
		v.addPart(&eventv1.ChunkPart{Manifest: f.Manifest, Chunks: f.Chunks}, f.InputDeadlineUs)
	case *eventv1.ChunksAdded:
		v.addPart(f.Part, f.InputDeadlineUs)
	case *eventv1.JobsSettled:
		if f.Stage != p.Stage {
			v.startStage(f.Stage)
		}
		for _, j := range f.Jobs {
			v.settle(j)
		}
	case *eventv1.ChunksReopened:
		for _, c := range f.Chunks {
			v.claims[c.Chunk] = pipeline.Claim{Job: c.Job, Round: c.Round}
			v.irregular[c.Chunk] = nil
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

func (v *pipelineView) addPart(part *eventv1.ChunkPart, deadlineUs int64) {
	v.p.Chunks, v.p.MoreChunks = v.p.Chunks+part.GetChunks(), deadlineUs != 0
	if v.p.Stage == 0 && part != nil {
		v.input = append(v.input, part)
	}
}

func (v *pipelineView) settle(j *eventv1.SettledJob) {
	if !j.Corrected {
		v.p.Settled++
	} else if v.p.Stage+1 == v.p.Stages {
		v.corrected = append(v.corrected, j.Chunk)
	}
	if !j.Verified {
		v.p.Failed++
		v.irregular[j.Chunk] = nil
	} else if _, ok := v.irregular[j.Chunk]; ok || j.Corrected {
		v.irregular[j.Chunk] = j.Output
	}
}

// startStage resets the progress for a new stage.
func (v *pipelineView) startStage(stage uint32) {
	v.p.Stage, v.p.Settled, v.idle = stage, 0, false
	clear(v.irregular)
	clear(v.claims)
}

// foldPipeline applies the facts that were appended since the last call.
func (a *API) foldPipeline(ctx context.Context, c *caller, v *pipelineView) error {
	return a.foldSpan(ctx, c, v, events.Span{From: v.next})
}

func (a *API) foldSpan(ctx context.Context, c *caller, v *pipelineView, span events.Span) error {
	stream := actors.PipelineAddress(v.p.Id).Stream()
	err := a.readFacts(ctx, stream, span, func(f events.Fact, r events.Record) bool {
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

// pipelineTenant is like readPipeline, but reads only the submission and returns its tenant.
func (a *API) pipelineTenant(ctx context.Context, c *caller, id string) (string, error) {
	if err := events.CheckEntityID(id); err != nil {
		return "", err
	}
	v := newPipelineView(id)
	err := a.foldSpan(ctx, c, v, events.Span{Limit: 1})
	return v.p.Tenant, err
}
