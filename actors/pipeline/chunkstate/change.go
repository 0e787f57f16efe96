package chunkstate

import (
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Ref identifies a chunk of a pipeline.
type Ref struct{ Stage, Chunk uint32 }

// A Kind is a way in which a chunk can change.
type Kind uint8

// These are the kinds. The last four apply only to settled chunks.
const (
	Settled     Kind = iota // The chunk has the Outcome, in place of any earlier one.
	Reopened                // It has no outcome, and waits for the job of the Claim, or for a new one if that is zero.
	Recomputing             // A new job computes it again.
	Recomputed              // That job has returned the same outcome, which now rests on it.
	Abandoned               // That job has ended without a result.
	Confirmed               // The referee has computed the same outcome.
)

// A Change is the effect of a fact on one chunk.
type Change struct {
	Ref
	Kind    Kind
	Outcome *eventv1.SettledJob
	Claim   Claim

	at *Position
}

// Presumed returns what the change implies about the earlier record of a chunk that has not failed.
func (c Change) Presumed() Record {
	hadOutput := c.Kind > Reopened || c.Outcome.GetCorrected()
	return Record{Settled: hadOutput, Verified: hadOutput}
}

// TakesVerdict reports whether the chunk reuses an earlier job instead of having its own.
func (c Change) TakesVerdict() bool { return c.Outcome.GetReused() != "" && !c.Outcome.GetCorrected() }

// ChecksOutput reports whether the change counts as a check in a view, which cannot tell if a confirmed chunk has failed.
func (c Change) ChecksOutput() bool {
	return c.Kind == Confirmed || c.Outcome.GetChecked() && c.Outcome.GetVerified()
}

// A Position is the part of a pipeline's state on which the meaning of its next fact depends.
type Position struct {
	IDs         IDs
	Stage       uint32
	Resumptions uint32 // including rewinds
	Cancelled   bool
}

// Responsible returns the job and round whose report may settle a chunk, or has settled it.
func (p Position) Responsible(at Ref, r Record) Claim {
	if r.Claimed() {
		return r.history.Claim
	}
	resumptions := p.Resumptions
	if r.Settled && !r.Reused {
		resumptions = uint32(r.resumptions)
	}
	if resumptions == 0 {
		return Claim{Round: 1}
	}
	return Claim{Job: p.IDs.Submitted(resumptions, at.Stage, at.Chunk), Round: 1}
}

// Changes returns the changes of a fact. Only a resumption reads records, which must include all of the caller's that
// have failed, are claimed or are being recomputed.
func (p Position) Changes(fact events.Fact, records iter.Seq2[Ref, Record]) (changes []Change) {
	addChunks := func(kind Kind, stage uint32, chunks []uint32) {
		for _, n := range chunks {
			changes = append(changes, Change{Ref: Ref{stage, n}, Kind: kind, at: &p})
		}
	}
	addOutcomes := func(kind Kind, stage uint32, jobs []*eventv1.SettledJob) {
		changes = slices.Grow(changes, len(jobs))
		for _, j := range jobs {
			changes = append(changes, Change{Ref: Ref{stage, j.GetChunk()}, Kind: kind, Outcome: j, at: &p})
		}
	}
	switch f := fact.(type) {
	case *eventv1.JobsSettled:
		addOutcomes(Settled, p.Stage, f.Jobs)
	case *eventv1.ChunksReopened:
		for _, c := range f.Chunks {
			claim := Claim{Job: c.GetJob(), Round: c.GetRound()}
			if claim.Job == p.IDs.Submitted(0, p.Stage, c.GetChunk()) {
				claim.Job = ""
			}
			changes = append(changes, Change{Ref: Ref{p.Stage, c.GetChunk()}, Kind: Reopened, Claim: claim})
		}
	case *eventv1.RecomputationStarted:
		addChunks(Recomputing, f.Stage, f.Chunks)
	case *eventv1.RecomputationEnded:
		addChunks(Abandoned, f.Stage, f.Undecided)
		addOutcomes(Recomputed, f.Stage, f.Jobs)
	case *eventv1.ChunksChecked:
		addChunks(Confirmed, f.Stage, f.Chunks)
	case *eventv1.PipelineResumed:
		return p.resumption(f, records)
	}
	return changes
}

// resumption gives new jobs to the chunks that are retried, and forgets the jobs that were cancelled when the pipeline
// stopped. Those are all recomputations and, if the pipeline itself was cancelled, the requeued and edited jobs.
func (p Position) resumption(f *eventv1.PipelineResumed, records iter.Seq2[Ref, Record]) (changes []Change) {
	for at, r := range records {
		retried := f.Retries && r.Failed()
		cancelled := p.Cancelled && r.Claimed() && !r.Settled
		switch {
		case at.Stage == p.Stage && (retried || cancelled):
			changes = append(changes, Change{Ref: at, Kind: Reopened})
		case r.History().Next != "":
			changes = append(changes, Change{Ref: at, Kind: Abandoned})
		}
	}
	return changes
}
