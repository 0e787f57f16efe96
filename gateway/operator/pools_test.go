package operator_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func poolClient(w *operatortest.World, token string) op.PoolServiceClient {
	return op.NewPoolServiceClient(operatortest.Client(token), w.URL)
}

// firstMember is the number of the first worker in the pool "office". The world's own workers have lower numbers.
const firstMember = 10

// startWithPools starts a world with the pools "office", which is for alice and has four workers, and "rack". No module
// is public. It also returns the invitation of the workers.
func startWithPools(t *testing.T) (*operatortest.World, string) {
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Pools, d.PublicModule = pools.New(d.Log), func(context.Context, [32]byte) bool { return false }
	})
	ops := poolClient(w, "ops")
	for name, tenants := range map[string][]string{"office": {"alice"}, "rack": nil} {
		if _, err := ops.CreatePool(t.Context(), &operatorv1.CreatePoolRequest{Name: name, Settings: &eventv1.PoolSettings{Tenants: tenants}}); err != nil {
			t.Fatal(err)
		}
	}
	res, err := ops.IssueInvitation(t.Context(), &operatorv1.IssueInvitationRequest{Pool: "office"})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		key := operatortest.Key(firstMember + i)
		if _, err := w.Host.Do(t.Context(), pool.Address("office"), story.Command(0, &eventv1.EnrolWorker{Worker: key, Invitation: res.Invitation.Id})); err != nil {
			t.Fatal(err)
		}
		w.Host.WorkerReady(dispatch.Worker{Key: key, Pool: "office", Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: 64})
	}
	return w, res.Secret
}

// byMembers wraps an answer, and fails the test if a task is unrestricted or reaches an outsider.
func byMembers(t *testing.T, answer operatortest.Answer) operatortest.Answer {
	return func(w *operatortest.World, task actors.Task) {
		if task.Spec.Pool != "office" || bytes.Compare(task.Worker, operatortest.Key(firstMember)) < 0 {
			t.Errorf("worker %x got a task of pool %q", task.Worker[:1], task.Spec.Pool)
		}
		answer(w, task)
	}
}

func jobIn(name string, module []byte) *operatorv1.NewJob {
	j := newJob(module, "confidential")
	j.Spec.Pool = name
	return j
}

// poolRefusalOf returns the reason why a job is refused, or "".
func poolRefusalOf(t *testing.T, w *operatortest.World, token string, j *operatorv1.NewJob) string {
	res, err := poolClient(w, token).SubmitRestrictedJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{j}})
	if err != nil {
		t.Fatal(err)
	}
	return res.Jobs[0].Reason
}

func TestLogHoldsNoInvitation(t *testing.T) {
	w, invitation := startWithPools(t)
	secret := invitation[strings.LastIndex(invitation, ".")+1:]
	for r, err := range w.Log.Read(t.Context(), pool.Address("office").Stream(), events.Span{}) {
		if err != nil || bytes.Contains(r.Data, []byte(secret)) || bytes.Contains(r.Meta, []byte(secret)) {
			t.Fatalf("%s holds the secret, or cannot be read: %v", r.Type, err)
		}
	}
}

func TestClientSeesAndUsesOnlyItsPools(t *testing.T) {
	w, _ := startWithPools(t)
	if res, err := poolClient(w, "bob").ListPools(t.Context(), &operatorv1.ListPoolsRequest{}); err != nil || len(res.Pools) != 1 || res.Pools[0].Name != "rack" {
		t.Errorf("bob lists %v and error %v, want only rack", res, err)
	}
	_, err := poolClient(w, "bob").GetPool(t.Context(), &operatorv1.GetPoolRequest{Name: "office"})
	wantCode(t, "another tenant's pool", err, connect.CodeNotFound, "POOL_UNKNOWN")
	if res, err := poolClient(w, "alice").GetPool(t.Context(), &operatorv1.GetPoolRequest{Name: "office"}); err != nil || len(res.Members)+len(res.Invitations) > 0 {
		t.Errorf("alice gets %v and error %v, want no members or invitations", res, err)
	}
	for _, c := range []struct{ token, pool, want string }{
		{"alice", "office", ""}, {"bob", "office", "POOL_UNKNOWN"}, {"alice", "attic", "POOL_UNKNOWN"}, {"alice", "No Name", "POOL_INVALID"},
	} {
		if got := poolRefusalOf(t, w, c.token, jobIn(c.pool, w.Module(t))); got != c.want {
			t.Errorf("%s in pool %s: refused with %q, want %q", c.token, c.pool, got, c.want)
		}
	}
}

func TestTenantIsHeldToItsPool(t *testing.T) {
	w, _ := startWithPools(t)
	restrict := func(tenant, name string) error {
		_, err := op.NewTenantServiceClient(operatortest.Client("root"), w.URL).ChangeTenant(t.Context(),
			&operatorv1.ChangeTenantRequest{Name: tenant, Set: &eventv1.TenantSettings{Pool: &name}, Reason: "test"})
		return err
	}
	wantCode(t, "an unknown pool", restrict("alice", "attic"), connect.CodeNotFound, "POOL_UNKNOWN")
	wantCode(t, "another tenant's pool", restrict("bob", "office"), connect.CodePermissionDenied, "POOL")
	if err := restrict("alice", "office"); err != nil {
		t.Fatal(err)
	}
	if got := poolRefusalOf(t, w, "alice", jobIn("rack", w.Module(t))); got != "POOL" {
		t.Errorf("a job for another pool is refused with %q", got)
	}
	w.Do(byMembers(t, operatortest.Echo))
	alice := dial(w, "alice")
	await(t, alice, submit(t, alice, jobIn("", w.Module(t))), operatorv1.JobState_JOB_STATE_VERIFIED)
	submitTexts(t, w, &eventv1.PipelineSpec{}, "a b").wantOutput("?follow", "ab")
}

// moveAlice sets the pool of the tenant alice. The empty name removes it.
func moveAlice(t *testing.T, w *operatortest.World, name string) {
	t.Helper()
	req := &operatorv1.ChangeTenantRequest{Name: "alice", Set: &eventv1.TenantSettings{Pool: &name}, Reason: "test"}
	if name == "" {
		req.Set, req.Unset = nil, []string{"pool"}
	}
	if _, err := op.NewTenantServiceClient(operatortest.Client("root"), w.URL).ChangeTenant(t.Context(), req); err != nil {
		t.Fatal(err)
	}
}

func TestRequestCanBeRepeatedAfterTheTenantsPoolChanges(t *testing.T) {
	w, _ := startWithPools(t)
	job := func(requestID, name string) *operatorv1.NewJob {
		j := jobIn(name, w.Module(t))
		j.Spec.RequestId = requestID
		return j
	}
	for _, c := range []struct{ from, to, asked string }{{"", "office", ""}, {"office", "rack", ""}, {"office", "rack", "office"}, {"office", "", ""}} {
		requestID := fmt.Sprint(c)
		for _, name := range []string{c.from, c.to} {
			moveAlice(t, w, name)
			if got := poolRefusalOf(t, w, "alice", job(requestID, c.asked)); got != "" {
				t.Errorf("%+v: the job is refused with %s", c, got)
			}
			submitTexts(t, w, &eventv1.PipelineSpec{RequestId: requestID, Pool: c.asked}, "a")
		}
		if poolRefusalOf(t, w, "alice", job(requestID, cmp.Or(c.to, "rack"))) != "REQUEST_CONFLICT" {
			t.Errorf("%+v: a request that names another pool does not conflict", c)
		}
	}
	moveAlice(t, w, "rack")
	if got := poolRefusalOf(t, w, "alice", job("new", "office")); got != "POOL" {
		t.Errorf("a new request for the former pool is refused with %q", got)
	}
}

func TestEditFollowsTheTenantsCurrentPool(t *testing.T) {
	w, _ := startWithPools(t)
	alice := dial(w, "alice")
	ids := submitDeadLetters(t, w, alice, jobIn("", w.Module(t)), jobIn("office", w.Module(t)))
	moveAlice(t, w, "rack")
	edit := &operatorv1.DeadLetterEdit{FuelLimit: new(uint64(2000))}
	if res, err := alice.EditDeadLetter(t.Context(), editOf(ids[0], edit)); err != nil || res.Spec.Pool != "rack" {
		t.Errorf("the edit of an unrestricted job gives %v and error %v, want the tenant's pool", res, err)
	}
	_, err := alice.EditDeadLetter(t.Context(), editOf(ids[1], edit))
	if wantCode(t, "an edit in the former pool", err, connect.CodePermissionDenied, "POOL"); !strings.Contains(fmt.Sprint(err), "requeue it") {
		t.Errorf("the error is %q, want the advice to requeue", err)
	}
	w.Do(byMembers(t, operatortest.Echo))
	requeue(t, alice, "again", ids[1])
	await(t, alice, ids[1:], operatorv1.JobState_JOB_STATE_VERIFIED)
}

func TestDeadLettersStayInTheirPool(t *testing.T) {
	w, _ := startWithPools(t)
	w.Do(byMembers(t, operatortest.Trap))
	alice := dial(w, "alice")
	ids := submit(t, alice, jobIn("office", w.Module(t)), jobIn("office", w.Module(t)))
	await(t, alice, ids, deadState)
	w.Do(byMembers(t, operatortest.Echo))
	requeue(t, alice, "again", ids[0])
	edited, err := alice.EditDeadLetter(t.Context(), editOf(ids[1], &operatorv1.DeadLetterEdit{FuelLimit: new(uint64(2000))}))
	if err != nil {
		t.Fatal(err)
	}
	await(t, alice, []string{ids[0], edited.Id}, operatorv1.JobState_JOB_STATE_VERIFIED)
}

func TestLaterStagesAndResumptionsStayInThePool(t *testing.T) {
	w, _ := startWithPools(t)
	w.Do(byMembers(t, operatortest.Trap))
	p := submitTexts(t, w, &eventv1.PipelineSpec{Pool: "office"}, "a", eventv1.StageFeed_STAGE_FEED_EACH)
	if got := p.awaitState(failedPipeline, 1); got.Pool != "office" {
		t.Errorf("the pipeline's pool is %q", got.Pool)
	}
	w.Do(byMembers(t, operatortest.Echo))
	if _, err := p.outcomes("alice").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id, FuelLimit: 5000}); err != nil {
		t.Fatal(err)
	}
	p.wantOutput("?follow", "a")
}

func TestPoolDoesNotReuseAnOutsidersVerdict(t *testing.T) {
	w, _ := startWithPools(t)
	w.ReuseVerdicts()
	for _, c := range []struct {
		pool   string
		reused bool
	}{{"", false}, {"office", false}, {"office", true}, {"", true}} {
		p := submitTexts(t, w, &eventv1.PipelineSpec{Pool: c.pool}, "a")
		if got := p.awaitState(completedPipeline, 1); (got.Reused > 0) != c.reused {
			t.Errorf("in pool %q, %d chunks were reused; want reuse: %t", c.pool, got.Reused, c.reused)
		}
	}
}

func TestProtectedModuleNeedsAToken(t *testing.T) {
	w, _ := startWithPools(t)
	url := fmt.Sprintf("%s/blob/%x", w.URL, w.Module(t))
	for token, want := range map[string]int{"": http.StatusUnauthorized, "eye": http.StatusForbidden, "ops": http.StatusOK} {
		res, err := operatortest.Client(token).Get(url)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("token %q: status %d, want %d", token, res.StatusCode, want)
		}
	}
}
