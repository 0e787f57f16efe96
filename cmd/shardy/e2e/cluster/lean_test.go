package cluster

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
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
