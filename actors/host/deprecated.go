package host

import "github.com/shardy-network/orchestrator/actors/pipeline"

// Door is the former name of [Gateway].
//
// Deprecated: Use [Gateway].
type Door = Gateway

// ErrUnknownRoom is the former name of [ErrUnknownEntityType].
//
// Deprecated: Use [ErrUnknownEntityType].
var ErrUnknownRoom = ErrUnknownEntityType

// ChunkJobID returns the ID of the job for a chunk of a pipeline without prefixed_jobs.
//
// Deprecated: Use [pipeline.ChunkJobID], which handles every pipeline.
func ChunkJobID(id string, stage, chunk uint32) string { return pipeline.JobID(id, stage, chunk) }
