package dashboard

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fakeTenants has the tenants acme and rival, and passes on the changes that it is asked for.
type fakeTenants chan *operatorv1.ChangeTenantRequest

func (f fakeTenants) ListTenants(ctx context.Context, visible []string, _ *operatorv1.ListTenantsRequest) (*operatorv1.ListTenantsResponse, error) {
	res := new(operatorv1.ListTenantsResponse)
	for _, name := range []string{"acme", "rival"} {
		if visible == nil || slices.Contains(visible, name) {
			one, _ := f.GetTenant(ctx, visible, &operatorv1.GetTenantRequest{Name: name})
			res.Tenants = append(res.Tenants, one.Tenant)
		}
	}
	return res, nil
}

func (fakeTenants) GetTenant(_ context.Context, _ []string, req *operatorv1.GetTenantRequest) (*operatorv1.GetTenantResponse, error) {
	own := &eventv1.TenantSettings{Weight: new(uint32(3)), MaxOpenJobs: new(uint64(8))}
	return &operatorv1.GetTenantResponse{Tenant: &operatorv1.Tenant{
		Name: req.Name, Own: own, Settings: tenant.Resolve(own, nil).Message(), OpenJobs: 2, ChangedUs: 1, Reason: "<script>",
	}}, nil
}

func (f fakeTenants) GetUsage(ctx context.Context, visible []string, _ *operatorv1.GetUsageRequest) (*operatorv1.GetUsageResponse, error) {
	res := &operatorv1.GetUsageResponse{From: "2026-01-01", To: "2026-01-31"}
	list, err := f.ListTenants(ctx, visible, nil)
	for _, t := range list.Tenants {
		res.Usage = append(res.Usage, &operatorv1.Usage{Tenant: t.Name, Day: "2026-01-02", JobsSubmitted: 7})
	}
	return res, err
}

func (f fakeTenants) ChangeTenant(_ context.Context, _ string, req *operatorv1.ChangeTenantRequest) error {
	f <- req
	return nil
}

func (fakeTenants) WhyChunksWait(context.Context, string) string { return "" }

func TestTenantPages(t *testing.T) {
	changes := make(fakeTenants, 4)
	s := newFixture(t, func(d *Deps) {
		d.Tenants, d.Actions = changes, struct{ Actions }{}
		d.Access = tokens{"admin": {Name: "root", Role: RoleAdmin}, "client": {Name: "ann", Role: RoleOperator, Tenants: []string{"acme"}}}
	})
	edit := func(pairs ...string) response {
		return s.post("/tenants/settings", append(pairs, "name", "acme", "reason", "why", "back", linkTenant("acme"), "was-weight", "3", "was-max-open-jobs", "8")...)
	}

	s.login("admin")
	s.expectPage("/tenants", "rival", "25% of 8", "Download CSV", "Default settings")
	s.expectPage(linkTenant("*"), "Default settings of tenants")
	s.expectPage(linkTenant("acme"), `name="weight" value="3"`, "&lt;script&gt;", "2026-01-02")
	if res := edit("weight", "0"); len(changes) > 0 || !strings.Contains(res.body, "from 1 to 1000.") {
		t.Errorf("an invalid weight gave %d changes and\n%s", len(changes), res.body)
	}
	edit("weight", "3", "max-stored-bytes", "1KiB")
	want := &operatorv1.ChangeTenantRequest{
		Name: "acme", Reason: "why", Set: &eventv1.TenantSettings{MaxStoredBytes: new(uint64(1024))}, Unset: []string{"max_open_jobs"},
	}
	if len(changes) != 1 || !proto.Equal(<-changes, want) {
		t.Errorf("the form did not send exactly %v", want)
	}

	s.login("client")
	for path, want := range map[string]string{"/tenants": "acme", linkTenant("acme"): "25% of 8", "/tenants/usage.csv": "acme,2026-01-02,2026-01-02,7,"} {
		if body := s.expectPage(path, want); strings.Contains(body, "rival") || strings.Contains(body, "Change settings") {
			t.Errorf("%s shows a client too much:\n%s", path, body)
		}
	}
	for _, path := range []string{linkTenant("rival"), linkTenant("*"), "/tenants/usage.csv?tenant=rival"} {
		if res := s.get(path); res.status != http.StatusNotFound {
			t.Errorf("%s: status %d", path, res.status)
		}
	}
	if res := edit("weight", "9"); res.status != http.StatusForbidden {
		t.Errorf("a client's change: status %d", res.status)
	}
}
