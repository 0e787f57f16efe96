// Package runtimes records the interpreters that an operator has registered for all tenants. One entity,
// at actors.RuntimesAddress, holds all of them.
package runtimes

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// State holds the runtimes, sorted by name. The messages are shared with the log and must not be modified.
type State struct{ Runtimes []*eventv1.Runtime }

// EntityType defines the entity. Its command has no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.RuntimeType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Find returns the runtime with a name, or nil.
func (s State) Find(name string) *eventv1.Runtime {
	if i, found := s.search(name); found {
		return s.Runtimes[i]
	}
	return nil
}

func (s State) search(name string) (int, bool) {
	return slices.BinarySearchFunc(s.Runtimes, name, func(r *eventv1.Runtime, name string) int {
		return strings.Compare(r.GetName(), name)
	})
}
