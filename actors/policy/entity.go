package policy

import (
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ID is the entity ID of a deployment's only policy.
const ID = "default"

// MaxText is the maximum length, in bytes, of the author and of the reason of a policy change.
const MaxText = 1024

// State holds the policy that is in effect.
type State struct {
	Policy  *eventv1.Policy // nil means Default
	Version uint64          // number of changes; 0 for the built-in defaults
	By      string          // author of the last change
	Reason  string
}

// Current returns the policy that is in effect. The caller must not modify it.
func (s State) Current() *eventv1.Policy {
	if s.Policy == nil {
		return Default()
	}
	return s.Policy
}

// EntityType defines the policy entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.PolicyType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Decide handles a command under rules version 1. It writes the policy's new version number into
// the policy for each kind of job. A command whose policy equals the one in effect writes nothing.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_ChangePolicy:
		return s.change(k.ChangePolicy)
	case *eventv1.Command_RequireInvitation:
		c, p := k.RequireInvitation, proto.CloneOf(s.Current())
		p.RequireInvitation = new(c.GetRequired())
		return s.change(&eventv1.ChangePolicy{Policy: p, By: c.GetBy(), Reason: c.GetReason()})
	}
	return actors.Decision{}, fmt.Errorf("policy: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
}

func (s State) change(c *eventv1.ChangePolicy) (actors.Decision, error) {
	if err := Validate(c.Policy); err != nil {
		return actors.Decision{}, err
	}
	if !isText(c.By) || !isText(c.Reason) {
		return actors.Decision{}, invalid("by and reason: want at most %d bytes of UTF-8", MaxText)
	}
	next := withVersion(c.Policy, s.Version)
	// An unset value keeps the current one. False is stored as unset, so that equal policies have one form.
	if next.RequireInvitation == nil {
		next.RequireInvitation = s.Current().RequireInvitation
	} else if !*next.RequireInvitation {
		next.RequireInvitation = nil
	}
	if proto.Equal(next, s.Current()) {
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.PolicyChanged{
		Policy: withVersion(next, s.Version+1), By: c.By, Reason: c.Reason,
	}}}, nil
}

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	f, ok := fact.(*eventv1.PolicyChanged)
	if !ok {
		return s, fmt.Errorf("policy: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return State{Policy: f.Policy, Version: s.Version + 1, By: f.By, Reason: f.Reason}, nil
}

// withVersion returns a copy of p in which each job policy has the given version.
func withVersion(p *eventv1.Policy, version uint64) *eventv1.Policy {
	p = proto.CloneOf(p)
	p.Standard.Version = version
	p.Stress.Version = version
	p.LiteTest.Version = version
	return p
}

func isText(s string) bool { return len(s) <= MaxText && utf8.ValidString(s) }
