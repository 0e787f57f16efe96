// Package deletion implements the deletion entity, which records the progress of deleting content.
// Package actors/host/deleter carries deletions out, and describes the protocol.
//
// Deletions are numbered from 1 without gaps, and a deletion's ID is derived from its number. A
// process can therefore find all of them without scanning the log. The first ones may have been
// dropped; see eventv1.HistoryBase.
package deletion

import (
	"encoding/binary"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the deletion entity.
var (
	ErrInvalid = errors.New("deletion is malformed")
	ErrTaken   = errors.New("another deletion has this number")
	ErrStale   = errors.New("the deletion has moved on, or another member carries it out")
)

// These are the limits of a deletion.
const (
	MaxBatch = 4096          // hashes in one fact
	MaxRound = 16 * MaxBatch // hashes in one round
	MaxText  = 1024          // bytes in a name or a reason
)

// A Phase is a step in the life cycle of a deletion.
type Phase uint8

// These are the phases of a deletion. Each round of erasure leads from Running through Erasing back
// to Running.
const (
	Absent     Phase = iota
	Queued           // no member has started it
	Running          // between two rounds
	Announcing       // the round's list is incomplete
	Announced        // the members are acknowledging the list
	Erasing
	Finished
)

// State is a deletion's state, folded from its facts. Its messages and slices are shared and must
// not be modified.
type State struct {
	ID      string
	Phase   Phase
	Request *eventv1.DeletionRequested
	Node    string // the member that carries it out

	Round        uint32     // the current or the last round
	Sums         [][32]byte // the round's list; in the phase Erasing, without the spared content
	Acknowledged []string   // the members that have acknowledged the round

	ErasedBlobs, ErasedBytes uint64
	Outcome                  *eventv1.DeletionFinished // set in the phase Finished

	incomplete bool                    // whether a round has left content in the store
	counted    *eventv1.DeletionTotals // those of the rounds' totals that cover the most blobs, or nil
}

// EntityType defines the deletion entity. Its commands have no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.DeletionType,
	Declaration: catalog.Deletion,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
	Done:        func(s State) bool { return s.Phase == Absent || s.Phase == Finished },
}

// Address returns the address of the deletion with the given number.
func Address(number uint64) actors.Address {
	return actors.Address{
		Room: actors.DeletionType,
		ID:   events.DeriveEntityID([]byte("deletion"), binary.BigEndian.AppendUint64(nil, number)),
	}
}

// Mark returns the fact that the deletion writes to the streams of its jobs and pipelines.
func (s *State) Mark() *eventv1.ContentDeleted {
	return &eventv1.ContentDeleted{Deletion: s.ID, By: s.Request.GetBy(), AtUs: s.Request.GetAtUs()}
}

// IsCleanup reports whether a deletion is the orchestrator's own removal of the states that are no longer needed.
func IsCleanup(r *eventv1.DeletionRequested) bool {
	return r.GetScope() == eventv1.DeletionScope_DELETION_SCOPE_STATES
}
