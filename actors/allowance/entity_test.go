package allowance_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func open(opening uint32, last bool) *eventv1.OpenDraws {
	sum := allowance.KeyOf(nil, "n", opening).Commitment()
	c := &eventv1.OpenDraws{Commitment: sum[:]}
	if last {
		key := allowance.KeyOf(nil, "n", opening-1)
		c.LastKey = key[:]
	}
	return c
}

func opened(c *eventv1.OpenDraws) *eventv1.DrawsOpened {
	return &eventv1.DrawsOpened{Commitment: c.Commitment, LastKey: c.LastKey}
}

func TestOpenDrawsRevealsPreviousKey(t *testing.T) {
	story.Of(t, &allowance.EntityType, "n").
		When(open(2, true)).Refuses(allowance.ErrWrongKey).
		When(&eventv1.OpenDraws{}).Refuses(allowance.ErrInvalid).
		When(open(1, false)).Then(opened(open(1, false))).
		When(open(1, false)).Nothing().
		When(open(3, true)).Refuses(allowance.ErrWrongKey).
		When(open(2, true)).Then(opened(open(2, true))).
		When(open(4, false)).Then(opened(open(4, false))). // The previous key was lost.
		When(&eventv1.TakeShard{}).Refuses(actors.ErrUnknownCommand).
		IsDone(true)
}

func TestFullAccountsAreForgotten(t *testing.T) {
	a := func(tenant string, agreed int64, full bool) *eventv1.Allowance {
		x := &eventv1.Allowance{Tenant: tenant, MaxWrongPerMillion: 5, Full: full}
		if !full {
			x.Balances = []int64{agreed, 0, -1}
		}
		return x
	}
	note := func(x ...*eventv1.Allowance) *eventv1.NoteAllowance { return &eventv1.NoteAllowance{Accounts: x} }
	noted := func(x ...*eventv1.Allowance) *eventv1.AllowanceNoted { return &eventv1.AllowanceNoted{Accounts: x} }
	s := story.Of(t, &allowance.EntityType, "n").
		When(note()).Nothing().
		When(note(&eventv1.Allowance{})).Refuses(allowance.ErrInvalid).
		When(note(&eventv1.Allowance{Full: true})).Refuses(allowance.ErrInvalid).
		When(note(&eventv1.Allowance{Full: true, MaxWrongPerMillion: 5, Balances: []int64{1, 2, 3}})).Refuses(allowance.ErrInvalid).
		When(note(a("b", 7, false), a("a", 8, false))).Then(noted(a("b", 7, false), a("a", 8, false))).
		When(note(a("b", 9, false), a("a", 0, true), a("c", 0, true))).Then(noted(a("b", 9, false), a("a", 0, true), a("c", 0, true)))
	left := s.State().(allowance.State).Accounts
	if len(left) != 1 || left[0].Tenant != "b" || left[0].Balances[0] != 9 {
		t.Errorf("remaining accounts = %v, want only that of tenant b", left)
	}
}
