// Package content records the owners that have uploaded a piece of content. There is one entity per
// SHA-256, and one claim per owner, which lasts until a deletion releases it.
package content

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrNoOwner is returned for a claim without an owner.
var ErrNoOwner = errors.New("content claim has no owner")

// State lists the owners of the content, in the order of their claims.
type State struct{ Owners []string }

// EntityType defines the content entity. Its commands have no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.ContentType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide records a claim, unless the owner has one already, or releases one.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if r := cmd.GetReleaseClaim(); r != nil {
		if !slices.Contains(s.Owners, r.Owner) {
			return actors.Decision{}, nil
		}
		return actors.Decision{Facts: []events.Fact{&eventv1.ClaimReleased{Owner: r.Owner, Deletion: r.Deletion}}}, nil
	}
	c := cmd.GetClaimContent()
	switch {
	case c == nil:
		return actors.Decision{}, fmt.Errorf("content: %w: %T", actors.ErrUnknownCommand, cmd.GetKind())
	case c.Owner == "":
		return actors.Decision{}, ErrNoOwner
	case slices.Contains(s.Owners, c.Owner):
		return actors.Decision{}, nil
	}
	claimed := &eventv1.ContentClaimed{Owner: c.Owner, Size: c.Size, Pipeline: c.Pipeline}
	return actors.Decision{Facts: []events.Fact{claimed}}, nil
}

// Evolve adds the owner of a claim to the state, or removes it.
func Evolve(s State, fact events.Fact) (State, error) {
	if r, ok := fact.(*eventv1.ClaimReleased); ok {
		return State{
			Owners: slices.DeleteFunc(slices.Clone(s.Owners), func(owner string) bool { return owner == r.Owner }),
		}, nil
	}
	f, ok := fact.(*eventv1.ContentClaimed)
	if !ok {
		return s, fmt.Errorf("content: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return State{Owners: append(slices.Clip(s.Owners), f.Owner)}, nil
}
