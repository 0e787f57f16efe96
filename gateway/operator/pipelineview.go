package operator

import (
	"cmp"
	"context"
	"fmt"
	"math/big"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// pipelineView is a pipeline's state, folded from the facts read so far.
type pipelineView struct {
	p         *operatorv1.Pipeline
	next      uint64                // next revision to read
	spec      *eventv1.PipelineSpec // nil until the submission has been read
	submitted events.Position       // set by foldSpan
	input     []*eventv1.ChunkPart  // the parts of the first stage
	stageView                       // the current stage
	earlier   []stageView           // the stages before it, to which the pipeline may return
	// corrected lists, in the order of the changes, the chunks from which a download that has passed them would be wrong:
	// those corrected in the last stage or retried after its end, and those whose output changed while the pipeline was
	// stopped or after an unchecked offer. If the last stage is discarded, chunk 0 stands for all of it.
	corrected []uint32
	discarded discard // the latest one
	sample    sampleView
	idle      bool // a stage has completed and the next one has not started
	tainted   bool // see PipelineFailed.tainted
	offered   bool // the outputs have been offered unchecked at some time

	maxFailures uint32
	amendments  []amendment // oldest first
}

// A stageView is the part of a pipelineView that concerns one stage.
type stageView struct {
	firstRev uint64 // Earlier facts with the stage's number belong to a stage that was discarded.
	repeats  bool   // see StageStarted.repeats
	// irregular holds the record of each chunk that has failed, or was reopened or corrected. The view keeps no others,
	// so that its size does not grow with the pipeline.
	irregular map[uint32]chunkstate.Record
	counts    chunkstate.Counts // Only Settled and Failed are complete.
	holes     []uint32          // the result of sortedHoles, while it is valid
	reused    uint32            // the number of chunks that took an earlier verdict
	// ended has a bit for each chunk, which is set if the pipeline waits for no job of it. Only a pipeline with segments
	// uses it.
	ended *big.Int
}

func newStageView(firstRev uint64) stageView {
	return stageView{firstRev: firstRev, irregular: map[uint32]chunkstate.Record{}, ended: new(big.Int)}
}

// A discard is a return from the last stage to an earlier one. It is zero if there was none.
type discard struct {
	rev         uint64
	corrections int // the length of pipelineView.corrected afterwards
}

func newPipelineView(id string) *pipelineView {
	return &pipelineView{
		p:         &operatorv1.Pipeline{Id: id},
		stageView: newStageView(0),
		sample:    sampleView{voters: map[chunkstate.Voter]bool{}},
	}
}

// snapshot returns a copy of the pipeline that later facts do not modify.
func (v *pipelineView) snapshot() *operatorv1.Pipeline {
	p := proto.CloneOf(v.p)
	v.sample.describe(p, v.spec)
	if p.UncheckedOutputChanged && p.Statement != "" {
		p.Statement += "; " + sample.Changed
	}
	return p
}

// apply folds the fact at revision v.next.
func (v *pipelineView) apply(f events.Fact, atUs int64) {
	p := v.p
	if settled, ok := f.(*eventv1.JobsSettled); ok && settled.Stage != p.Stage {
		v.startStage(settled.Stage)
	}
	for _, c := range v.position().Changes(f, v.records) {
		v.change(c)
		v.noteEnded(c)
		v.sample.change(c, v)
		v.changeOffer(c)
	}
	v.applyOffer(f, atUs)
	v.sample.apply(f)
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
		p.HasTable = len(f.Spec.GetTable()) > 0
		v.maxFailures = f.Spec.GetMaxFailures()
	case *eventv1.StageStarted:
		p.Chunks = 0
		if f.Repeats {
			p.Stages++
		}
		v.startStage(f.Stage)
		v.repeats = f.Repeats
		v.addPart(&eventv1.ChunkPart{Manifest: f.Manifest, Chunks: f.Chunks}, f.InputDeadlineUs)
	case *eventv1.ChunksAdded:
		v.addPart(f.Part, f.InputDeadlineUs)
	case *eventv1.PipelineResumed:
		v.resume()
		v.amend(f)
	case *eventv1.PipelineRewound:
		v.rewind(f)
	case *eventv1.StageCompleted:
		v.idle = true
	case *eventv1.PipelineCompleted:
		p.OutputBytes = f.OutputBytes
		end(operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, "")
	case *eventv1.PipelineFailed:
		v.tainted = f.Tainted
		end(operatorv1.PipelineState_PIPELINE_STATE_FAILED, pipeline.DescribeFailure(f.Detail))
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

func (v *pipelineView) position() chunkstate.Position {
	return chunkstate.Position{
		IDs:         chunkstate.IDs{Pipeline: v.p.Id, Prefixed: v.spec.GetPrefixedJobs()},
		Stage:       v.p.Stage,
		Resumptions: v.p.Resumptions,
		Cancelled:   v.p.State == operatorv1.PipelineState_PIPELINE_STATE_CANCELLED,
	}
}

func (v *pipelineView) records(yield func(chunkstate.Ref, chunkstate.Record) bool) {
	for chunk, r := range v.irregular {
		if !yield(chunkstate.Ref{Stage: v.p.Stage, Chunk: chunk}, r) {
			return
		}
	}
}

// change follows the changes of outcomes, which always concern the current stage.
func (v *pipelineView) change(c chunkstate.Change) {
	if c.Kind != chunkstate.Settled && c.Kind != chunkstate.Reopened {
		return
	}
	old, known := v.irregular[c.Chunk]
	if !known {
		old = c.Presumed()
	}
	r := old.Apply(c)
	corrected := c.Outcome.GetCorrected()
	if known || corrected || !r.Verified {
		v.irregular[c.Chunk] = r
		v.holes = nil
	}
	earlierFailures := v.p.Failed - v.counts.Failed
	v.counts.Replace(old, r)
	v.p.Settled = v.counts.Settled
	v.p.Failed = earlierFailures + v.counts.Failed
	retried := c.Kind == chunkstate.Reopened && v.p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	filled := v.offered && r.Verified // An unchecked download passes over holes.
	if retried || filled && v.inLastStage() || corrected && v.inLastStage() || v.stopped() && (corrected || r.Verified) {
		v.corrected = append(v.corrected, c.Chunk)
	}
	if c.TakesVerdict() {
		v.p.Reused++
		v.reused++
	}
}

// at returns the view of a stage that has started.
func (v *pipelineView) at(stage uint32) *stageView {
	if stage < v.p.Stage && int64(stage) < int64(len(v.earlier)) {
		return &v.earlier[stage]
	}
	return &v.stageView
}

// sortedHoles returns the failed chunks of a stage in ascending order. The caller must not modify them.
func (v *pipelineView) sortedHoles(stage uint32) []uint32 {
	s := v.at(stage)
	if s.holes == nil && s.counts.Failed > 0 {
		for chunk, r := range s.irregular {
			if r.Failed() {
				s.holes = append(s.holes, chunk)
			}
		}
		slices.Sort(s.holes)
	}
	return s.holes
}

func (v *pipelineView) resume() {
	p := v.p
	p.State = operatorv1.PipelineState_PIPELINE_STATE_RUNNING
	p.EndedUs = 0
	p.OutputBytes = 0
	p.Detail = ""
	p.Resumable = false
	p.Resumptions++
	v.idle = false
}

// jobOf returns the ID of the job that an outcome of the current stage comes from.
func (v *pipelineView) jobOf(j *eventv1.SettledJob) string {
	return v.position().IDs.Resolve(v.p.Stage, j.Chunk, cmp.Or(j.Reused, j.Job, v.irregular[j.Chunk].Job))
}

// currentJob returns the ID of the job that has, or last had, the task of computing a chunk that has no output.
func (v *pipelineView) currentJob(stage, chunk uint32) string {
	at := v.position()
	r := v.at(stage).irregular[chunk]
	if r.Failed() {
		return at.IDs.Resolve(stage, chunk, r.Job)
	}
	return at.IDs.Resolve(stage, chunk, at.Responsible(chunkstate.Ref{Stage: stage, Chunk: chunk}, r).Job)
}

// specIndex returns the index of the current stage in the spec, where all levels of a reduction are one stage.
func (v *pipelineView) specIndex() (index uint32) {
	for _, stage := range v.earlier {
		if !stage.repeats {
			index++
		}
	}
	return index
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
	if v.stopped() || !v.running() && v.counts.Failed > 0 {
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
		v.submitted = cmp.Or(v.submitted, r.Pos)
		v.next = r.Rev + 1
		return true
	})
	if err != nil {
		return err
	}
	if v.spec == nil || !c.SeesTenant(v.p.Tenant) {
		return missingStream(stream)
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
