package pool_test

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const second = 1_000_000

func office(t *testing.T) *story.Story {
	return story.Of(t, &pool.EntityType, pool.ID("office")).At(0).When(&eventv1.CreatePool{Name: "office"}).ThenTypes("PoolCreated")
}

func filled(n byte) []byte { return bytes.Repeat([]byte{n}, 32) }

func invitationID(n byte) string { return pool.InvitationID([32]byte(filled(n))) }

// issue returns the command for invitation n, which is valid for a minute.
func issue(n byte, uses uint32) *eventv1.IssueInvitation {
	return &eventv1.IssueInvitation{Sha256: filled(n), ValidS: 60, MaxUses: uses}
}

func enrol(worker, invitation byte) *eventv1.EnrolWorker {
	return &eventv1.EnrolWorker{Worker: filled(worker), Invitation: invitationID(invitation)}
}

func expectMembers(t *testing.T, s *story.Story, workers ...byte) {
	t.Helper()
	state := s.State().(pool.State)
	for _, w := range workers {
		if !state.Has(filled(w)) {
			t.Errorf("worker %d is not a member", w)
		}
	}
	if len(state.Members) != len(workers) {
		t.Errorf("the pool has %d members, want %d", len(state.Members), len(workers))
	}
}

func TestCreationCanBeRepeated(t *testing.T) {
	story.Of(t, &pool.EntityType, pool.ID("office")).At(0).
		When(issue(1, 0)).Refuses(pool.ErrNotFound).
		When(&eventv1.ChangePool{Exclusive: new(true)}).Refuses(pool.ErrNotFound).
		When(&eventv1.CreatePool{Name: "office", Settings: &eventv1.PoolSettings{Tenants: []string{"b", "a", "b"}}}).
		Then(&eventv1.PoolCreated{AtUs: story.Start, Name: "office", Settings: &eventv1.PoolSettings{Tenants: []string{"a", "b"}}}).
		When(&eventv1.CreatePool{Name: "office", Settings: &eventv1.PoolSettings{Tenants: []string{"a", "b"}}}).Nothing().
		When(&eventv1.CreatePool{Name: "office"}).Refuses(pool.ErrExists).
		When(&eventv1.TakeShard{}).Refuses(actors.ErrUnknownCommand)
}

func TestChangeKeepsTheSettingsThatItDoesNotName(t *testing.T) {
	s := office(t).
		When(&eventv1.ChangePool{Exclusive: new(true), Tenants: &eventv1.PoolTenants{Names: []string{"ada"}}}).ThenTypes("PoolChanged").
		When(&eventv1.ChangePool{Independent: new(true)}).
		Then(&eventv1.PoolChanged{AtUs: story.Start, Settings: &eventv1.PoolSettings{Independent: true, Exclusive: true, Tenants: []string{"ada"}}}).
		When(&eventv1.ChangePool{Independent: new(true)}).Nothing()
	if state := s.State().(pool.State); !state.Allows("ada") || state.Allows("bob") {
		t.Errorf("the tenants are %v, want only ada", state.Settings.Tenants)
	}
	s.When(&eventv1.ChangePool{Tenants: &eventv1.PoolTenants{}}).ThenTypes("PoolChanged")
	if state := s.State().(pool.State); !state.Allows("bob") {
		t.Error("a pool without tenants refuses a tenant")
	}
}

func TestExpiryStopsOnlyNewWorkers(t *testing.T) {
	s := office(t).When(issue(1, 0)).ThenTypes("PoolInvitationIssued").When(issue(1, 0)).Nothing().
		At(60*second - 1).When(enrol(7, 1)).ThenTypes("PoolWorkerEnrolled").
		At(60 * second).When(enrol(8, 1)).Refuses(pool.ErrExpired).
		When(enrol(7, 1)).Nothing()
	expectMembers(t, s, 7)
}

func TestUsesCountKeys(t *testing.T) {
	s := office(t).When(issue(1, 2)).
		When(enrol(7, 1)).When(enrol(7, 1)).Nothing().
		When(enrol(8, 1)).ThenTypes("PoolWorkerEnrolled").
		When(enrol(9, 1)).Refuses(pool.ErrUsed).
		When(enrol(9, 2)).Refuses(pool.ErrNoInvitation)
	expectMembers(t, s, 7, 8)
}

func TestRevocationEndsTheMembershipsOfItsInvitation(t *testing.T) {
	s := office(t).When(issue(1, 0)).When(issue(2, 0)).When(enrol(7, 1)).When(enrol(8, 1)).When(enrol(9, 2)).
		When(enrol(8, 2)).ThenTypes("PoolWorkerEnrolled").
		When(&eventv1.RevokeInvitation{Id: invitationID(1)}).ThenTypes("PoolInvitationRevoked").
		When(&eventv1.RevokeInvitation{Id: invitationID(1)}).Nothing().
		When(&eventv1.RevokeInvitation{Id: invitationID(3)}).Refuses(pool.ErrNoInvitation).
		When(enrol(7, 1)).Refuses(pool.ErrRevoked)
	expectMembers(t, s, 8, 9)
}

func TestRemovedWorkerNeedsALaterInvitation(t *testing.T) {
	s := office(t).When(issue(1, 0)).When(issue(2, 0)).When(enrol(7, 1)).
		When(&eventv1.RemoveWorker{Worker: filled(8)}).Refuses(pool.ErrNotMember).
		When(&eventv1.RemoveWorker{Worker: filled(7)}).ThenTypes("PoolWorkerRemoved").
		When(&eventv1.RemoveWorker{Worker: filled(7)}).Nothing().
		When(enrol(7, 1)).Refuses(pool.ErrRemoved).
		When(enrol(7, 2)).Refuses(pool.ErrRemoved)
	expectMembers(t, s)
	expectMembers(t, s.When(issue(3, 0)).When(enrol(7, 3)), 7)
}

func TestInvalidCommandsAreRefused(t *testing.T) {
	for name, cmd := range map[string]proto.Message{
		"another pool's name": &eventv1.CreatePool{Name: "rack"},
		"upper case":          &eventv1.CreatePool{Name: "Office"},
		"an empty tenant":     &eventv1.ChangePool{Tenants: &eventv1.PoolTenants{Names: []string{""}}},
		"a long reason":       &eventv1.ChangePool{Exclusive: new(true), Reason: strings.Repeat("x", pool.MaxText+1)},
		"a short hash":        &eventv1.IssueInvitation{Sha256: []byte{1}, ValidS: 1},
		"no validity":         &eventv1.IssueInvitation{Sha256: filled(1)},
		"endless validity":    &eventv1.IssueInvitation{Sha256: filled(1), ValidS: 1 << 63},
		"a short key":         &eventv1.EnrolWorker{Worker: []byte{1}},
		"no key":              &eventv1.RemoveWorker{},
	} {
		t.Run(name, func(t *testing.T) { office(t).When(cmd).Refuses(pool.ErrInvalid) })
	}
}

func FuzzParseInvitation(f *testing.F) {
	valid := pool.FormatInvitation("office", [pool.SecretSize]byte{1, 0xab})
	if name, _, err := pool.ParseInvitation(valid); err != nil || name != "office" {
		f.Fatalf("%s: got pool %q and error %v", valid, name, err)
	}
	for _, seed := range []string{valid, valid + "0", valid + "\n", strings.ToUpper(valid), "shardy-invitation..", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name, _, err := pool.ParseInvitation(text)
		if err != nil {
			if err.Error() != pool.ErrMalformedInvitation.Error() {
				t.Fatalf("the error %q depends on the secret", err)
			}
			return
		}
		prefix := strings.TrimRight(pool.FormatInvitation(name, [pool.SecretSize]byte{}), "0")
		if pool.CheckName(name) != nil || !strings.HasPrefix(text, prefix) || len(text) != len(prefix)+2*pool.SecretSize {
			t.Fatalf("%q was accepted for pool %q", text, name)
		}
	})
}

func TestEarlierRulesIgnoreNoSample(t *testing.T) {
	create := story.Command(0, &eventv1.CreatePool{Name: "office", Settings: &eventv1.PoolSettings{Independent: true, NoSample: true}})
	for _, rules := range []uint32{5, 6} {
		d, err := pool.EntityType.Open(pool.ID("office")).Decide(rules, create)
		if err != nil || d.Facts[0].(*eventv1.PoolCreated).Settings.NoSample != (rules == 6) {
			t.Errorf("rules version %d: %v, %v", rules, d.Facts, err)
		}
	}
}
