package readmodel

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/x/sample"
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
	case *eventv1.JobsSettled:
		b.settled(p, f)
	case *eventv1.ChunksReopened:
		b.reopened(p, f)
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
	case *eventv1.RecomputationEnded:
		b.recomputed(p, f)
	case *eventv1.ChunksChecked, *eventv1.WorkersDistrusted, *eventv1.RecomputationStarted, *eventv1.SampleClosed:
	default:
		return
	}
	p.updateReport(fact)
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
	if !f.GetRetries() {
		return
	}
	for chunk := range b.holesOf(p, s) {
		b.removeHole(p, s, chunk)
		s.settled--
	}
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

// settled counts the chunks whose jobs have ended. A chunk whose job was not verified becomes a
// hole (a chunk without output). It stops being one if a later fact reports its job as verified.
func (b *batch) settled(p *pipeline, f *eventv1.JobsSettled) {
	s := p.at(f.GetStage())
	if s == nil {
		return
	}
	holes := b.holesOf(p, s)
	if holes == nil {
		return
	}
	s.touched = true
	for _, j := range f.GetJobs() {
		hole := holes[j.GetChunk()]
		b.noteOutcome(p, s, j, hole)
		switch {
		case hole && j.GetVerified():
			b.removeHole(p, s, j.GetChunk())
		case j.GetCorrected() && !j.GetVerified() && !hole:
			holes[j.GetChunk()] = true
			s.failed++
			b.holes = append(b.holes, holeChange{p.seq, s.stage, j.GetChunk(), true})
		case j.GetCorrected():
		case !hole && j.GetVerified():
			s.settled++
		case !hole:
			holes[j.GetChunk()] = true
			s.settled++
			s.failed++
			b.holes = append(b.holes, holeChange{p.seq, s.stage, j.GetChunk(), true})
		}
	}
}

// noteOutcome stores an outcome that cannot be read from the chunk's first job, because it is reused
// or replaces an earlier one. That job may keep its wrong verdict.
func (b *batch) noteOutcome(p *pipeline, s *stage, j *eventv1.SettledJob, wasHole bool) {
	c := chunkJob{
		pipeline: p.seq, stage: s.stage, chunk: j.GetChunk(), job: cmp.Or(j.GetReused(), j.GetJob()), output: j.GetOutput(),
		reused: j.GetReused() != "", corrected: j.GetCorrected() || wasHole && j.GetVerified() && p.report != nil,
	}
	if c.reused && !j.GetCorrected() {
		s.reused++
	}
	if c.reused || c.corrected {
		b.chunkJobs = append(b.chunkJobs, c)
	}
}

func (b *batch) removeHole(p *pipeline, s *stage, chunk uint32) {
	delete(s.holes, chunk)
	s.failed--
	b.holes = append(b.holes, holeChange{p.seq, s.stage, chunk, false})
}

// reopened marks dead-lettered chunks that are being retried as pending again, so that they count
// as neither ended nor failed.
func (b *batch) reopened(p *pipeline, f *eventv1.ChunksReopened) {
	s := p.at(f.GetStage())
	if s == nil {
		return
	}
	holes := b.holesOf(p, s)
	if holes == nil {
		return
	}
	s.touched = true
	for _, c := range f.GetChunks() {
		b.chunkJobs = append(b.chunkJobs, chunkJob{pipeline: p.seq, stage: s.stage, chunk: c.GetChunk(), job: c.GetJob()})
		if holes[c.GetChunk()] {
			b.removeHole(p, s, c.GetChunk())
			s.settled--
		}
	}
}
