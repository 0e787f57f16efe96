package readmodel

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// LongChunks selects some of the jobs that were meant to run in segments.
type LongChunks uint8

// These are the selections.
const (
	Advanced LongChunks = iota + 1 // The job is open, and has finished a segment.
	Warned                         // Its progress has a warning.
)

// maxSegmentJobs limits Job.SegmentJobs.
const maxSegmentJobs = 20

const (
	updateJobProgress = `UPDATE jobs SET advanced = ?, warned = ? WHERE seq = ?`
	advancedJobs      = `SELECT ` + jobColumns + ` FROM jobs INDEXED BY jobs_advanced WHERE advanced AND pipeline = ? ORDER BY seq LIMIT ?`
	warnedJobs        = `SELECT ` + jobColumns + ` FROM jobs INDEXED BY jobs_warned WHERE warned AND pipeline = ? ORDER BY seq LIMIT ?`
)

// noteSegments completes a new job. A segment's row has no pipeline, which keeps it out of the pipeline's lists, counts
// and chunks, and out of the index for reuse.
func (j *job) noteSegments(spec *eventv1.JobSpec) {
	if of := spec.GetSegment(); of != nil {
		j.segmentOf = of.Job
		j.pipeline = ""
		j.stage = 0
		j.chunk = 0
	}
	if p := longchunk.Start(j.id, spec); p != nil {
		j.setProgress(p)
	}
}

func (b *jobBody) chunkProgress() *operatorv1.ChunkProgress {
	if len(b.progress) == 0 {
		return nil
	}
	p := new(operatorv1.ChunkProgress)
	if proto.Unmarshal(b.progress, p) != nil {
		return nil
	}
	return p
}

func (b *jobBody) setProgress(p *operatorv1.ChunkProgress) {
	b.progress, _ = proto.Marshal(p) // Its texts are UTF-8, so this cannot fail.
}

func (b *jobBody) advance(fact events.Fact) {
	if p := b.chunkProgress(); p != nil {
		longchunk.Apply(p, fact)
		b.setProgress(p)
	}
}

func (b *batch) indexProgress(ctx context.Context, j *job) error {
	p := j.chunkProgress()
	if p == nil {
		return nil
	}
	return b.s.w.run(ctx, updateJobProgress, j.state == open && p.Segments > 0, p.Warning != "", j.seq)
}

func (m *Model) longChunks(ctx context.Context, q JobQuery) (rows []JobRow, err error) {
	_, limit, err := q.parse(orderCreated)
	if err != nil {
		return nil, err
	}
	text := advancedJobs
	if q.Long == Warned {
		text = warnedJobs
	}
	err = m.read(ctx, func(c *conn) error {
		return c.each(ctx, text, []any{q.Pipeline, limit}, func(r row) error {
			rows = append(rows, r.job())
			return nil
		})
	})
	return rows, err
}

func segmentJobs(id string, spec *eventv1.JobSpec, serial uint32) (ids []string) {
	if !segment.Chained(spec) {
		return nil
	}
	for age := range min(serial+1, maxSegmentJobs) {
		ids = append(ids, segment.Chain{Job: id, Spec: spec, Serial: serial - age}.NextJob())
	}
	return ids
}
