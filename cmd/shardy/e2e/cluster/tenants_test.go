package cluster

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestUploadOwnershipIsVisibleOnEveryMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	tokens, err := json.Marshal([]operator.Token{
		{Name: "root", SHA256: operator.HashToken("root"), Role: operator.Admin},
		{Name: "ann", SHA256: operator.HashToken("ann"), Role: operator.Client, Tenants: []string{"ann"}},
		{Name: "bob", SHA256: operator.HashToken("bob"), Role: operator.Client, Tenants: []string{"bob"}},
	})
	c.Must(err)
	c.Flags = append(c.Flags, "--tokens", c.WriteFile("tokens.json", tokens))
	c.addNode()
	c.addNode("--lean")
	for _, x := range c.nodes {
		c.startNode(x)
		x.cluster = op.NewClusterServiceClient(operatortest.Client("root"), "http://"+x.addr)
	}
	c.awaitFullMembership()

	clients := map[string]*http.Client{"ann": operatortest.Client("ann"), "bob": operatortest.Client("bob")}
	for i, name := range []string{"ann", "bob"} {
		from, to := "http://"+c.nodes[i].addr, "http://"+c.nodes[1-i].addr
		chunk := (&site.Task{Low: 1, High: 100}).Chunk()
		if name == "bob" {
			chunk = (&site.Task{Low: 1, High: 200}).Chunk()
		}
		modules := op.NewModuleServiceClient(clients[name], from)
		put, err := modules.PutBlob(c.Context(), &operatorv1.PutBlobRequest{Data: chunk})
		c.Must(err)
		admitted, err := modules.AdmitModule(c.Context(), &operatorv1.AdmitModuleRequest{Module: examples.Module("primes"), Canary: chunk})
		c.Must(err)
		submit := func(token string) *operatorv1.SubmittedJob {
			res, err := op.NewJobServiceClient(clients[token], to).SubmitJobs(c.Context(), &operatorv1.SubmitJobsRequest{
				Jobs: []*operatorv1.NewJob{{Spec: &eventv1.JobSpec{Module: admitted.Module.Name, Input: put.Ref, FuelLimit: 1000}}},
			})
			c.Must(err)
			return res.Jobs[0]
		}
		if job := submit(name); job.Code != 0 {
			t.Errorf("%s could not use its own upload on the other member: %v", name, job)
		}
		if job := submit([]string{"bob", "ann"}[i]); connect.Code(job.Code) != connect.CodeFailedPrecondition {
			t.Errorf("another tenant submitted %s's upload: got %v, want FailedPrecondition", name, job)
		}
	}
	c.stopAndCheck()
}

func TestTenantSettingsHoldOnEveryMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	c.addNode()
	c.addNode("--lean")
	for _, x := range c.nodes {
		c.startNode(x)
	}
	c.awaitFullMembership()
	at := func(i int) (*http.Client, string) { return operatortest.Client(""), "http://" + c.nodes[i%2].addr }
	chunk := (&site.Task{Low: 1, High: 100}).Chunk()
	admitted, err := op.NewModuleServiceClient(at(0)).AdmitModule(c.Context(), &operatorv1.AdmitModuleRequest{Module: examples.Module("primes"), Canary: chunk})
	c.Must(err)
	submit := func(i int) string {
		res, err := op.NewJobServiceClient(at(i)).SubmitJobs(c.Context(), &operatorv1.SubmitJobsRequest{
			Jobs: []*operatorv1.NewJob{{Spec: &eventv1.JobSpec{Module: admitted.Module.Name, Tenant: "acme", FuelLimit: 1000}, Payload: chunk}},
		})
		c.Must(err)
		return res.Jobs[0].Reason
	}
	submit(1) // The member now has the earlier settings in memory. No worker is connected, so jobs stay open.
	for i := range 2 {
		_, err := op.NewTenantServiceClient(at(i)).ChangeTenant(c.Context(), &operatorv1.ChangeTenantRequest{
			Name: "acme", Set: &eventv1.TenantSettings{MaxOpenJobs: new(uint64(2 + i))}, Reason: "test",
		})
		c.Must(err)
		if got := []string{submit(i + 1), submit(i + 1), submit(i)}; !slices.Equal(got, []string{"", "QUOTA_OPEN_JOBS", "QUOTA_OPEN_JOBS"}) {
			t.Errorf("after a change at member %d, the refusals are %q", i, got)
		}
	}
	var reports [2]*operatorv1.GetUsageResponse
	for i := range reports {
		reports[i], err = op.NewTenantServiceClient(at(i)).GetUsage(c.Context(), &operatorv1.GetUsageRequest{From: "2000-01-01", To: "2999-01-01", Total: true})
		c.Must(err)
	}
	if !proto.Equal(reports[0], reports[1]) || len(reports[0].Usage) != 1 || reports[0].Usage[0].JobsSubmitted != 3 {
		t.Errorf("the members report %v", reports)
	}
	c.stopAndCheck()
}
