package pool

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command. A command that would change nothing writes nothing, so each can be repeated.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	fact, err := s.decide(cmd)
	if fact == nil || err != nil {
		return actors.Decision{}, err
	}
	if s.Name == "" && cmd.GetCreatePool() == nil {
		return actors.Decision{}, ErrNotFound
	}
	return actors.Decision{Facts: []events.Fact{fact}}, nil
}

// decideWithoutSample is Decide before rules version 6. Those releases record no_sample in a command as an unknown
// field, and ignore it.
func decideWithoutSample(s State, cmd *eventv1.Command) (actors.Decision, error) {
	cmd = proto.CloneOf(cmd)
	if settings := cmd.GetCreatePool().GetSettings(); settings != nil {
		settings.NoSample = false
	}
	if change := cmd.GetChangePool(); change != nil {
		change.NoSample = new(false)
	}
	return Decide(s, cmd)
}

func (s *State) decide(cmd *eventv1.Command) (events.Fact, error) {
	if cmd.AtUs < 0 || cmd.AtUs > math.MaxInt64/2 {
		return nil, malformed("at_us %d is out of range", cmd.AtUs)
	}
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_CreatePool:
		return s.create(k.CreatePool, cmd.AtUs)
	case *eventv1.Command_ChangePool:
		return s.change(k.ChangePool, cmd.AtUs)
	case *eventv1.Command_IssueInvitation:
		return s.issue(k.IssueInvitation, cmd.AtUs)
	case *eventv1.Command_RevokeInvitation:
		return s.revoke(k.RevokeInvitation, cmd.AtUs)
	case *eventv1.Command_EnrolWorker:
		return s.enrol(k.EnrolWorker, cmd.AtUs)
	case *eventv1.Command_RemoveWorker:
		return s.remove(k.RemoveWorker, cmd.AtUs)
	}
	return nil, fmt.Errorf("pool: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
}

func (s *State) create(c *eventv1.CreatePool, atUs int64) (events.Fact, error) {
	settings, err := newSettings(c.GetSettings())
	switch err = cmp.Or(err, CheckName(c.GetName()), checkTexts(c.GetBy())); {
	case err != nil:
		return nil, err
	case ID(c.Name) != s.ID:
		return nil, malformed("name: %q is not the name of this entity", c.Name)
	case s.Name == "":
		return &eventv1.PoolCreated{Name: c.Name, Settings: settings, By: c.By, AtUs: atUs}, nil
	case !proto.Equal(settings, s.Settings):
		return nil, ErrExists
	}
	return nil, nil
}

func (s *State) change(c *eventv1.ChangePool, atUs int64) (events.Fact, error) {
	if s.Name == "" || c == nil {
		return nil, ErrNotFound
	}
	next := &eventv1.PoolSettings{
		Independent: *cmp.Or(c.Independent, new(s.Settings.GetIndependent())),
		Exclusive:   *cmp.Or(c.Exclusive, new(s.Settings.GetExclusive())),
		NoSample:    *cmp.Or(c.NoSample, new(s.Settings.GetNoSample())),
		Tenants:     s.Settings.GetTenants(),
	}
	if c.Tenants != nil {
		next.Tenants = c.Tenants.Names
	}
	settings, err := newSettings(next)
	if err = cmp.Or(err, checkTexts(c.By, c.Reason)); err != nil || proto.Equal(settings, s.Settings) {
		return nil, err
	}
	return &eventv1.PoolChanged{Settings: settings, By: c.By, Reason: c.Reason, AtUs: atUs}, nil
}

func (s *State) issue(c *eventv1.IssueInvitation, atUs int64) (events.Fact, error) {
	switch err := checkTexts(c.GetBy(), c.GetNote()); {
	case err != nil:
		return nil, err
	case len(c.GetSha256()) != sha256.Size:
		return nil, malformed("sha256: want %d bytes, got %d", sha256.Size, len(c.GetSha256()))
	case c.ValidS < 1 || c.ValidS > MaxValidS:
		return nil, malformed("valid_s %d: want 1 second to 10 years", c.ValidS)
	}
	id := InvitationID([sha256.Size]byte(c.Sha256))
	switch old := s.Invitations[id].Issued; {
	case old != nil && string(old.Sha256) == string(c.Sha256):
		return nil, nil
	case old != nil:
		return nil, malformed("sha256: another invitation has the ID %s; try again", id)
	case len(s.Invitations) >= MaxInvitations:
		return nil, fmt.Errorf("%w: it has had %d invitations; create another pool", ErrFull, MaxInvitations)
	}
	return &eventv1.PoolInvitationIssued{
		Id:        id,
		Sha256:    c.Sha256,
		ExpiresUs: atUs + int64(c.ValidS)*1e6,
		MaxUses:   c.MaxUses,
		Note:      c.Note,
		By:        c.By,
		AtUs:      atUs,
	}, nil
}

func (s *State) revoke(c *eventv1.RevokeInvitation, atUs int64) (events.Fact, error) {
	invitation, issued := s.Invitations[c.GetId()]
	switch err := checkTexts(c.GetBy(), c.GetReason()); {
	case err != nil:
		return nil, err
	case !issued:
		return nil, ErrNoInvitation
	case invitation.Revoked:
		return nil, nil
	}
	return &eventv1.PoolInvitationRevoked{Id: c.Id, By: c.By, Reason: c.Reason, AtUs: atUs}, nil
}

// enrol also moves a member to another invitation, so that the earlier one can be revoked without
// ending its membership.
func (s *State) enrol(c *eventv1.EnrolWorker, atUs int64) (events.Fact, error) {
	key, err := workerKey(c.GetWorker())
	if err != nil {
		return nil, err
	}
	member, isMember := s.Members[key]
	if isMember && member.Invitation == c.Invitation {
		return nil, nil
	}
	invitation := s.Invitations[c.Invitation]
	switch err := invitation.Check(atUs); {
	case err != nil:
		return nil, err
	case invitation.Number < s.removed[key]:
		return nil, ErrRemoved
	case !isMember && len(s.Members) >= MaxMembers:
		return nil, fmt.Errorf("%w: it has %d members", ErrFull, MaxMembers)
	}
	return &eventv1.PoolWorkerEnrolled{Worker: c.Worker, Invitation: c.Invitation, AtUs: atUs}, nil
}

func (s *State) remove(c *eventv1.RemoveWorker, atUs int64) (events.Fact, error) {
	key, err := workerKey(c.GetWorker())
	switch err = cmp.Or(err, checkTexts(c.GetBy(), c.GetReason())); {
	case err != nil:
		return nil, err
	case s.Has(c.Worker):
		return &eventv1.PoolWorkerRemoved{Worker: c.Worker, By: c.By, Reason: c.Reason, AtUs: atUs}, nil
	case s.removed[key] > 0:
		return nil, nil
	}
	return nil, ErrNotMember
}
