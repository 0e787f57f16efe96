package dashboard

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fakePools has the pool "office", and keeps the last request that changes something.
type fakePools struct {
	mu   sync.Mutex
	last proto.Message
}

var (
	officePool = &operatorv1.Pool{Name: "office", Members: 1, Settings: &eventv1.PoolSettings{Independent: true, Tenants: []string{"acme"}}}
	memberKey  = bytes.Repeat([]byte{0xab}, 32)
)

func (p *fakePools) swap(req proto.Message) (last proto.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, p.last = p.last, req
	return last
}

func (p *fakePools) keep(req proto.Message) error {
	p.swap(req)
	return nil
}

func (*fakePools) PoolOf([]byte) string { return "office" }

func (*fakePools) List(context.Context, string) (*operatorv1.ListPoolsResponse, error) {
	return &operatorv1.ListPoolsResponse{Pools: []*operatorv1.Pool{officePool}}, nil
}

func (*fakePools) Get(context.Context, string, string) (*operatorv1.GetPoolResponse, error) {
	return &operatorv1.GetPoolResponse{
		Pool: officePool, Members: []*operatorv1.PoolMember{{Key: memberKey, Invitation: "3f9a2c41d07b"}},
		Invitations: []*operatorv1.Invitation{{Id: "3f9a2c41d07b", State: "open", Uses: 1, MaxUses: 20, Note: "second floor"}},
	}, nil
}

func (p *fakePools) Create(_ context.Context, _ string, req *operatorv1.CreatePoolRequest) error {
	return p.keep(req)
}

func (p *fakePools) Change(_ context.Context, _ string, req *operatorv1.ChangePoolRequest) error {
	return p.keep(req)
}

func (p *fakePools) Invite(_ context.Context, _ string, req *operatorv1.IssueInvitationRequest) (*operatorv1.IssueInvitationResponse, error) {
	return &operatorv1.IssueInvitationResponse{Secret: "the-secret"}, p.keep(req)
}

func (p *fakePools) Revoke(_ context.Context, _ string, req *operatorv1.RevokeInvitationRequest) error {
	return p.keep(req)
}

func (p *fakePools) Remove(_ context.Context, _ string, req *operatorv1.RemoveWorkerRequest) error {
	return p.keep(req)
}

func (p *fakePools) Require(_ context.Context, _ string, req *operatorv1.RequireInvitationRequest) error {
	return p.keep(req)
}

func TestPoolPagesAndForms(t *testing.T) {
	t.Parallel()
	pools := new(fakePools)
	s := newActionFixture(t, func(d *Deps) { d.Pools, d.Join = pools, "/join" })
	s.expectText("/pools", "office", "acme", "Require invitations")
	s.expectText("/pools/office", "second floor", "1 of 20", "abababab", "Revoke", "Remove")
	for _, c := range []struct {
		path, form string
		want       proto.Message // nil if the form is refused
	}{
		{"/pools", "name rack exclusive on tenants a,b", &operatorv1.CreatePoolRequest{Name: "rack", Settings: &eventv1.PoolSettings{Exclusive: true, Tenants: []string{"a", "b"}}}},
		{"/pools/office/set", "independent on no_sample on reason why", &operatorv1.ChangePoolRequest{
			Name: "office", Independent: new(true), Exclusive: new(false), NoSample: new(true), Tenants: &eventv1.PoolTenants{}, Reason: "why",
		}},
		{"/pools/office", "hours 2 uses 3", &operatorv1.IssueInvitationRequest{Pool: "office", ValidS: 7200, MaxUses: 3}},
		{"/pools/office", "hours 2 uses -3", nil},
		{"/pools/office/revoke", "id 3f9a2c41d07b reason why", &operatorv1.RevokeInvitationRequest{Pool: "office", Id: "3f9a2c41d07b", Reason: "why"}},
		{"/pools/office/remove", "reason why key " + strings.Repeat("ab", 32), &operatorv1.RemoveWorkerRequest{Pool: "office", Key: memberKey, Reason: "why"}},
		{"/policy/require-invitation", "required true reason why", &operatorv1.RequireInvitationRequest{Required: true, Reason: "why"}},
		{"/policy/require-invitation", "reason why", nil},
	} {
		s.post(c.path, strings.Fields(c.form)...)
		if got := pools.swap(nil); !proto.Equal(got, c.want) {
			t.Errorf("%s with %s: requested %v, want %v", c.path, c.form, got, c.want)
		}
	}

	if page := s.post("/pools/office", "hours", "1").body; !strings.Contains(page, "/join#invitation=the-secret") {
		t.Error("the page after an invitation lacks its link")
	}
	if strings.Contains(s.get("/pools/office").body, "the-secret") {
		t.Error("the invitation is shown twice")
	}
}
