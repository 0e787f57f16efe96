package cluster

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// TestLeanMember sends queries that need the read model to a lean member, which keeps none. They
// succeed while a full member is running and fail with a clear error afterwards.
func TestLeanMember(t *testing.T) {
	t.Parallel()
	tc := newCluster(t, false)
	full, lean := tc.addNode(), tc.addNode("--lean")
	tc.start()
	tc.startWorkers(2, "--display-name", "Ada")
	primes := tc.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 10)
	tc.Submit(primes, "lean", tasks, nil)
	tc.AwaitVerified(tasks)
	tc.AwaitLeaderboard(lean.addr, 2*uint64(len(tasks)), "Ada", "Ada")

	runOnLean := func(args ...string) site.Result {
		return site.Command(t, nil, append([]string{"--address", "http://" + lean.addr}, args...)...)
	}
	for _, c := range []struct {
		want string
		args []string
	}{
		{tasks[0].ID, []string{"job", "list", "--json"}},
		{full.name, []string{"status"}},
		{"lean", []string{"cluster", "status"}},
		{"Signature verified", []string{"audit", "explain", tasks[0].ID}},
		{"", []string{"dlq", "list"}},
	} {
		if r := runOnLean(c.args...); r.Code != 0 || !strings.Contains(r.Out, c.want) {
			t.Errorf("%q: exit %d, want 0 and output containing %q\n%s%s", c.args, r.Code, c.want, r.Out, r.ErrOut)
		}
	}
	for page, want := range map[string]string{"/": "<html", "/checkpoint": "\n"} {
		tc.Poll(page, func() bool { // The first checkpoint is signed some time after the first record.
			res, err := http.Get("http://" + lean.addr + page)
			tc.Must(err)
			text, err := io.ReadAll(res.Body)
			tc.Must(err)
			tc.Must(res.Body.Close())
			return res.StatusCode == http.StatusOK && strings.Contains(string(text), want)
		})
	}

	tc.Poll("the members report all shards", func() bool {
		a, b := tc.Metrics(full.addr), tc.Metrics(lean.addr)
		return a["shardy_cluster_members"] == 2 && b["shardy_cluster_shards_owned"] > 0 &&
			a["shardy_cluster_shards_owned"]+b["shardy_cluster_shards_owned"] == b["shardy_cluster_shards"]
	})

	full.Kill()
	tc.Poll("only the lean member remains", func() bool {
		names, _ := lean.members(t.Context())
		return len(names) == 1
	})
	if r := runOnLean("job", "list"); r.Code == 0 || !strings.Contains(r.ErrOut, "no other cluster member is available to serve lists") {
		t.Errorf("job list without a full member: exit %d, want an error that names the cause\n%s", r.Code, r.ErrOut)
	}
	if r := runOnLean("job", "describe", tasks[0].ID); r.Code != 0 {
		t.Errorf("job describe without a full member: exit %d, want 0\n%s", r.Code, r.ErrOut)
	}
	tc.startNode(full)
	tc.awaitFullMembership()
	tc.stopAndCheck()
}

// Three of the four members are lean, so one of them almost certainly owns one of the pipelines.
func TestLeanMembersReuseVerdicts(t *testing.T) {
	t.Parallel()
	const repetitions, chunks = 5, 3
	c := newCluster(t, false)
	c.addNode()
	for range 3 {
		c.addNode("--lean")
	}
	c.start()
	c.startWorkers(2)
	run := c.NewMarkedRun(site.Rand(t))
	for range 1 + repetitions {
		c.RunMarked(run)
	}
	if got := c.stopAndCheck().Counts["VerdictReused"]; got != repetitions*chunks {
		t.Errorf("%d verdicts were reused, want %d", got, repetitions*chunks)
	}
}

// A restingCluster has one full member and two lean ones, whose projections rest. It has no workers yet.
type restingCluster struct {
	*testCluster
	full, lean, other *node
	module            []byte
}

func startRestingCluster(t *testing.T, plain bool) *restingCluster {
	t.Helper()
	c := &restingCluster{testCluster: newCluster(t, plain)}
	tokens, err := json.Marshal([]operator.Token{
		{Name: "root", SHA256: operator.HashToken("root"), Role: operator.Admin},
		{Name: "ann", SHA256: operator.HashToken("ann"), Role: operator.Client, Tenants: []string{"ann"}},
		{Name: "bob", SHA256: operator.HashToken("bob"), Role: operator.Client, Tenants: []string{"bob"}},
	})
	c.Must(err)
	c.Flags = append(c.Flags, "--tokens", c.WriteFile("tokens.json", tokens))
	c.full = c.addNode()
	c.lean = c.addNode("--lean")
	c.other = c.addNode("--lean")
	for _, x := range c.nodes {
		c.startNode(x)
		x.cluster = op.NewClusterServiceClient(operatortest.Client("root"), "http://"+x.addr)
	}
	c.awaitFullMembership()
	for _, name := range []string{"ann", "bob"} {
		admitted, err := op.NewModuleServiceClient(operatortest.Client(name), "http://"+c.full.addr).AdmitModule(c.Context(),
			&operatorv1.AdmitModuleRequest{Module: examples.Module("primes"), Canary: (&site.Task{High: 1000}).Chunk()})
		c.Must(err)
		c.module = admitted.Module.Name
	}
	c.Poll("the projections of the lean members rest", func() bool {
		return c.projections(c.lean, "resting") == [3]float64{1, 1, 1} && c.projections(c.other, "resting") == [3]float64{1, 1, 1}
	})
	return c
}

func (c *restingCluster) metrics(x *node) map[string]float64 {
	return c.MetricsWith(operatortest.Client("root"), x.addr)
}

// projections returns a metric of a member's open work, usage and holdings.
func (c *restingCluster) projections(x *node, metric string) (values [3]float64) {
	all := c.metrics(x)
	for i, name := range []string{"open-work", "usage", "holdings"} {
		values[i] = all[fmt.Sprintf("shardy_projection_%s{projection=%q}", metric, name)]
	}
	return values
}

// submit submits jobs of the tenant ann, whose request IDs spread them over the members.
func (c *restingCluster) submit(at *node, key string, tasks []*site.Task) *operatorv1.SubmitJobsResponse {
	c.Helper()
	res, err := op.NewJobServiceClient(operatortest.Client("ann"), "http://"+at.addr).
		SubmitJobs(c.Context(), site.NewSubmitRequest(c.module, key, tasks, nil))
	c.Must(err)
	return res
}

// checkContent checks that only ann may name the input of one of her jobs by its hash.
func (c *restingCluster) checkContent(task *site.Task) {
	c.Helper()
	sum := sha256.Sum256(task.Chunk())
	for name, want := range map[string]connect.Code{"ann": 0, "bob": connect.CodeFailedPrecondition} {
		spec := site.NewSubmitRequest(c.module, fmt.Sprintf("%x", sum), []*site.Task{task}, nil).Jobs[0].Spec
		spec.Input = &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(task.Chunk()))}
		res, err := op.NewJobServiceClient(operatortest.Client(name), "http://"+c.lean.addr).
			SubmitJobs(c.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: spec}}})
		c.Must(err)
		if connect.Code(res.Jobs[0].Code) != want {
			c.Errorf("%s has named the input of ann's job: got %v, want code %d", name, res.Jobs[0], want)
		}
	}
}

func (c *restingCluster) setQuota(s *eventv1.TenantSettings) {
	c.Helper()
	_, err := op.NewTenantServiceClient(operatortest.Client("root"), "http://"+c.full.addr).
		ChangeTenant(c.Context(), &operatorv1.ChangeTenantRequest{Name: "ann", Set: s, Reason: "test"})
	c.Must(err)
}

// A lean member that has not received the jobs of a tenant must count them for its quotas, and must find them when
// both other members die.
func TestRestingLeanMemberEnforcesQuotasAndTakesOver(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint("plain=", plain), func(t *testing.T) {
			t.Parallel()
			c := startRestingCluster(t, plain)
			var tasks []*site.Task
			more := func(n int) []*site.Task {
				for range n {
					tasks = append(tasks, &site.Task{High: uint64(2000 + len(tasks))})
				}
				return tasks[len(tasks)-n:]
			}
			accept := func(at *node, key string, n int) {
				t.Helper()
				added := more(n)
				c.Must(site.RecordIDs(added, c.submit(at, key, added)))
			}
			refusal := func() string { return c.submit(c.lean, "refused", []*site.Task{{High: 7}}).Jobs[0].Reason }

			received := c.projections(c.lean, "records_total")
			followed := c.metrics(c.lean)["shardy_log_events_received_total"]
			accept(c.full, "copied", 30)
			c.checkContent(tasks[0]) // This opens one more job.
			c.Poll("the lean member has a copy of the open work", func() bool { return c.metrics(c.lean)["shardy_jobs_open"] == 31 })
			if now := c.projections(c.lean, "records_total"); now != received {
				t.Errorf("the projections have received %v events, and %v before the jobs", now, received)
			}
			// Without a fence, a member receives the submissions, to notice the late ones of a shard's previous owner.
			if n := c.metrics(c.lean)["shardy_log_events_received_total"] - followed; followed == 0 || !plain && n >= 30 {
				t.Errorf("the lean member has received %v events for 31 submissions, and %v before them", n, followed)
			}

			c.setQuota(&eventv1.TenantSettings{MaxStoredBytes: new(uint64(len(examples.Module("primes"))))})
			if got := refusal(); got != "QUOTA_STORED_BYTES" {
				t.Errorf("beyond the quota of bytes, the refusal is %q", got)
			}
			c.setQuota(&eventv1.TenantSettings{MaxStoredBytes: new(uint64(1 << 30)), MaxOpenJobs: new(uint64(62))})
			accept(c.full, "recent", 30)
			accept(c.lean, "last", 1)
			if got := refusal(); got != "QUOTA_OPEN_JOBS" {
				t.Errorf("beyond the quota of jobs, the refusal is %q", got)
			}

			c.setQuota(&eventv1.TenantSettings{MaxOpenJobs: new(uint64(1000))})
			if got := c.projections(c.lean, "resting"); got != [3]float64{1, 0, 1} {
				t.Errorf("with a quota, the open work, usage and holdings rest: %v, want all but the usage", got)
			}
			accept(c.full, "uncopied", 30)
			c.full.Kill()
			c.other.Kill()
			c.checkContentAndFinish(tasks)
		})
	}
}

// A lean member receives the verdicts of other members only while one of its clients waits for them.
func TestLeanMemberReceivesOnlyWatchedVerdicts(t *testing.T) {
	t.Parallel()
	c := startRestingCluster(t, false)
	c.Addr = c.full.addr
	c.UseHTTPClient(operatortest.Client("root"))
	tasks := site.SmallTasks(site.Rand(t), 130)
	watched, unwatched := tasks[:30], tasks[30:]
	c.Must(site.RecordIDs(unwatched, c.submit(c.full, "unwatched", unwatched)))
	received := func() float64 { return c.metrics(c.lean)["shardy_log_events_received_total"] }
	before := received()
	workers := []*site.Worker{c.StartWorker("worker-a", c.full.addr), c.StartWorker("worker-b", c.full.addr)}
	c.AwaitVerified(unwatched)
	if n := received() - before; n >= float64(len(unwatched)) {
		t.Errorf("the lean member has received %v events for %d verdicts that it does not need", n, len(unwatched))
	}

	for _, w := range workers {
		w.Kill()
	}
	c.Must(site.RecordIDs(watched, c.submit(c.full, "watched", watched)))
	open := map[string]bool{}
	for _, task := range watched {
		open[task.ID] = true
	}
	watch, err := op.NewJobServiceClient(operatortest.Client("ann"), "http://"+c.lean.addr).
		WatchJobs(c.Context(), &operatorv1.WatchJobsRequest{Ids: slices.Collect(maps.Keys(open))})
	c.Must(err)
	defer watch.Close()
	for started := false; len(open) > 0; {
		if !watch.Receive() {
			t.Fatalf("the watch has ended with %d open jobs: %v", len(open), watch.Err())
		}
		for _, u := range watch.Msg().Updates {
			if u.State == operatorv1.JobState_JOB_STATE_VERIFIED {
				delete(open, u.Id)
			}
		}
		if !started && len(watch.Msg().Updates) > 0 { // The watch has read the states.
			started = true
			c.StartWorker("worker-c", c.full.addr)
			c.StartWorker("worker-d", c.full.addr)
		}
	}
}

// checkContentAndFinish lets the lean member complete the tasks by itself, and then checks the log.
func (c *restingCluster) checkContentAndFinish(tasks []*site.Task) {
	c.Helper()
	c.Addr = c.lean.addr
	c.UseHTTPClient(operatortest.Client("root"))
	for _, name := range []string{"worker-a", "worker-b"} {
		c.StartWorker(name, c.lean.addr)
	}
	c.AwaitVerified(tasks)
	c.checkContent(tasks[len(tasks)-1])
	c.nodes = []*node{c.lean}
	c.CheckOutputs(c.stopAndCheck(), tasks)
}
