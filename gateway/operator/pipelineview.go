package operator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// pipelineView is a pipeline's state, folded from the facts read so far.
type pipelineView struct {
	p         *operatorv1.Pipeline
	next      uint64                // next revision to read
	spec      *eventv1.PipelineSpec // nil until the submission has been read
	input     []*eventv1.ChunkPart  // the parts of the first stage
	failed    []map[uint32]string   // for each stage so far, the jobs of its failed chunks
	sorted    map[uint32][]uint32   // by stage, the results of sortedHoles that are still valid
	stageView                       // the current stage
	earlier   []stageView           // the stages before it, to which the pipeline may return
	// corrected lists, in the order of the changes, the chunks from which a download that has passed them would be wrong:
	// those corrected in the last stage, and those whose output changed while the pipeline was stopped. If the last stage
	// is discarded, chunk 0 stands for all of it.
	corrected []uint32
	discarded discard // the latest one
	sample    sampleView
	idle      bool // a stage has completed and the next one has not started
	tainted   bool // see PipelineFailed.tainted
}

// A stageView is the part of a pipelineView that concerns one stage.
type stageView struct {
	firstRev uint64 // Earlier facts with the stage's number belong to a stage that was discarded.
	// irregular holds the present output, or nil, of each chunk that has failed, or was reopened or corrected. The view
	// keeps no other outputs, so that its size does not grow with the pipeline.
	irregular map[uint32]*eventv1.BlobRef
	claims    map[uint32]pipeline.Claim // the job responsible for each chunk that was reopened
	reused    uint32                    // the number of chunks that took an earlier verdict
}

func newStageView(firstRev uint64) stageView {
	return stageView{firstRev: firstRev, irregular: map[uint32]*eventv1.BlobRef{}, claims: map[uint32]pipeline.Claim{}}
}

// A discard is a return from the last stage to an earlier one. It is zero if there was none.
type discard struct {
	rev         uint64
	corrections int // the length of pipelineView.corrected afterwards
}

func newPipelineView(id string) *pipelineView {
	return &pipelineView{p: &operatorv1.Pipeline{Id: id}, sorted: map[uint32][]uint32{}, stageView: newStageView(0)}
}

// snapshot returns a copy of the pipeline that later facts do not modify.
func (v *pipelineView) snapshot() *operatorv1.Pipeline {
	p := proto.CloneOf(v.p)
	v.sample.describe(p)
	return p
}

// apply folds the fact at revision v.next.
func (v *pipelineView) apply(f events.Fact, atUs int64) {
	p := v.p
	defer v.sample.apply(f, v)
	end := func(state operatorv1.PipelineState, detail string) {
		p.State = state
		p.EndedUs = atUs
		p.Detail = detail
		p.Resumable = v.checkResumable() == nil
	}
	switch f := f.(type) {
	case *eventv1.PipelineSubmitted:
		v.spec = f.Spec
		p.State = operatorv1.PipelineState_PIPELINE_STATE_RUNNING
		p.SubmittedUs = atUs
		p.Name = f.Spec.GetName()
		p.Tenant = f.Spec.GetTenant()
		p.Pool = f.Spec.GetPool()
		p.Stages = uint32(len(f.Spec.GetStages()))
		p.Chunks = f.Spec.GetChunks()
	case *eventv1.StageStarted:
		p.Chunks = 0
		if f.Repeats {
			p.Stages++
		}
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
			v.removeHole(c.Chunk)
		}
	case *eventv1.PipelineResumed:
		v.resume(f)
	case *eventv1.PipelineRewound:
		v.rewind(f)
	case *eventv1.StageCompleted:
		v.idle = true
	case *eventv1.PipelineCompleted:
		p.OutputBytes = f.OutputBytes
		end(operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, "")
	case *eventv1.PipelineFailed:
		v.tainted = f.Tainted
		end(operatorv1.PipelineState_PIPELINE_STATE_FAILED, f.Detail)
	case *eventv1.PipelineCancelled:
		end(operatorv1.PipelineState_PIPELINE_STATE_CANCELLED, f.Reason)
	case *eventv1.ContentDeleted:
		p.Deleted = f
		p.Resumable = false
	}
}

func (v *pipelineView) addPart(part *eventv1.ChunkPart, deadlineUs int64) {
	v.p.Chunks += part.GetChunks()
	v.p.MoreChunks = deadlineUs != 0
	if v.p.Stage == 0 && part != nil {
		v.input = append(v.input, part)
	}
}

func (v *pipelineView) settle(j *eventv1.SettledJob) {
	if wasHole := v.removeHole(j.Chunk); wasHole || !j.Corrected {
		v.p.Settled++
	}
	if j.Corrected && v.inLastStage() || v.stopped() && (j.Corrected || j.Verified) {
		v.corrected = append(v.corrected, j.Chunk)
	}
	if j.Reused != "" && !j.Corrected {
		v.p.Reused++
		v.reused++
	}
	if !j.Verified && j.Corrected && j.Job != "" && v.spec.GetSample() != nil { // The job may be a recomputation.
		v.claims[j.Chunk] = pipeline.Claim{Job: j.Job}
	}
	if !j.Verified {
		v.p.Failed++
		v.holes()[j.Chunk] = v.jobOf(j)
		delete(v.sorted, v.p.Stage)
		v.irregular[j.Chunk] = nil
	} else if _, ok := v.irregular[j.Chunk]; ok || j.Corrected {
		v.irregular[j.Chunk] = j.Output
	}
}

// holes returns the jobs of the current stage's failed chunks.
func (v *pipelineView) holes() map[uint32]string {
	for len(v.failed) <= int(v.p.Stage) {
		v.failed = append(v.failed, map[uint32]string{})
	}
	return v.failed[v.p.Stage]
}

// sortedHoles returns the failed chunks of a stage in ascending order. The caller must not modify them.
func (v *pipelineView) sortedHoles(stage uint32) []uint32 {
	holes, ok := v.sorted[stage]
	if !ok && int64(stage) < int64(len(v.failed)) {
		holes = slices.Sorted(maps.Keys(v.failed[stage]))
		v.sorted[stage] = holes
	}
	return holes
}

// removeHole makes a failed chunk unsettled. It reports false if the chunk has not failed.
func (v *pipelineView) removeHole(chunk uint32) bool {
	if _, ok := v.holes()[chunk]; !ok {
		return false
	}
	delete(v.holes(), chunk)
	delete(v.sorted, v.p.Stage)
	v.p.Settled--
	v.p.Failed--
	return true
}

func (v *pipelineView) resume(f *eventv1.PipelineResumed) {
	p := v.p
	if f.Retries {
		for chunk := range v.holes() {
			v.removeHole(chunk)
			delete(v.claims, chunk)
		}
	}
	if p.State == operatorv1.PipelineState_PIPELINE_STATE_CANCELLED {
		clear(v.claims)
	}
	p.State = operatorv1.PipelineState_PIPELINE_STATE_RUNNING
	p.EndedUs = 0
	p.Detail = ""
	p.Resumable = false
	p.Resumptions++
	v.idle = false
}

// jobOf returns the ID of the job that an outcome of the current stage comes from.
func (v *pipelineView) jobOf(j *eventv1.SettledJob) string {
	if id := cmp.Or(j.Reused, j.Job, v.claims[j.Chunk].Job); id != "" {
		return id
	}
	return pipeline.ChunkJobID(v.p.Id, v.spec.GetPrefixedJobs(), v.p.Stage, j.Chunk)
}

// currentJob returns the ID of the job that has, or last had, the task of computing a chunk of the current stage.
func (v *pipelineView) currentJob(chunk uint32) string {
	if id := v.claims[chunk].Job; id != "" {
		return id
	}
	if stage := int(v.p.Stage); stage < len(v.failed) && v.failed[stage][chunk] != "" {
		return v.failed[stage][chunk]
	}
	return pipeline.ResumedJobID(v.p.Id, v.spec.GetPrefixedJobs(), v.p.Resumptions, v.p.Stage, chunk)
}

func (v *pipelineView) inLastStage() bool { return v.p.Stage+1 == v.p.Stages }

func (v *pipelineView) running() bool {
	return v.p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING
}

// stopped reports whether the pipeline has failed or was cancelled.
func (v *pipelineView) stopped() bool {
	return v.p.State == operatorv1.PipelineState_PIPELINE_STATE_FAILED ||
		v.p.State == operatorv1.PipelineState_PIPELINE_STATE_CANCELLED
}

// checkUntainted returns an error if the pipeline's outputs derive from a wrong one.
func (v *pipelineView) checkUntainted() error {
	if v.tainted {
		return fmt.Errorf("%w: %s", errNotCompleted, v.p.Detail)
	}
	return nil
}

// checkResumable applies the pipeline entity's rule to the view.
func (v *pipelineView) checkResumable() error {
	s := pipeline.State{Spec: v.spec, Tainted: v.tainted, Resumptions: v.p.Resumptions, Deleted: v.p.Deleted}
	if v.stopped() {
		s.Phase = pipeline.Failed
	}
	if v.p.MoreChunks {
		s.InputDeadlineUs = 1
	}
	return s.CheckResumable()
}

// startStage resets the progress for a new stage.
func (v *pipelineView) startStage(stage uint32) {
	if stage > v.p.Stage {
		v.earlier = append(v.earlier, v.stageView)
	}
	v.stageView = newStageView(v.next)
	v.p.Stage = stage
	v.p.Settled = 0
	v.idle = false
}

// rewind returns to a stage that had completed, and forgets the later ones.
func (v *pipelineView) rewind(f *eventv1.PipelineRewound) {
	p := v.p
	if v.inLastStage() && f.Stage < p.Stage {
		v.corrected = append(v.corrected, 0)
		v.discarded = discard{rev: v.next, corrections: len(v.corrected)}
	}
	for last := len(v.earlier) - 1; last >= int(f.Stage); last-- {
		p.Reused -= v.reused
		v.stageView = v.earlier[last]
		v.earlier = v.earlier[:last]
	}
	v.failed = v.failed[:min(len(v.failed), int(f.Stage)+1)]
	clear(v.sorted)
	v.idle = false
	p.Stage = f.Stage
	p.Stages = f.Stages
	p.Chunks = f.Chunks
	p.Settled = f.Chunks
	p.Failed = f.Failures
	p.Resumptions++
	p.Rewinds++
}

// foldPipeline applies the facts that were appended since the last call.
func (er *entityReader) foldPipeline(ctx context.Context, c *caller, v *pipelineView) error {
	return er.foldSpan(ctx, c, v, events.Span{From: v.next})
}

func (er *entityReader) foldSpan(ctx context.Context, c *caller, v *pipelineView, span events.Span) error {
	stream := actors.PipelineAddress(v.p.Id).Stream()
	err := er.readFacts(ctx, stream, span, func(f events.Fact, r events.Record) bool {
		v.apply(f, r.Time.UnixMicro())
		v.next = r.Rev + 1
		return true
	})
	if err != nil {
		return err
	}
	if v.spec == nil || !c.SeesTenant(v.p.Tenant) {
		return fmt.Errorf("%w: %s", errNotFound, stream)
	}
	return nil
}

// readPipeline returns a pipeline's state, or errNotFound if it does not exist or the caller may
// not access it.
func (er *entityReader) readPipeline(ctx context.Context, c *caller, id string) (*pipelineView, error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	v := newPipelineView(id)
	return v, er.foldPipeline(ctx, c, v)
}

// pipelineTenant is like readPipeline, but reads only the submission and returns its tenant.
func (er *entityReader) pipelineTenant(ctx context.Context, c *caller, id string) (string, error) {
	if err := events.CheckEntityID(id); err != nil {
		return "", err
	}
	v := newPipelineView(id)
	err := er.foldSpan(ctx, c, v, events.Span{Limit: 1})
	return v.p.Tenant, err
}
