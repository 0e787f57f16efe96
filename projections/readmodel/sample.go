package readmodel

import (
	"context"
	"crypto/ed25519"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxCaught limits the distrusted workers that are stored per pipeline.
const maxCaught = 100

const (
	discardStages    = `DELETE FROM stages WHERE pipeline = ? AND stage >= ?`
	discardHoles     = `DELETE FROM holes WHERE pipeline = ? AND stage >= ?`
	discardChunkJobs = `DELETE FROM chunk_jobs WHERE pipeline = ? AND stage >= ?`
)

// updateReport counts the progress of the checks, after the fact was applied to the stages. The
// pipeline's own report replaces these counts at the end of each stage.
func (p *pipeline) updateReport(fact events.Fact, changes []chunkstate.Change) {
	r := p.report
	if r == nil {
		return
	}
	switch f := fact.(type) {
	case *eventv1.JobsSettled, *eventv1.RecomputationEnded, *eventv1.ChunksChecked, *eventv1.RecomputationStarted:
		p.countChanges(changes)
	case *eventv1.WorkersDistrusted:
		r.CaughtWorkers += uint32(len(f.Workers))
		for _, key := range f.Workers {
			if len(key) == ed25519.PublicKeySize && len(p.caught) < maxCaught*ed25519.PublicKeySize {
				p.caught = append(p.caught, key...)
			}
		}
	case *eventv1.PipelineRewound:
		r.Checked = 0
		for _, s := range r.Stages {
			if s.Stage <= f.Stage {
				r.Checked += s.Checked
			}
		}
		p.countChanges(nil)
	case *eventv1.SampleClosed:
		p.report = proto.CloneOf(f.Report) // Other projections share the fact.
	}
}

func (p *pipeline) countChanges(changes []chunkstate.Change) {
	r := p.report
	for _, c := range changes {
		if c.ChecksOutput() {
			r.Checked++
		}
		if c.Kind == chunkstate.Recomputing {
			r.Recomputed++
		}
		if c.Outcome.GetCorrected() {
			r.Wrong++
		}
	}
	if p.state == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return // The bound refers to the chunks that the closed sample had.
	}
	r.Chunks = 0
	for i := range p.progress {
		r.Chunks += p.progress[i].settled - p.progress[i].failed
	}
}

// shownReport decodes a stored report. Only that of a completed pipeline claims a bound.
func shownReport(data []byte, state operatorv1.PipelineState) *eventv1.SampleReport {
	if len(data) == 0 {
		return nil
	}
	r := readMessage[eventv1.SampleReport](data)
	if state == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return r
	}
	return &eventv1.SampleReport{
		Chunks: r.GetChunks(), Checked: min(r.GetChecked(), r.GetChunks()), Wrong: r.GetWrong(), Recomputed: r.GetRecomputed(),
		CaughtWorkers: r.GetCaughtWorkers(), MaxWrongPerMillion: sample.Unbounded,
	}
}

// Statement says in words how well the pipeline was checked. It is empty until the pipeline has ended.
func (p *PipelineRow) Statement() string {
	switch p.State {
	case running:
		return ""
	case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		return sample.Statement(p.Sample)
	}
	return sample.Unfinished(p.Sample)
}

// rewound returns to an earlier stage, and forgets the later ones.
func (b *batch) rewound(p *pipeline, f *eventv1.PipelineRewound) {
	s := p.at(f.Stage)
	if s == nil {
		return
	}
	s.completed = 0
	s.touched = true
	p.stage = f.Stage
	p.stages = f.Stages
	p.resumptions++
	if p.discardFrom == 0 || f.Stage < p.discardFrom {
		p.discardFrom = f.Stage + 1
	}
	p.progress = slices.DeleteFunc(p.progress, func(s stage) bool { return s.stage > f.Stage })
	b.holes = slices.DeleteFunc(b.holes, func(h holeChange) bool { return h.pipeline == p.seq && h.stage > f.Stage })
	b.chunkJobs = slices.DeleteFunc(b.chunkJobs, func(c chunkJob) bool { return c.pipeline == p.seq && c.stage > f.Stage })
}

// deleteDiscardedStages must run before the rows of the stages that have started again are written.
func (b *batch) deleteDiscardedStages(ctx context.Context) error {
	for _, p := range b.pipelines {
		if p.discardFrom == 0 {
			continue
		}
		for _, statement := range []string{discardStages, discardHoles, discardChunkJobs} {
			if err := b.s.w.run(ctx, statement, p.seq, p.discardFrom); err != nil {
				return err
			}
		}
		p.discardFrom = 0
	}
	return nil
}
