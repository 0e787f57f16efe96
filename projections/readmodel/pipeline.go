package readmodel

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const running = operatorv1.PipelineState_PIPELINE_STATE_RUNNING

// maxStages limits the number of stages stored per pipeline.
const maxStages = 256

// A pipeline is the in-memory form of a row of the pipelines table, with its stages.
type pipeline struct {
	seq, position       int64
	id, name, tenant    string
	state               operatorv1.PipelineState
	stage, stages       uint32
	submitted, ended    int64
	detail, by          string
	outputBytes         uint64
	resumptions         uint32
	moreChunks, tainted bool   // see PipelineRow
	submitFact          []byte // encoded PipelineSubmitted; cleared once the row is stored

	report *eventv1.SampleReport // nil if the pipeline has no sample
	caught []byte                // the concatenated keys of the first maxCaught distrusted workers

	progress []stage // the stages that have started, in order

	stored, touched bool
	storedState     operatorv1.PipelineState // state in the database
	discardFrom     uint32                   // If not 0, the stored rows of this stage and the later ones are obsolete.
}

type stage struct {
	stage, chunks, settled, failed uint32
	reused                         uint32
	resumption                     uint32 // the pipeline's number of resumptions when the stage started
	repeats                        bool
	started, completed             int64
	manifest                       []byte
	size                           uint64
	touched                        bool
	// chunks whose job is dead-lettered; nil until read from the database
	holes map[uint32]bool
}

// A holeChange adds or removes a hole, which is a chunk whose job is dead-lettered.
type holeChange struct {
	pipeline     int64
	stage, chunk uint32
	added        bool
}

func (b *batch) pipeline(id string) *pipeline {
	if p, ok := b.s.pipelines.get(id); ok {
		return p
	}
	if b.err != nil {
		return nil
	}
	p, err := b.s.readPipeline(b.ctx, id)
	if err != nil {
		b.fail(err)
		return nil
	}
	if p != nil {
		b.s.pipelines.put(id, p)
	}
	return p
}

func (b *batch) foldPipeline(id string, fact events.Fact) {
	p := b.pipeline(id)
	if f, ok := fact.(*eventv1.PipelineSubmitted); ok {
		if p == nil && b.err == nil {
			b.beginPipeline(id, f)
		}
		return
	}
	if p == nil || p.state != running && !followsEnd(p, fact) {
		return
	}
	changes := b.changeChunks(p, fact)
	switch f := fact.(type) {
	case *eventv1.StageStarted:
		p.stage, p.moreChunks = f.GetStage(), f.GetInputDeadlineUs() != 0
		if s := p.at(f.GetStage()); s != nil {
			if f.GetRepeats() && !s.repeats {
				p.stages++
			}
			holes := map[uint32]bool{}
			*s = stage{
				stage: f.GetStage(), chunks: f.GetChunks(), started: b.at, touched: true, holes: holes, resumption: p.resumptions,
				manifest: f.GetManifest().GetSha256(), size: f.GetManifest().GetSize(), repeats: f.GetRepeats(),
			}
		}
	case *eventv1.ChunksAdded:
		p.moreChunks = f.GetInputDeadlineUs() != 0
		if s := p.at(f.GetStage()); s != nil {
			s.chunks, s.touched = s.chunks+f.GetPart().GetChunks(), true
		}
	case *eventv1.StageCompleted:
		if s := p.at(f.GetStage()); s != nil {
			s.completed, s.touched = b.at, true
		}
	case *eventv1.PipelineCompleted:
		p.end(operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, b.at, "", "")
		p.outputBytes = f.GetOutputBytes()
	case *eventv1.PipelineFailed:
		p.end(operatorv1.PipelineState_PIPELINE_STATE_FAILED, b.at, f.GetDetail(), "")
		p.tainted = f.GetTainted()
	case *eventv1.PipelineCancelled:
		p.end(operatorv1.PipelineState_PIPELINE_STATE_CANCELLED, b.at, f.GetReason(), f.GetBy())
	case *eventv1.PipelineResumed:
		b.resumed(p, f)
	case *eventv1.PipelineRewound:
		b.rewound(p, f)
	case *eventv1.JobsSettled, *eventv1.ChunksReopened, *eventv1.RecomputationEnded:
	case *eventv1.ChunksChecked, *eventv1.WorkersDistrusted, *eventv1.RecomputationStarted, *eventv1.SampleClosed:
	default:
		return
	}
	p.updateReport(fact, changes)
	b.touchPipeline(p)
}

// followsEnd reports whether fact applies to a pipeline that has ended. Such a pipeline can be
// resumed, and it is corrected when one of its outputs turns out to be wrong.
func followsEnd(p *pipeline, fact events.Fact) bool {
	switch fact.(type) {
	case *eventv1.JobsSettled, *eventv1.ChunksReopened, *eventv1.PipelineFailed, *eventv1.PipelineResumed,
		*eventv1.PipelineRewound, *eventv1.RecomputationEnded, *eventv1.ChunksChecked, *eventv1.WorkersDistrusted:
		return true
	case *eventv1.PipelineCompleted:
		return p.state == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	}
	return false
}

// resumed makes the pipeline run again in its current stage.
func (b *batch) resumed(p *pipeline, f *eventv1.PipelineResumed) {
	p.state, p.ended, p.detail, p.by, p.outputBytes = running, 0, "", "", 0
	p.resumptions++
	b.amendSpec(p, f)
	s := p.at(p.stage)
	if s == nil {
		return
	}
	s.completed, s.touched = 0, true
}

// amendSpec applies the new limits of a resumption to the stored spec.
func (b *batch) amendSpec(p *pipeline, f *eventv1.PipelineResumed) {
	data := p.submitFact
	if data == nil {
		if _, err := b.s.w.one(b.ctx, loadPipelineFact, []any{p.seq}, func(r row) { data = r.blob(0) }); err != nil {
			b.fail(err)
		}
	}
	submitted := readMessage[eventv1.PipelineSubmitted](data)
	spec := submitted.GetSpec()
	if spec == nil {
		return
	}
	spec.MaxFailures = f.GetMaxFailures()
	index := p.stage
	for _, s := range p.progress {
		if s.repeats && s.stage < p.stage {
			index--
		}
	}
	if f.GetTemplate() != nil && int64(index) < int64(len(spec.Stages)) {
		spec.Stages[index].Template = f.GetTemplate()
	}
	if data, err := proto.Marshal(submitted); err == nil {
		p.submitFact = data
	}
}

func (b *batch) touchPipeline(p *pipeline) {
	if !p.touched {
		p.touched = true
		b.pipelines = append(b.pipelines, p)
	}
}

func (b *batch) beginPipeline(id string, f *eventv1.PipelineSubmitted) {
	spec := f.GetSpec()
	p := &pipeline{
		seq: b.ordinal, position: int64(b.rec.Pos), id: id, name: clipDetail(spec.GetName()), tenant: spec.GetTenant(),
		state: running, stages: uint32(len(spec.GetStages())), submitted: b.at, submitFact: b.data(),
	}
	if spec.GetSample() != nil {
		p.report = &eventv1.SampleReport{MaxWrongPerMillion: sample.Unbounded}
	}
	b.s.pipelines.put(id, p)
	b.touchPipeline(p)
}

func (p *pipeline) end(s operatorv1.PipelineState, at int64, detail, by string) {
	p.state, p.ended, p.detail, p.by = s, at, clipDetail(detail), clipDetail(by)
}

// at returns stage n, adding it if necessary. It returns nil if n is maxStages or more.
func (p *pipeline) at(n uint32) *stage {
	i, ok := slices.BinarySearchFunc(p.progress, n, func(s stage, n uint32) int { return int(s.stage) - int(n) })
	if !ok {
		if n >= maxStages {
			return nil
		}
		p.progress = slices.Insert(p.progress, i, stage{stage: n, holes: map[uint32]bool{}})
	}
	return &p.progress[i]
}

// holesOf returns the chunks of a stage whose jobs are dead-lettered, or nil if reading them
// failed.
func (b *batch) holesOf(p *pipeline, s *stage) map[uint32]bool {
	if s.holes == nil {
		holes, err := b.s.readHoles(b.ctx, p.seq, s.stage)
		if err != nil {
			b.fail(err)
			return nil
		}
		s.holes = holes
	}
	return s.holes
}

// hole is all that the read model knows of the record of a failed chunk.
var hole = chunkstate.Record{Settled: true}

// changeChunks applies a fact to the counts, the holes and the chunks' jobs, and returns its changes.
func (b *batch) changeChunks(p *pipeline, fact events.Fact) []chunkstate.Change {
	at := chunkstate.Position{Stage: p.stage} // Without the pipeline's ID, claims keep the full names of their jobs.
	if f, ok := fact.(interface{ GetStage() uint32 }); ok {
		at.Stage = f.GetStage()
	}
	changes := at.Changes(fact, func(yield func(chunkstate.Ref, chunkstate.Record) bool) {
		if s := p.at(p.stage); s != nil {
			for chunk := range b.holesOf(p, s) {
				if !yield(chunkstate.Ref{Stage: p.stage, Chunk: chunk}, hole) {
					return
				}
			}
		}
	})
	for _, c := range changes {
		if s := p.at(c.Stage); s != nil && b.holesOf(p, s) != nil {
			b.changeChunk(p, s, c)
		}
	}
	return changes
}

func (b *batch) changeChunk(p *pipeline, s *stage, c chunkstate.Change) {
	old := c.Presumed()
	if s.holes[c.Chunk] {
		old = hole
	}
	r := old.Apply(c)
	counts := chunkstate.Counts{Settled: s.settled, Failed: s.failed}
	counts.Replace(old, r)
	s.settled = counts.Settled
	s.failed = counts.Failed
	s.touched = true
	if c.TakesVerdict() {
		s.reused++
	}
	if r.Failed() != old.Failed() {
		s.holes[c.Chunk] = true
		if !r.Failed() {
			delete(s.holes, c.Chunk)
		}
		b.holes = append(b.holes, holeChange{p.seq, s.stage, c.Chunk, r.Failed()})
	}

	// A row is needed if the chunk's first job does not have its outcome. That job may keep a wrong verdict.
	row := chunkJob{pipeline: p.seq, stage: s.stage, chunk: c.Chunk, job: cmp.Or(r.Job, c.Claim.Job)}
	if c.Kind == chunkstate.Settled {
		row.output = c.Outcome.GetOutput()
		row.reused = r.Reused
		row.corrected = c.Outcome.GetCorrected() || old.Failed() && r.Verified && p.report != nil
	}
	if row.reused || row.corrected || c.Kind == chunkstate.Recomputed || c.Claim.Job != "" {
		b.chunkJobs = append(b.chunkJobs, row)
	}
}
