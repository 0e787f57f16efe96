package dashboard

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// addSegments adds the links between a chunk's job and its segments. The chunk's job controls them, and releases
// their outputs.
func (pg *jobPages) addSegments(ctx context.Context, j *readmodel.Job, v *jobView) error {
	if j.SegmentOf != "" {
		chunk := idCell(j.SegmentOf, linkJob(j.SegmentOf)).withDetail(fmt.Sprint("segment ", j.Spec.GetSegment().GetIndex()))
		v.Properties = append(v.Properties, property{Name: "Segment of", cell: chunk})
		v.Cancel = nil
		v.Delete = nil
	}
	v.SegmentWarning = sentence(j.Progress.GetWarning())
	if j.SegmentJobs == nil {
		return nil
	}
	v.Segments = &table{
		Caption: "Latest segments",
		Columns: columns("Segment#", "Job", "State", "Attempts#", "Submitted"),
		Empty:   emptyState{Title: "No segments are listed"},
	}
	for _, id := range j.SegmentJobs {
		s, err := pg.model.Job(ctx, id)
		if errors.Is(err, readmodel.ErrNotFound) { // It was pruned, or was never needed.
			continue
		}
		if err != nil {
			return err
		}
		v.Segments.add(id, countCell(s.Spec.GetSegment().GetIndex()), idCell(id, linkJob(id)), jobStateCell(s.State),
			countCell(s.Attempts), timeCell(s.Submitted))
	}
	return nil
}

// awaitedJob returns the job whose slots an open job waits for.
func awaitedJob(j *readmodel.Job) string {
	if j.SegmentJobs == nil || j.Refereeing {
		return j.ID
	}
	return j.SegmentJobs[0]
}

func computedCell(p *operatorv1.ChunkProgress) cell {
	text := longchunk.Time(p.GetFuel()).String()
	if p.GetReportedFuel() > 0 {
		text = longchunk.Time(p.ReportedFuel).String() + " (unverified)"
	}
	return textCell(text).withDetail("of at most " + longchunk.Time(p.GetFuelLimit()).String())
}

// addLongChunks adds the progress of the chunks that run in segments.
func (pg *pipelinePages) addLongChunks(ctx context.Context, q *pageRequest, p *readmodel.Pipeline, v *pipelineView) error {
	warned, _, err := pg.model.Jobs(ctx, readmodel.JobQuery{Pipeline: v.ID, Long: readmodel.Warned, Page: readmodel.Page{Limit: 1}})
	if err != nil {
		return err
	}
	if len(warned) > 0 {
		v.SegmentWarning = sentence(longchunk.PipelineWarning(warned[0].Progress))
	}
	chunks, err := pg.openLongChunks(ctx, p)
	var output map[string]string
	if len(chunks) > 0 && q.Viewer.seesContent() {
		output = longchunk.LastLines(pg.reports.find(ctx, &operatorv1.GetTaskReportsRequest{Pipeline: p.ID}))
	}
	titles := []string{"Chunk#", "Job", "Computed#", "Segments#", "State size#"}
	if len(output) > 0 {
		titles = append(titles, "Latest output (unverified)")
	}
	v.LongChunks = table{Caption: "Chunks in progress", Columns: columns(titles...)}
	for _, c := range chunks {
		cells := []cell{countCell(c.Chunk), idCell(c.Job, linkJob(c.Job)), computedCell(c), countCell(c.Segments), bytesCell(c.StateBytes)}
		if len(output) > 0 {
			cells = append(cells, textCell(output[c.Job]))
		}
		v.LongChunks.add(c.Job, cells...)
	}
	return err
}

// openLongChunks returns the progress of a pipeline's first open chunks. It prefers the API's description, because the
// read model knows nothing of the workers' reports.
func (pg *pipelinePages) openLongChunks(ctx context.Context, p *readmodel.Pipeline) (chunks []*operatorv1.ChunkProgress, err error) {
	hasSegments := slices.ContainsFunc(p.Spec.GetStages(), func(s *eventv1.StageSpec) bool { return segment.Chained(s.GetTemplate()) })
	if pg.describe != nil && hasSegments && p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		if current, err := pg.describe(ctx, p.ID); err == nil {
			return current.Progress, nil
		}
	}
	rows, _, err := pg.model.Jobs(ctx, readmodel.JobQuery{Pipeline: p.ID, Long: readmodel.Advanced, Page: readmodel.Page{Limit: longchunk.MaxShown}})
	for _, j := range rows {
		if j.Progress != nil {
			chunks = append(chunks, j.Progress)
		}
	}
	return chunks, err
}
