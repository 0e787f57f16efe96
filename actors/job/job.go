// Package job implements the job entity, which verifies the computation of one chunk. A job opens
// waves of replicas, collects their results, and decides the verdict when a wave has closed.
//
// A slot that is late may get a spare. Of a slot and its spares only one votes; see spare.go.
//
// A dead letter can be requeued, which opens a new round, or discarded. Editing a dead letter
// discards it in favour of a new job, whose spec names the job that it replaces. A requeued or
// replacement job notifies its pipeline, so that the pipeline waits for it. Deleting a dead
// letter discards it too.
//
// A verified job can supply its verdict to an equal chunk of any pipeline of its tenant. It records
// each such chunk, in order to report a correction to it; see reuse.go.
//
// A long job has a chain of other jobs instead of slots; see chain.go.
//
// A job does not assign work; its slots and the dispatcher do. It also does not inspect outputs,
// but compares the checksums that the worker gateway computed. After a requeue, the results of
// earlier rounds no longer count.
//
// The explanations that Decide writes into facts, in their Why and Detail fields, are compared when
// a log is replayed. Their wording must not change within a rules version.
package job

import (
	"cmp"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Errors with which a job rejects commands.
var (
	ErrNotFound        = errors.New("no such job")
	ErrInvalid         = errors.New("job is malformed")
	ErrRequestConflict = errors.New("another job was submitted with this request id")
	ErrDecided         = errors.New("job is decided")
	ErrDeadLettered    = errors.New("job is dead-lettered: requeue or discard it")
	ErrNotDeadLettered = errors.New("job is not dead-lettered")
	ErrNoSlot          = errors.New("job has no such slot in this round")
	ErrSlotClosed      = errors.New("slot is closed")
	ErrNotRefereed     = errors.New("the referee was not asked about this job")
	ErrNoSpare         = errors.New("the slot cannot have another spare")
	ErrTooManyRounds   = errors.New("job was requeued too often")
	ErrAnotherRound    = errors.New("the dead letter is from an earlier round: the job has been requeued since")
	ErrNotReusable     = errors.New("the job's verdict cannot be reused")
)

// MaxRounds is the maximum number of rounds of a job, which limits how often it can be requeued.
const MaxRounds = 1000

// Phase is a job's lifecycle state.
type Phase uint8

// The phases of a job. Cancelled and Discarded are final. Verified is final too, unless the referee
// later corrects the verdict.
const (
	Absent Phase = iota
	Open
	Verified
	DeadLettered
	Cancelled
	Discarded
)

var phases = [...]string{"absent", "open", "verified", "dead-lettered", "cancelled", "discarded"}

// String returns the phase's name.
func (p Phase) String() string {
	if int(p) < len(phases) {
		return phases[p]
	}
	return "unknown"
}

// SlotPhase is the state of a slot as recorded by its job.
type SlotPhase uint8

// The phases of a slot.
const (
	SlotOpen SlotPhase = iota
	SlotReturned
	SlotFailed
)

// Slot is the job's record of one replica.
type Slot struct {
	Phase   SlotPhase
	Result  quorum.Result       // set if the slot has returned
	Failure eventv1.SlotFailure // set if the slot has failed
}

// State is a job's state, folded from its facts. Its messages and slices are shared with the facts
// and must not be modified.
type State struct {
	ID     string
	Phase  Phase
	Spec   *eventv1.JobSpec
	Policy *eventv1.JobPolicy
	Round  uint32 // starts at 1 and increases with every requeue
	Wave   uint32 // starts at 1 in each round

	First     uint32  // number of the round's first slot; slot numbers are never reused
	WaveFirst uint32  // number of the wave's first slot
	Slots     []Slot  // the round's slots, starting with number First
	Pending   uint32  // number of open slots in the wave
	Spares    []Spare // the spares among Slots, in ascending order

	Refereeing bool // a request to the referee is outstanding
	// Refuted lists the round's slots whose results differ from a part of the chunk that the
	// referee computed.
	Refuted []uint32
	referee refereeState

	// No decision reads these copies of the referee's state.
	Drawn   bool            // Deprecated: Use the fact RefereeRequested.
	Price   int64           // Deprecated: Use the fact RefereeRequested.
	Backing eventv1.Backing // Deprecated: Use the fact RefereeRequested.
	DrawnBy *eventv1.Draw   // Deprecated: Use the fact RefereeRequested.
	Asked   uint32          // Deprecated: Use the fact RefereeRequested.
	Again   bool            // Deprecated: Use the fact RefereeRequested.
	Spots   []byte          // Deprecated: Use the fact RefereeRequested.
	Whole   bool            // Deprecated: Use the fact RefereeRequested.

	SubmittedUs int64
	DecidedUs   int64 // time of the last terminal fact; 0 while the job is open

	Verdict    *eventv1.TaskVerified    // set if verified
	DeadLetter *eventv1.JobDeadLettered // set if dead-lettered or discarded
	Reason     string                   // why the job was cancelled or discarded
	By         string                   // the caller that cancelled or discarded the job
	ReplacedBy string                   // id of the edited job that replaces this discarded one, if any

	Deleted *eventv1.ContentDeleted // set once the job has given up its content

	Reuses []*eventv1.VerdictReused // the chunks of pipelines that have taken the round's verdict
	misled int                      // the number of Reuses that took a verdict which has been corrected since

	chain *segment.Chain // nil unless the job runs in segments; copied on write

	// undelivered holds the corrections that the pipelines have not confirmed, or is nil. It outlasts a requeue.
	undelivered *actors.DeliverCorrection
}

// SubmitReply is the reply to SubmitJob. Existing is true if the job had been submitted before.
type SubmitReply struct {
	ID       string
	Existing bool
}

// EntityType defines the job entity for the host.
var EntityType = actors.EntityType[State]{
	Name:        actors.JobType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: decideV1, 5: decideV5, 6: decideV6, 7: decideV7, 8: Decide},
	Evolve:      Evolve,
	React:       React,
	Done:        Done,
}

// Done reports whether the job is decided and no review of its verdict is outstanding.
func Done(s State) bool { return s.Phase > Open && !s.Refereeing }

// kindOf returns a job's kind. An unspecified kind means standard.
func kindOf(spec *eventv1.JobSpec) eventv1.JobKind {
	return cmp.Or(spec.GetKind(), eventv1.JobKind_JOB_KIND_STANDARD)
}
