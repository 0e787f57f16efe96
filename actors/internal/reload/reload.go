// Package reload records the configuration files that a running process has read again. There is one
// entity for each node name.
package reload

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is returned for a reload that lacks its node, its file or its time.
var ErrInvalid = errors.New("reload has no node, no file or no time")

// State identifies the last recorded reload.
type State struct {
	File string
	AtUs int64
}

// EntityType defines the reload entity. Its commands have no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.ReloadType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide records a reload, unless the command repeats the last one.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	c := cmd.GetRecordReload()
	switch r := c.GetReload(); {
	case c == nil:
		return actors.Decision{}, fmt.Errorf("reload: %w: %T", actors.ErrUnknownCommand, cmd.GetKind())
	case r.GetNode() == "" || r.File == "" || r.AtUs == 0:
		return actors.Decision{}, ErrInvalid
	case s == State{File: r.File, AtUs: r.AtUs}:
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{c.Reload}}, nil
}

// Evolve remembers a reload as the last one.
func Evolve(s State, fact events.Fact) (State, error) {
	f, ok := fact.(*eventv1.ConfigReloaded)
	if !ok {
		return s, fmt.Errorf("reload: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return State{File: f.File, AtUs: f.AtUs}, nil
}
