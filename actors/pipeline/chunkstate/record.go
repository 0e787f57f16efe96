// Package chunkstate says which job answers for each chunk of a pipeline, and with which outcome.
//
// [Position.Changes] turns a pipeline's facts into changes of single chunks, and [Record.Apply] is the only function
// that changes a chunk. The pipeline entity keeps all records in a [Table] for each stage. Views keep their own
// storage, and only for chunks with an unusual history; [Change.Presumed] stands in for the others. [IDs] derives the
// names of all jobs.
//
// This package is not offered to other programs, and may change in any release.
package chunkstate

import (
	"cmp"
	"crypto/sha256"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Record is the state of one chunk. The zero value is a chunk that waits for its first job. Jobs are named as in
// their reports, where the empty string stands for the chunk's first job; see [IDs.Resolve].
//
// These invariants hold:
//
//   - A record that is not Settled is zero, apart from the Claim and the Recomputations of its history.
//   - Only a Verified record has an output.
//   - A settled chunk keeps its outcome while it is recomputed, and has at most one open recomputation.
//   - Recomputations never decreases, so no two recomputations have the same job.
type Record struct {
	Job     string   // the job on which the outcome rests
	Voters  Voters   // the workers on which it depends, unless it is Checked
	history *History // nil for most chunks

	sum  [sha256.Size]byte
	size uint64
	// resumptions is the pipeline's count when the chunk was settled, which names the job that it had submitted.
	resumptions uint16

	Settled  bool // it has an outcome
	Verified bool // the outcome is an output, and not a failure
	Checked  bool // the referee has computed the outcome
	Reused   bool // the first outcome was the verdict of another chunk's job
}

// History is the rarely needed part of a [Record].
type History struct {
	Claim          Claim  // set if a requeued, edited or recomputing job has become responsible
	Recomputations uint32 // the number of jobs that were submitted to compute the chunk again
	Next           string // the one of them that is open, if any
	Replaced       bool   // one of them has taken the place of the job Previous
	Previous       string
	Dissenters     Voters // the workers that returned another outcome, in this job or the previous one
}

// A Claim identifies the job, and its round from 1, whose report may settle a chunk.
type Claim struct {
	Job   string
	Round uint32
}

// History returns a copy of the chunk's history.
func (r Record) History() History {
	if r.history == nil {
		return History{}
	}
	return *r.history
}

// Failed reports whether the chunk leaves a hole in the output.
func (r Record) Failed() bool { return r.Settled && !r.Verified }

// Claimed reports whether the history has a claim.
func (r Record) Claimed() bool { return r.history != nil && r.history.Claim.Round > 0 }

// Output returns the output, or nil if the chunk is not verified.
func (r Record) Output() *eventv1.BlobRef {
	if !r.Verified {
		return nil
	}
	return &eventv1.BlobRef{Sha256: slices.Clone(r.sum[:]), Size: r.size}
}

// Apply returns the record after a change.
func (r Record) Apply(c Change) Record {
	h := r.History()
	switch c.Kind {
	case Settled:
		r.setOutcome(c)
		r.setSource(&h, c.Outcome)
		if !r.Verified && h.Replaced { // A user can then requeue or edit the recomputation.
			h.Claim = Claim{Job: c.Outcome.GetJob(), Round: 1}
		}
	case Recomputed:
		r.setSource(&h, c.Outcome)
	case Reopened:
		r = Record{}
		h = History{Claim: c.Claim, Recomputations: h.Recomputations}
	case Recomputing:
		h.Recomputations++
		h.Next = c.at.IDs.recomputation(c.at.Resumptions, c.Ref, h.Recomputations)
	case Confirmed:
		r.Checked = true
		h.Next = ""
	case Abandoned:
		h.Next = ""
	}
	r.history = nil
	if h != (History{}) {
		r.history = new(h)
	}
	return r
}

func (r *Record) setOutcome(c Change) {
	if !r.Settled {
		r.resumptions = uint16(c.at.Resumptions)
	}
	r.Settled = true
	r.Reused = r.Reused || c.Outcome.GetReused() != ""
	r.Verified = c.Outcome.GetVerified()
	r.sum = [sha256.Size]byte{}
	r.size = 0
	if r.Verified {
		copy(r.sum[:], c.Outcome.Output.GetSha256())
		r.size = c.Outcome.Output.GetSize()
	}
}

func (r *Record) setSource(h *History, j *eventv1.SettledJob) {
	h.Next = ""
	h.Dissenters = Voters(j.GetDissenters())
	if j.GetCorrected() {
		h.Dissenters += r.Voters
	}
	if j.GetRecomputation() > 0 {
		h.Replaced = true
		h.Previous = r.Job
	}
	r.Job = cmp.Or(j.GetReused(), j.GetJob(), h.Claim.Job) // Before rules version 4, facts did not name the job.
	r.Voters = Voters(j.GetVoters())
	r.Checked = j.GetChecked()
}
