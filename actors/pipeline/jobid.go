package pipeline

import "github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"

// JobID returns the ID of the job that a pipeline without prefixed_jobs submits for a chunk. Use
// [ChunkJobID] for any pipeline.
func JobID(pipeline string, stage, chunk uint32) string {
	return ChunkJobID(pipeline, false, stage, chunk)
}

// ChunkJobID returns the ID of the job that a pipeline submits for a chunk. It is deterministic.
// prefixed is the prefixed_jobs field of the pipeline's spec.
func ChunkJobID(pipeline string, prefixed bool, stage, chunk uint32) string {
	return ResumedJobID(pipeline, prefixed, 0, stage, chunk)
}

// ResumedJobID is like [ChunkJobID] for a pipeline that has been resumed the given number of times.
func ResumedJobID(pipeline string, prefixed bool, resumptions, stage, chunk uint32) string {
	return chunkstate.IDs{Pipeline: pipeline, Prefixed: prefixed}.Submitted(resumptions, stage, chunk)
}

func (s *State) jobIDs() chunkstate.IDs {
	return chunkstate.IDs{Pipeline: s.ID, Prefixed: s.Spec.GetPrefixedJobs()}
}
