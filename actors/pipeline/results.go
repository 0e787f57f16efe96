package pipeline

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Results holds the outcome of each chunk of a stage. It is immutable.
type Results struct{ table chunkstate.Table }

// A Range is the half-open range of chunks [From, To).
type Range struct{ From, To uint32 }

// Output returns the output of a chunk, or nil if the chunk is not verified.
func (r Results) Output(chunk uint32) *eventv1.BlobRef { return r.table.At(chunk).Output() }

// Settled reports whether the chunk's job has ended.
func (r Results) Settled(chunk uint32) bool { return r.table.At(chunk).Settled }

// Failed reports whether the chunk's job ended without a verified output.
func (r Results) Failed(chunk uint32) bool { return r.table.At(chunk).Failed() }

// Equal reports whether r and o hold the same outcomes.
func (r Results) Equal(o Results) bool { return r.table.Equal(o.table) }

func (r Results) outputs(chunks uint32) []*eventv1.BlobRef {
	var list []*eventv1.BlobRef
	for i := range chunks {
		if ref := r.Output(i); ref != nil {
			list = append(list, ref)
		}
	}
	return list
}

// open returns the ranges of unsettled chunks below submitted, without those that skip selects.
func (r Results) open(submitted uint32, skip func(chunk uint32) bool) (ranges []Range) {
	for i := range submitted {
		switch n := len(ranges); {
		case r.Settled(i) || skip(i):
		case n > 0 && ranges[n-1].To == i:
			ranges[n-1].To++
		default:
			ranges = append(ranges, Range{From: i, To: i + 1})
		}
	}
	return ranges
}

// chunk returns the record of a chunk. Only a pipeline with a sample keeps those of earlier stages.
func (s *State) chunk(stage, n uint32) chunkstate.Record {
	if stage == s.Stage {
		return s.Results.table.At(n)
	}
	return s.checks.Chunk(stage, n)
}

// records yields all records that are not zero.
func (s *State) records(yield func(chunkstate.Ref, chunkstate.Record) bool) {
	tables := []chunkstate.Table{s.Results.table}
	for stage := s.checks.Stages(); stage > 1; stage-- {
		tables = append(tables, s.checks.Chunks(stage-2))
	}
	for age, table := range tables {
		for n, r := range table.All() {
			if !yield(chunkstate.Ref{Stage: s.Stage - uint32(age), Chunk: n}, r) {
				return
			}
		}
	}
}

func (s *State) chunkPosition() chunkstate.Position {
	return chunkstate.Position{IDs: s.jobIDs(), Stage: s.Stage, Resumptions: s.Resumptions, Cancelled: s.Phase == Cancelled}
}

// changeChunks applies a valid fact to the records.
func (s *State) changeChunks(fact events.Fact) {
	for changes := s.chunkPosition().Changes(fact, s.records); len(changes) > 0; {
		stage := changes[0].Stage
		n := slices.IndexFunc(changes, func(c chunkstate.Change) bool { return c.Stage != stage })
		if n < 0 {
			n = len(changes)
		}
		if s.checks.Stages() == 0 {
			s.setResults(s.Results.table.With(changes[:n]), changes[:n])
		} else if table := s.checks.Apply(stage, changes[:n]); stage == s.Stage {
			s.setResults(table, changes[:n])
		}
		changes = changes[n:]
	}
}

// setResults replaces the records of the current stage, and updates the fields that derive from them.
func (s *State) setResults(table chunkstate.Table, changes []chunkstate.Change) {
	s.Failures += table.Failed - s.Results.table.Failed
	s.Settled = table.Settled
	s.Results.table = table
	shared := true
	for _, c := range changes {
		claim := Claim(table.At(c.Chunk).History().Claim)
		if claim == s.Reopened[c.Chunk] {
			continue
		}
		if shared {
			s.Reopened = maps.Collect(maps.All(s.Reopened))
			shared = false
		}
		s.Reopened[c.Chunk] = claim
		if claim.Round == 0 {
			delete(s.Reopened, c.Chunk)
		}
	}
}
