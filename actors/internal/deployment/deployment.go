// Package deployment records the identity of a log, its backups, its restores and its horizon, each in a stream of
// its own.
// A log gets its identity once and never changes it.
package deployment

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of IdentifyDeployment.
var (
	ErrInvalid    = errors.New("a deployment identity must have 16 bytes")
	ErrIdentified = errors.New("the log already has a deployment identity")
)

const idBytes = 16

// State records whether the log has an identity.
type State struct{ Identified bool }

// EntityType defines the deployment entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.DeploymentType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide accepts the first identity and refuses every later one. It records every backup, restore and move of
// the horizon.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	c := cmd.GetIdentifyDeployment()
	switch {
	case cmd.GetMoveHorizon() != nil:
		return decideHorizon(cmd)
	case c == nil:
		return decideBackup(cmd)
	case len(c.Id) != idBytes:
		return actors.Decision{}, fmt.Errorf("%w, not %d", ErrInvalid, len(c.Id))
	case s.Identified:
		return actors.Decision{}, ErrIdentified
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.DeploymentIdentified{Id: c.Id}}}, nil
}

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	switch fact.(type) {
	case *eventv1.DeploymentIdentified:
		return State{Identified: true}, nil
	case *eventv1.BackupStarted, *eventv1.BackupCompleted, *eventv1.DeploymentRestored, *eventv1.HorizonMoved:
		return s, nil
	}
	return s, fmt.Errorf("deployment: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
}
