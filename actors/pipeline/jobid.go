package pipeline

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/events"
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
	id := events.DeriveEntityID([]byte("resumed"), []byte(JobID(pipeline, stage, chunk)), binary.BigEndian.AppendUint32(nil, resumptions))
	return withPipelinePrefix(pipeline, id)
}

func withPipelinePrefix(pipeline, id string) string {
	return events.WithPrefixOf(events.DeriveEntityID([]byte("prefix"), []byte(pipeline)), id)
}

// ownJob returns the ID of the job that the pipeline submits for a chunk before any resumption.
func (s *State) ownJob(stage, chunk uint32) string {
	return ChunkJobID(s.ID, s.Spec.GetPrefixedJobs(), stage, chunk)
}
