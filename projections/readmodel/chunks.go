package readmodel

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	pipelineactor "github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	putChunkJob = `INSERT INTO chunk_jobs (pipeline, stage, chunk, job, reused, corrected, output, size) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)
		ON CONFLICT DO UPDATE SET job = iif(?4 = '', job, ?4), reused = iif(?4 = '', reused, ?5), corrected = ?6, output = ?7, size = ?8`
	loadChunkJobs = `SELECT c.chunk, c.job, c.reused, c.output, c.size, c.corrected FROM pipelines p CROSS JOIN chunk_jobs c ON c.pipeline = p.seq
		WHERE p.id = ? AND c.stage = ? AND c.chunk >= ? AND c.chunk < ?`
	jobOfChunk  = `SELECT seq, state, body FROM jobs WHERE id = ?`
	discardFact = `SELECT data FROM turns WHERE job = ? AND type = 'JobDiscarded' ORDER BY seq DESC LIMIT 1`
)

// A chunkJob is a change to the table chunk_jobs.
type chunkJob struct {
	pipeline     int64
	stage, chunk uint32
	job          string // empty if the chunk keeps its job
	reused       bool
	corrected    bool
	output       *eventv1.BlobRef // set only if reused or corrected
}

func (b *batch) writeChunkJobs(ctx context.Context) error {
	for _, c := range b.chunkJobs {
		err := b.s.w.run(ctx, putChunkJob, c.pipeline, c.stage, c.chunk, c.job, c.reused, c.corrected, c.output.GetSha256(), c.output.GetSize())
		if err != nil {
			return err
		}
	}
	return nil
}

// readChunkJobs applies the table chunk_jobs to rows, which are consecutive chunks of a stage.
func (c *conn) readChunkJobs(ctx context.Context, pipeline string, stage, from uint32, rows []Chunk) error {
	return c.each(ctx, loadChunkJobs, []any{pipeline, stage, from, int64(from) + int64(len(rows))}, func(r row) error {
		x := &rows[r.u32(0)-from]
		x.Job = cmp.Or(r.text(1), x.Job)
		x.Reused = r.int(2) != 0
		if sum := r.blob(3); len(sum) > 0 {
			x.State, x.Output = verified, &eventv1.BlobRef{Sha256: sum, Size: uint64(r.int(4))}
		} else if x.Reused || r.int(5) != 0 { // The verdict was withdrawn.
			x.State = dead
		}
		return nil
	})
}

// Chunks returns the chunks [from, from+limit) of a pipeline's stage in order, but at most MaxPage.
// The result is empty if from is past the last chunk.
func (m *Model) Chunks(ctx context.Context, pipeline string, stage, from uint32, limit int) (rows []Chunk, err error) {
	p, err := m.Pipeline(ctx, pipeline)
	if err != nil {
		return nil, err
	}
	if int64(stage) >= int64(len(p.Progress)) {
		return nil, ErrNotFound
	}
	end := min(uint64(from)+uint64(min(max(limit, 0), MaxPage)), uint64(p.Progress[stage].Chunks))
	for n := uint64(from); n < end; n++ {
		job := pipelineactor.ResumedJobID(pipeline, p.Spec.PrefixedJobs, p.Progress[stage].Resumption, stage, uint32(n))
		rows = append(rows, Chunk{Chunk: uint32(n), Job: job})
	}
	err = m.read(ctx, func(c *conn) error {
		if err := c.readChunkJobs(ctx, pipeline, stage, from, rows); err != nil {
			return err
		}
		for i := range rows {
			if rows[i].State != operatorv1.JobState_JOB_STATE_UNSPECIFIED {
				continue
			}
			if err := rows[i].read(ctx, c); err != nil {
				return err
			}
		}
		return nil
	})
	return rows, err
}

// maxEdits limits how many replacements are followed from a chunk's original job. Editing a job
// discards it and submits a replacement.
const maxEdits = 16

// output sets x.Output from the verdict in an encoded jobBody.
func (x *Chunk) output(body []byte) {
	var b jobBody
	decodeBody(&b, body)
	var f eventv1.TaskVerified
	if len(b.verdict) > 0 && proto.Unmarshal(b.verdict, &f) == nil {
		x.Output = f.GetOutput()
	}
}

// read finds the chunk's current job by following replacements, and sets the chunk's state and
// output.
func (x *Chunk) read(ctx context.Context, c *conn) error {
	for range maxEdits {
		seq := int64(0)
		found, err := c.one(ctx, jobOfChunk, []any{x.Job}, func(r row) {
			seq, x.State = r.int(0), operatorv1.JobState(r.int(1))
			x.output(r.blob(2))
		})
		if err == nil && !found {
			var j *packedJob
			if j, err = c.findPackedJob(ctx, x.Job); j != nil {
				x.State = verified
				x.output(j.body)
			}
		}
		if err != nil || x.State != discarded {
			return err
		}
		replacement := ""
		_, err = c.one(ctx, discardFact, []any{seq}, func(r row) {
			var f eventv1.JobDiscarded
			if proto.Unmarshal(r.blob(0), &f) == nil {
				replacement = f.GetReplacedBy()
			}
		})
		if err != nil || replacement == "" {
			return err
		}
		x.Job, x.State = replacement, operatorv1.JobState_JOB_STATE_UNSPECIFIED
	}
	return nil
}
