package pool

import (
	"fmt"
	"maps"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. The log may be untrusted, so Evolve rejects facts of other
// entity types and facts that refer to nothing.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.PoolCreated:
		return State{
			ID: s.ID, Name: f.Name, Settings: f.Settings, CreatedUs: f.AtUs,
			Invitations: map[string]Invitation{}, Members: map[[32]byte]Member{}, removed: map[[32]byte]int{},
		}, nil
	case *eventv1.PoolChanged:
		s.Settings = f.Settings
	case *eventv1.PoolInvitationIssued:
		if s.Invitations == nil {
			return s, ErrNotFound
		}
		s.Invitations[f.Id] = Invitation{Issued: f, Number: len(s.Invitations)}
	case *eventv1.PoolInvitationRevoked:
		invitation, ok := s.Invitations[f.Id]
		if !ok {
			return s, ErrNoInvitation
		}
		invitation.Revoked = true
		s.Invitations[f.Id] = invitation
		maps.DeleteFunc(s.Members, func(_ [32]byte, m Member) bool { return m.Invitation == f.Id })
	case *eventv1.PoolWorkerEnrolled:
		invitation, ok := s.Invitations[f.Invitation]
		if !ok {
			return s, ErrNoInvitation
		}
		key, err := workerKey(f.Worker)
		if err != nil {
			return s, err
		}
		invitation.Uses++
		s.Invitations[f.Invitation] = invitation
		s.Members[key] = Member{Invitation: f.Invitation, JoinedUs: f.AtUs}
	case *eventv1.PoolWorkerRemoved:
		if !s.Has(f.Worker) {
			return s, ErrNotMember
		}
		delete(s.Members, [32]byte(f.Worker))
		s.removed[[32]byte(f.Worker)] = len(s.Invitations)
	default:
		return s, fmt.Errorf("pool %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}
