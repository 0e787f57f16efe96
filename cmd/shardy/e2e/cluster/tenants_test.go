package cluster

import (
	"encoding/json"
	"net/http"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestUploadsAreOwnedAtOnceOnEveryMember(t *testing.T) {
	u := prepare(t, false)
	tokens, err := json.Marshal([]operator.Token{
		{Name: "root", SHA256: operator.HashToken("root"), Role: operator.Admin},
		{Name: "ann", SHA256: operator.HashToken("ann"), Role: operator.Client, Tenants: []string{"ann"}},
		{Name: "bob", SHA256: operator.HashToken("bob"), Role: operator.Client, Tenants: []string{"bob"}},
	})
	u.Must(err)
	u.Flags = append(u.Flags, "--tokens", u.File("tokens.json", tokens))
	u.add()
	u.add("--lean")
	for _, x := range u.nodes {
		u.run(x)
		x.cluster = op.NewClusterServiceClient(operatortest.Client("root"), "http://"+x.addr)
	}
	u.whole()

	web := map[string]*http.Client{"ann": operatortest.Client("ann"), "bob": operatortest.Client("bob")}
	for i, name := range []string{"ann", "bob"} {
		from, to := "http://"+u.nodes[i].addr, "http://"+u.nodes[1-i].addr
		chunk := (&site.Task{Low: 1, High: 100}).Chunk()
		if name == "bob" {
			chunk = (&site.Task{Low: 1, High: 200}).Chunk()
		}
		modules := op.NewModuleServiceClient(web[name], from)
		put, err := modules.PutBlob(u.Context(), &operatorv1.PutBlobRequest{Data: chunk})
		u.Must(err)
		admitted, err := modules.AdmitModule(u.Context(), &operatorv1.AdmitModuleRequest{Module: examples.Module("primes"), Canary: chunk})
		u.Must(err)
		submit := func(token string) *operatorv1.SubmittedJob {
			res, err := op.NewJobServiceClient(web[token], to).SubmitJobs(u.Context(), &operatorv1.SubmitJobsRequest{
				Jobs: []*operatorv1.NewJob{{Spec: &eventv1.JobSpec{Module: admitted.Module.Name, Input: put.Ref, FuelLimit: 1000}}},
			})
			u.Must(err)
			return res.Jobs[0]
		}
		if job := submit(name); job.Code != 0 {
			t.Errorf("%s's own content on the other member: %v", name, job)
		}
		if job := submit([]string{"bob", "ann"}[i]); connect.Code(job.Code) != connect.CodeFailedPrecondition {
			t.Errorf("%s's content, named by another tenant: %v", name, job)
		}
	}
	u.end()
}
