// Package assignment implements the state machine of one replica slot. A slot is assigned to one
// worker at a time. Each assignment is an attempt with its own fencing token, and only commands
// with the current token are accepted. The exception is the signed result of a worker that could not
// be reached for a while; see [LateError]. A slot waits for a worker that leaves with a save of its task; see
// suspension.go.
//
// The package does not choose workers, which the dispatcher does. Nor does it evaluate results: the
// gateway validates them and the job compares them. A command that is late, is a duplicate or has
// the wrong token is refused and leaves no trace in the log.
package assignment

import (
	"bytes"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the assignment entity.
var (
	ErrInvalid    = errors.New("malformed slot command")
	ErrNotWaiting = errors.New("slot is not waiting for a worker")
	ErrStaleToken = errors.New("token does not belong to the slot's current attempt")
	ErrStaleTimer = errors.New("deadline belongs to an attempt that has ended")
	ErrDuplicate  = errors.New("result was already returned")
	ErrClosed     = errors.New("slot is closed")
	ErrTakenBack  = errors.New("slot has been taken back too often")
	ErrInFlight   = errors.New("slot is held by a worker")
)

// These are the limits of a slot. Lengths are in bytes.
const (
	MaxCandidates = 64
	CandidateSize = 8
	SeedSize      = 16
	MaxGroup      = 128
	MaxDetail     = 1024
	MaxProofSeed  = 64
	MaxExcluded   = 32 // workers that a slot remembers as excluded
	// MaxFreeAttempts is the number of lost attempts that may be exempt from the attempt limit.
	// Later ones count unless they are departures, which have their own limits.
	MaxFreeAttempts = 64
	// MaxTakeBacks is how often a slot may be taken back before the dispatcher stops doing so.
	MaxTakeBacks = 3
	// maxExtensionUs limits how far transfers can move one deadline. It allows for the largest
	// payload on the slowest link that the gateway accepts. A command adds the time for content in blocks.
	maxExtensionUs = 2 * 3600 * 1_000_000
)

// A Phase is a stage in the life cycle of a slot.
type Phase uint8

// These are the phases of a slot. Returned, DeadLettered and Cancelled are final.
const (
	Waiting Phase = iota
	Dispatched
	Running // acknowledged by the worker
	Returned
	DeadLettered
	Cancelled
)

var phases = [...]string{"waiting", "dispatched", "running", "returned", "dead-lettered", "cancelled"}

// String returns the name of the phase.
func (p Phase) String() string {
	if int(p) < len(phases) {
		return phases[p]
	}
	return "unknown"
}

// State is the state of a slot, derived from its facts. Its messages and slices are shared with the
// log and must not be modified.
type State struct {
	Job   string
	Slot  uint32
	Phase Phase

	// These fields describe the current attempt, or the last one if the slot is waiting or closed.
	Attempt             uint32 // numbered from 1; 0 if never dispatched
	Worker              []byte // ed25519 public key
	Group               string // identity group
	Token               uint64 // fencing token
	AckDeadlineUs       int64
	ExecutionDeadlineUs int64 // 0 until the task is acknowledged
	ExecutionTimeoutMs  uint32
	ExtendedUs          int64 // how far transfers have moved the current deadline

	MaxAttempts uint32 // attempt limit given in the last dispatch
	Counted     uint32 // lost attempts that count towards MaxAttempts
	Free        uint32 // lost attempts that do not count, other than departures
	TakenBack   uint32 // those of the free attempts that were taken back from a slow worker
	// Excluded lists the workers that left, or lost an attempt which counted towards MaxAttempts,
	// oldest first. The dispatcher prefers other workers.
	Excluded   [][]byte
	Failure    eventv1.SlotFailure // the reason, if dead-lettered
	Recalled   bool                // whether a worker held the slot when it was cancelled
	Superseded bool                // whether it was cancelled while its job stayed open
	suspect    suspect
	outgrown   bool // see OutputOutgrewWorker
	departures departures
	absences   absences

	current   *eventv1.AssignmentDispatched   // the latest attempt
	lapsed    []*eventv1.AssignmentDispatched // oldest first; see late.go
	overtaken *eventv1.AssignmentDispatched   // the attempt that a late result has ended, if any
	announced []*eventv1.ResultAnnounced      // see announcement.go

	Result *eventv1.ResultReturned // set in phase Returned
}

// ReturnReply is the reply to ReturnResult. If Accepted is false, the result was rejected and the
// rejection has been recorded.
type ReturnReply struct {
	Accepted bool
	Reject   eventv1.RejectReason
}

// EntityType defines the assignment entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.AssignmentType,
	Declaration: declaration,
	Zero:        zero,
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
	React:       React,
	Done:        Done,
}

// zero returns the state of a slot that was never dispatched. If id is not a slot ID, the state has
// no job and Decide refuses all commands.
func zero(id string) State {
	job, slot, err := actors.ParseSlotID(id)
	if err != nil {
		return State{}
	}
	return State{Job: job, Slot: slot}
}

// Done reports whether the slot is in a final phase.
func Done(s State) bool { return s.Phase >= Returned }

// InFlight reports whether a worker holds the slot.
func (s State) InFlight() bool { return s.Phase == Dispatched || s.Phase == Running }

// AwaitsResult reports whether the slot may still accept a result of the worker's attempt with this token.
func (s State) AwaitsResult(worker []byte, token uint64) bool {
	matches := func(a *eventv1.AssignmentDispatched) bool { return a.Token == token && bytes.Equal(a.Worker, worker) }
	return s.InFlight() && matches(s.current) || !Done(s) && slices.ContainsFunc(s.lapsed, matches)
}

// deadlineUs returns the deadline of the attempt that is in flight.
func (s *State) deadlineUs() int64 {
	if s.Phase == Running {
		return s.ExecutionDeadlineUs
	}
	return s.AckDeadlineUs
}

func (s *State) holder() actors.Holder {
	return actors.Holder{Slot: s.Slot, Worker: s.Worker, Group: s.Group}
}
