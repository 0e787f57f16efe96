// Package shard records which process owns a shard. The stream revision of the last ShardTaken fact
// is the epoch under which the owner writes.
//
// The package does not decide which process should own a shard, or whether the last owner is alive.
// The process that appends the next ShardTaken becomes the owner, and the previous owner detects
// this because its epoch is stale.
package shard

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is returned for a node name that is empty, longer than MaxNode bytes or not valid
// UTF-8.
var ErrInvalid = errors.New("node name is malformed")

// MaxNode is the maximum length of a node name, in bytes.
const MaxNode = 128

// State records the owner of a shard.
type State struct {
	Node  string // empty if the shard was never taken
	Taken uint64 // number of times it was taken; the owner's epoch is one less
}

// Epoch returns the revision of the fact with which the owner took the shard. It is meaningless if
// the shard was never taken.
func (s State) Epoch() uint64 { return max(s.Taken, 1) - 1 }

// TakeReply is the reply to TakeShard.
type TakeReply struct{ Epoch uint64 }

// EntityType defines the shard entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.ShardType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide handles a command under rules version 1. A valid TakeShard always succeeds, even for the
// current owner. A process that returns takes its shards again, which fences any writes still in
// flight from its previous epoch.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	k, ok := cmd.Kind.(*eventv1.Command_TakeShard)
	if !ok {
		return actors.Decision{}, fmt.Errorf("shard: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
	node := k.TakeShard.Node
	if node == "" || len(node) > MaxNode || !utf8.ValidString(node) {
		return actors.Decision{}, ErrInvalid
	}
	return actors.Decision{
		Facts: []events.Fact{&eventv1.ShardTaken{Node: node}},
		Reply: TakeReply{Epoch: s.Taken},
	}, nil
}

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	f, ok := fact.(*eventv1.ShardTaken)
	if !ok {
		return s, fmt.Errorf("shard: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return State{Node: f.Node, Taken: s.Taken + 1}, nil
}
