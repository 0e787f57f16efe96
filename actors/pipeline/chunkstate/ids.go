package chunkstate

import (
	"cmp"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// IDs derives the IDs of one pipeline's jobs.
//
// A common prefix keeps them together in every index, so that their cost does not depend on the size of the log. The
// rest of an ID is a hash and not the chunk's number. Otherwise a worker could recognise a ringer by a number that is
// out of sequence.
type IDs struct {
	Pipeline string
	Prefixed bool // see PipelineSpec.prefixed_jobs; only such a pipeline can be resumed or have a sample
}

// Submitted returns the ID of the job that the pipeline submits for a chunk after some resumptions.
func (ids IDs) Submitted(resumptions, stage, chunk uint32) string {
	id := events.DeriveEntityID([]byte("chunk"), []byte(ids.Pipeline), number(stage), number(chunk))
	switch {
	case resumptions > 0:
		return ids.withPrefix(events.DeriveEntityID([]byte("resumed"), []byte(id), number(resumptions)))
	case ids.Prefixed:
		return ids.withPrefix(id)
	}
	return id
}

// Resolve returns the ID of a job that a report, a record or a claim names.
func (ids IDs) Resolve(stage, chunk uint32, job string) string {
	if job == "" {
		return ids.Submitted(0, stage, chunk)
	}
	return job
}

// Of returns the ID of the job from which an outcome comes, under rules version 4 or later.
func (ids IDs) Of(stage uint32, j *eventv1.SettledJob) string {
	return ids.Resolve(stage, j.GetChunk(), cmp.Or(j.GetReused(), j.GetJob()))
}

// recomputation returns the ID for a chunk's nth recomputation. It has the same form as the IDs of the other
// jobs, so a worker cannot tell that its result will be compared with an earlier one.
func (ids IDs) recomputation(resumptions uint32, at Ref, nth uint32) string {
	first := ids.Submitted(resumptions, at.Stage, at.Chunk)
	return ids.withPrefix(events.DeriveEntityID([]byte("recomputed"), []byte(first), number(nth)))
}

func (ids IDs) withPrefix(id string) string {
	return events.WithPrefixOf(events.DeriveEntityID([]byte("prefix"), []byte(ids.Pipeline)), id)
}

func number(n uint32) []byte { return binary.BigEndian.AppendUint32(make([]byte, 0, 4), n) }
