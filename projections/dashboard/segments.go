package dashboard

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/projections/readmodel"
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
	return textCell(longchunk.Time(p.GetFuel()).String()).withDetail("of at most " + longchunk.Time(p.GetFuelLimit()).String())
}

// addLongChunks adds the progress of the chunks that run in segments.
func (pg *pipelinePages) addLongChunks(ctx context.Context, v *pipelineView) error {
	warned, _, err := pg.model.Jobs(ctx, readmodel.JobQuery{Pipeline: v.ID, Long: readmodel.Warned, Page: readmodel.Page{Limit: 1}})
	if err != nil {
		return err
	}
	if len(warned) > 0 {
		v.SegmentWarning = sentence(longchunk.PipelineWarning(warned[0].Progress))
	}
	rows, _, err := pg.model.Jobs(ctx, readmodel.JobQuery{Pipeline: v.ID, Long: readmodel.Advanced, Page: readmodel.Page{Limit: longchunk.MaxShown}})
	v.LongChunks = table{Caption: "Chunks in progress", Columns: columns("Chunk#", "Job", "Computed#", "Segments#", "State size#")}
	for _, j := range rows {
		p := j.Progress
		v.LongChunks.add(j.ID, countCell(j.Chunk), idCell(j.ID, linkJob(j.ID)), computedCell(p), countCell(p.GetSegments()), bytesCell(p.GetStateBytes()))
	}
	return err
}
