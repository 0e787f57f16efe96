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
	// taskReports is Deps.TaskReports, and may be nil.
	taskReports func(context.Context, *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport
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
	return &progressReader{
		catalogue:   c.deps.Catalogue,
		entities:    c.entities,
		recent:      newLRU[stageRun, stageProgress](maxCachedProgress),
		taskReports: c.deps.TaskReports,
	}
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
		found.chunks = pr.running(ctx, p.Id, p.Stage)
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
		if job, err := pr.read(ctx, internalAdmin, row.Id); err == nil && job.progress != nil {
			all = append(all, job.progress)
		}
	}
	return all
}

// running returns the first open chunks that have finished a segment or have a report. Like find, it omits what it
// cannot read.
func (pr *progressReader) running(ctx context.Context, pipeline string, stage uint32) []*operatorv1.ChunkProgress {
	all := pr.find(ctx, pipeline, readmodel.Advanced, longchunk.MaxShown)
	for _, reports := range longchunk.ByJob(pr.reports(ctx, &operatorv1.GetTaskReportsRequest{Pipeline: pipeline})) {
		first := reports[0]
		i := slices.IndexFunc(all, func(p *operatorv1.ChunkProgress) bool { return p.Job == first.Job })
		if i < 0 {
			if len(all) == longchunk.MaxShown || first.Stage != stage {
				continue
			}
			job, err := pr.read(ctx, internalAdmin, first.Job)
			if err != nil || !job.open || job.progress == nil {
				continue
			}
			i = len(all)
			all = append(all, job.progress)
		}
		longchunk.AddReports(all[i], longchunk.CurrentReports(all[i], reports))
	}
	slices.SortFunc(all, func(a, b *operatorv1.ChunkProgress) int { return cmp.Compare(a.Chunk, b.Chunk) })
	return all
}

// reports returns the sorted reports of all members. The caller checks that their jobs are open.
func (pr *progressReader) reports(ctx context.Context, q *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport {
	if pr.taskReports == nil {
		return nil
	}
	return longchunk.FirstReports(pr.taskReports(ctx, q))
}

// jobReports returns the current reports of an open job, whose progress is nil if it runs whole.
func (pr *progressReader) jobReports(ctx context.Context, id string, p *operatorv1.ChunkProgress) []*operatorv1.TaskReport {
	return longchunk.CurrentReports(p, pr.reports(ctx, &operatorv1.GetTaskReportsRequest{Job: id}))
}

type jobProgress struct {
	spec     *eventv1.JobSpec
	progress *operatorv1.ChunkProgress // nil unless the job was meant to run in segments
	open     bool
}

// read returns the progress of a job. It reads back only to the latest state, on which no earlier fact has an effect.
func (pr *progressReader) read(ctx context.Context, c *caller, id string) (jobProgress, error) {
	spec, err := pr.entities.jobSpec(ctx, c, id)
	if err != nil {
		return jobProgress{}, err
	}
	var latest []events.Fact
	err = pr.entities.readFacts(ctx, actors.JobAddress(id).Stream(), events.Span{Back: true}, func(f events.Fact, _ events.Record) bool {
		latest = append(latest, f)
		recorded, _ := f.(*eventv1.SegmentsRecorded)
		return !slices.ContainsFunc(recorded.GetSegments(), func(s *eventv1.Segment) bool { return s.End == segment.State })
	})
	p := longchunk.Start(id, spec)
	slices.Reverse(latest)
	for _, f := range latest {
		longchunk.Apply(p, f)
	}
	update := jobUpdate(id, latest)
	return jobProgress{spec: spec, progress: p, open: update == nil || update.State == operatorv1.JobState_JOB_STATE_OPEN}, err
}
