package operator

import (
	"cmp"
	"context"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// The progress of a running pipeline is kept for progressInterval, and for chunkInterval more for each chunk that it
	// shows. All its watchers together thus cause at most about 40 reads of the log per second.
	progressInterval = time.Second
	chunkInterval    = 50 * time.Millisecond
	// maxCachedProgress is the number of pipelines whose progress is kept.
	maxCachedProgress = 256
)

// A progressReader finds the progress of the chunks that run in segments, which is not in their pipeline's stream.
type progressReader struct {
	catalogue Catalogue
	entities  *entityReader
	recent    *lru.Cache[stageRun, stageProgress]
}

// A stageRun identifies a stage between two resumptions.
type stageRun struct {
	submitted          events.Position // identifies the pipeline, whose ID may be used again after a drop
	stage, resumptions uint32
}

// A stageProgress is shared between calls, and must not be modified.
type stageProgress struct {
	chunks  []*operatorv1.ChunkProgress
	warning string
	expires time.Time
}

func newProgressReader(c *components) *progressReader {
	return &progressReader{catalogue: c.deps.Catalogue, entities: c.entities, recent: newLRU[stageRun, stageProgress](maxCachedProgress)}
}

func (v *pipelineView) hasSegments() bool {
	return slices.ContainsFunc(v.spec.GetStages(), func(s *eventv1.StageSpec) bool { return segment.Chained(s.Template) })
}

// noteEnded maintains stageView.ended.
func (v *pipelineView) noteEnded(c chunkstate.Change) {
	if !v.hasSegments() {
		return
	}
	bit := uint(1)
	if c.Kind == chunkstate.Reopened || c.Kind == chunkstate.Recomputing {
		bit = 0
	}
	ended := v.at(c.Stage).ended
	ended.SetBit(ended, int(c.Chunk), bit)
}

// progressDue returns a channel that receives when a watch should look at the progress again, if it ever should.
func (v *pipelineView) progressDue() <-chan time.Time {
	if !v.hasSegments() {
		return nil
	}
	return time.After(progressInterval)
}

// addTo sets the progress and the warning in a snapshot of v.
func (pr *progressReader) addTo(ctx context.Context, p *operatorv1.Pipeline, v *pipelineView) {
	if !v.hasSegments() {
		return
	}
	if !v.running() {
		p.SegmentWarning = pr.warning(ctx, p.Id)
		return
	}
	run := stageRun{submitted: v.submitted, stage: p.Stage, resumptions: p.Resumptions}
	found, _ := pr.recent.Get(run)
	if time.Now().After(found.expires) {
		found.chunks = pr.find(ctx, p.Id, readmodel.Advanced, longchunk.MaxShown)
		if found.warning == "" {
			found.warning = pr.warning(ctx, p.Id)
		}
		found.expires = time.Now().Add(progressInterval + time.Duration(len(found.chunks))*chunkInterval)
		if ctx.Err() == nil {
			pr.recent.Add(run, found)
		}
	}
	for _, c := range found.chunks {
		if v.ended.Bit(int(c.Chunk)) == 0 { // Both the cache and the read model may be behind the view.
			p.Progress = append(p.Progress, c)
		}
	}
	p.SegmentWarning = found.warning
}

func (pr *progressReader) warning(ctx context.Context, pipeline string) string {
	found := pr.find(ctx, pipeline, readmodel.Warned, 1)
	if len(found) == 0 {
		return ""
	}
	return longchunk.PipelineWarning(found[0])
}

// find omits what it cannot read. A run must not fail because the read model is being rebuilt, or is on another member.
func (pr *progressReader) find(ctx context.Context, pipeline string, which readmodel.LongChunks, limit int) (all []*operatorv1.ChunkProgress) {
	rows, _, _ := pr.catalogue.Jobs(ctx, readmodel.JobQuery{Pipeline: pipeline, Long: which, Page: readmodel.Page{Limit: limit}})
	for _, row := range rows {
		if p, err := pr.read(ctx, row.Id); err == nil && p != nil {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *operatorv1.ChunkProgress) int { return cmp.Compare(a.Chunk, b.Chunk) })
	return all
}

// read returns the progress of a job. It reads back only to the latest state, on which no earlier fact has an effect.
func (pr *progressReader) read(ctx context.Context, id string) (*operatorv1.ChunkProgress, error) {
	spec, err := pr.entities.jobSpec(ctx, internalAdmin, id)
	if err != nil {
		return nil, err
	}
	var latest []events.Fact
	err = pr.entities.readFacts(ctx, actors.JobAddress(id).Stream(), events.Span{Back: true}, func(f events.Fact, _ events.Record) bool {
		latest = append(latest, f)
		recorded, _ := f.(*eventv1.SegmentsRecorded)
		return !slices.ContainsFunc(recorded.GetSegments(), func(s *eventv1.Segment) bool { return s.End == segment.State })
	})
	p := longchunk.Start(id, spec)
	for _, f := range slices.Backward(latest) {
		longchunk.Apply(p, f)
	}
	return p, err
}
