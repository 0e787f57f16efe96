package pipeline

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// JobID returns the ID of the job that a pipeline without prefixed_jobs submits for a chunk. Use
// [ChunkJobID] for any pipeline.
func JobID(pipeline string, stage, chunk uint32) string {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], stage)
	binary.BigEndian.PutUint32(b[4:], chunk)
	return events.DeriveEntityID([]byte("chunk"), []byte(pipeline), b[:4], b[4:])
}

// ChunkJobID returns the ID of the job that a pipeline submits for a chunk. It is deterministic.
// prefixed is the prefixed_jobs field of the pipeline's spec.
//
// The common prefix keeps a pipeline's jobs together in every index, so that their cost does not
// depend on the size of the log. The rest of the ID is a hash and not the chunk's number. Otherwise
// a worker could recognise a ringer by a number that is out of sequence.
func ChunkJobID(pipeline string, prefixed bool, stage, chunk uint32) string {
	id := JobID(pipeline, stage, chunk)
	if !prefixed {
		return id
	}
	return withPipelinePrefix(pipeline, id)
}

// ResumedJobID is like [ChunkJobID] for a pipeline that has been resumed the given number of times.
func ResumedJobID(pipeline string, prefixed bool, resumptions, stage, chunk uint32) string {
	if resumptions == 0 {
		return ChunkJobID(pipeline, prefixed, stage, chunk)
	}
	id := events.DeriveEntityID([]byte("resumed"), []byte(JobID(pipeline, stage, chunk)),
		binary.BigEndian.AppendUint32(nil, resumptions))
	return withPipelinePrefix(pipeline, id)
}

func withPipelinePrefix(pipeline, id string) string {
	return events.WithPrefixOf(events.DeriveEntityID([]byte("prefix"), []byte(pipeline)), id)
}

// jobIDs derives the IDs of one pipeline's jobs. It does not change once the pipeline is submitted.
type jobIDs struct {
	pipeline string
	prefixed bool // see ChunkJobID
}

func (s *State) jobIDs() jobIDs { return jobIDs{pipeline: s.ID, prefixed: s.Spec.GetPrefixedJobs()} }

// original returns the ID of the job that the pipeline submits for a chunk before any resumption.
func (ids jobIDs) original(stage, chunk uint32) string {
	return ChunkJobID(ids.pipeline, ids.prefixed, stage, chunk)
}

// resolve returns the ID of a job that a report or a claim names. They omit the ID of a chunk's original job.
func (ids jobIDs) resolve(stage, chunk uint32, job string) string {
	if job == "" {
		return ids.original(stage, chunk)
	}
	return job
}

// resumed returns the ID of the job for a chunk after some resumptions. Only pipelines with prefixed jobs can
// be resumed or have a sample.
func (ids jobIDs) resumed(resumptions, stage, chunk uint32) string {
	return ResumedJobID(ids.pipeline, true, resumptions, stage, chunk)
}

// recomputation returns the ID for a chunk's nth recomputation. It has the same form as the IDs of the other
// jobs, so a worker cannot tell that its result will be compared with an earlier one.
func (ids jobIDs) recomputation(resumptions, stage, chunk, nth uint32) string {
	first := ids.resumed(resumptions, stage, chunk)
	id := events.DeriveEntityID([]byte("recomputed"), []byte(first), binary.BigEndian.AppendUint32(nil, nth))
	return withPipelinePrefix(ids.pipeline, id)
}

// openJobs returns the IDs of the jobs that report that they were requeued or edited.
func (ids jobIDs) openJobs(c *eventv1.SettleJobs) []string {
	var jobs []string
	for _, j := range c.Jobs {
		if j.Open {
			jobs = append(jobs, ids.resolve(c.Stage, j.Chunk, j.Job))
		}
	}
	return jobs
}
