package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// load is a stream of jobs and a pipeline that run while a test injects faults.
type load struct {
	cluster  *testCluster
	workers  []*site.Worker // if set, they must get all their receipts
	tasks    []*site.Task
	program  examples.Program
	pipeline string
	sent     <-chan error
}

func (c *testCluster) startLoad(t *testing.T, batches int) *load {
	t.Helper()
	l := &load{cluster: c, tasks: site.SmallTasks(site.Rand(t), batches*10), program: examples.NewCNN(true)}
	primes := c.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.pipeline = c.SubmitProgram(l.program)
	l.sent = c.StartSubmitting(primes, l.tasks, 10, 90*time.Second)
	return l
}

// finish waits until all work is verified, stops the cluster, and compares the log with the
// submitted work.
func (l *load) finish() *site.History {
	c := l.cluster
	c.Helper()
	c.Must(<-l.sent)
	c.AwaitVerified(l.tasks)
	c.AwaitPipeline(l.pipeline)
	if got := c.PipelineOutput(l.pipeline); examples.Digest(c.Assemble(l.program, got)) != c.Reference(l.program, true) {
		c.Error("the pipeline's output is wrong")
	}
	c.AwaitReceipts(l.workers...)
	h := c.stopAndCheck()
	c.CheckOutputs(h, l.tasks)
	if n, want := c.CheckVerifiedOnce(h), len(l.tasks)+len(l.program.Chunks()); n != want {
		c.Errorf("%d jobs in the log, want %d", n, want)
	}
	if h.Pipelines[l.pipeline] != 1 {
		c.Errorf("the pipeline completed %d times", h.Pipelines[l.pipeline])
	}
	c.Logf("event counts: %v", h.Counts)
	return h
}

// TestMembersKilledAndPaused kills or pauses random members, one at a time and at random moments.
func TestMembersKilledAndPaused(t *testing.T) {
	t.Parallel()
	killAndPauseMembers(t, false, soaktest.Size(2, 2, 6))
}

// TestMembersKilledAndPausedOnPlainLog is like TestMembersKilledAndPaused, but uses a log without
// fencing, which cannot reject a former owner's late writes.
func TestMembersKilledAndPausedOnPlainLog(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	killAndPauseMembers(t, true, 4)
}

func killAndPauseMembers(t *testing.T, plain bool, rounds int) {
	c := startCluster(t, 3, plain)
	workers := c.startWorkers(4)
	c.StartWorker("dropper", c.nodes[0].addr, "--dishonest", "drop")
	rng := site.Rand(t)
	l := c.startLoad(t, soaktest.Size(25, 25, 60))
	l.workers = workers
	for round := range rounds {
		time.Sleep(time.Duration(500+rng.IntN(1500)) * time.Millisecond)
		x := c.nodes[rng.IntN(len(c.nodes))]
		switch {
		case round == 3:
			t.Logf("pausing %s for 15 s", x.name)
			x.Signal(process.Suspend)
			time.Sleep(15 * time.Second)
			x.Signal(process.Resume)
		case rng.IntN(2) == 0:
			pause := time.Duration(rng.IntN(5000)) * time.Millisecond
			t.Logf("pausing %s for %s", x.name, pause)
			x.Signal(process.Suspend)
			time.Sleep(pause)
			x.Signal(process.Resume)
		default:
			pause := time.Duration(rng.IntN(2000)) * time.Millisecond
			t.Logf("killing %s and restarting it after %s", x.name, pause)
			x.Kill()
			time.Sleep(pause)
			// The test does not wait for the member, so that the next fault can occur while it starts.
			restarted, err := c.Group.Start(x.name, c.nodeArgs(x)...)
			c.Must(err)
			x.Process = restarted
		}
	}
	l.finish()
}

// TestAnotherMemberSignsLostReceipts kills a member for good while it collects results for their receipts.
func TestAnotherMemberSignsLostReceipts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, false)
	lost := c.nodes[1]
	workers := []*site.Worker{c.StartWorker("worker-a", lost.addr), c.StartWorker("worker-b", lost.addr)}
	c.AwaitAdmitted(workers...)
	primes := c.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 20)
	c.Submit(primes, "jobs", tasks, nil)
	c.AwaitVerified(tasks)
	lost.Kill()
	c.AwaitReceipts(workers...)
}

// TestRollingRestart restarts each member in turn. Clients and workers switch to other members, and
// no call fails. It also checks that a member name cannot be used twice.
func TestRollingRestart(t *testing.T) {
	soaktest.Only(t)
	c := startCluster(t, 3, false)
	c.startWorkers(3)

	duplicate := *c.nodes[1]
	duplicate.addr = "127.0.0.1:0"
	r := site.Command(t, nil, append([]string{"serve", "--node", duplicate.name, "--data-dir", t.TempDir(), "--listen", duplicate.addr}, duplicate.flags...)...)
	if r.Code == 0 || !strings.Contains(r.ErrOut, "another process of the cluster has this name") {
		t.Errorf("starting a second member named %s: exit %d, want a duplicate name error\n%s", duplicate.name, r.Code, r.ErrOut)
	}

	l := c.startLoad(t, 60)
	for _, x := range c.nodes {
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		begin := time.Now()
		if err := x.Stop(ctx); err != nil {
			t.Errorf("%s: %v", x.name, err)
		}
		cancel()
		t.Logf("%s stopped after %s", x.name, time.Since(begin).Round(time.Millisecond))
		c.startNode(x)
		c.awaitFullMembership()
	}
	if n := c.transport.failures.Load(); n > 0 {
		t.Errorf("%d calls failed", n)
	}
	h := l.finish()
	if n := h.Counts["MemberLost"]; n > 0 {
		t.Errorf("%d members were declared lost although they shut down gracefully", n)
	}
}

// TestNetworkPartitions first partitions two members from each other while both can reach the log,
// and then cuts one of them off from the log. In each case one member leaves the cluster and
// rejoins after the partition heals. No job may be decided twice.
func TestNetworkPartitions(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	c := newCluster(t, false)
	toLog, err := relay.Start(c.logAddr)
	c.Must(err)
	defer toLog.Close()
	first, second := c.addNode(), c.addNode()
	relays := []*relay.Relay{}
	for _, x := range []*node{first, second} {
		at := site.FreeAddress(t)
		link, err := relay.Start(at)
		c.Must(err)
		defer link.Close()
		relays = append(relays, link)
		x.flags = append(x.flags, "--cluster-listen", at, "--cluster-announce", link.Addr())
	}
	second.flags[1] = "esdb://" + toLog.Addr() + "?tls=false"
	c.start()
	c.startWorkers(3)
	l := c.startLoad(t, 60)

	for _, r := range relays {
		r.Freeze()
	}
	c.Poll("one member has left", func() bool {
		names, _ := first.members(t.Context())
		return len(names) == 1
	})
	for _, r := range relays {
		r.Thaw()
	}
	c.awaitFullMembership()

	toLog.Freeze()
	c.Poll("the member that cannot reach the log is removed", func() bool {
		names, _ := first.members(t.Context())
		return slices.Equal(names, []string{first.name})
	})
	toLog.Thaw()
	c.awaitFullMembership()
	l.finish()
}

// TestLogServerRestart kills and restarts the log server. The members must wait for it without
// declaring each other lost, and no work may be lost.
func TestLogServerRestart(t *testing.T) {
	soaktest.Only(t)
	c := startCluster(t, 3, false)
	c.startWorkers(3)
	l := c.startLoad(t, 40)
	for _, downtime := range []time.Duration{0, 4 * time.Second} {
		time.Sleep(time.Second)
		c.log.Kill()
		time.Sleep(downtime)
		c.startLogServer()
	}
	h := l.finish()
	if n := h.Counts["MemberLost"]; n > 0 {
		t.Errorf("%d members were declared lost while the log server was down", n)
	}
}

// TestQuarantineInCluster checks that a quarantine and its end reach a worker's gateway, whichever members own the
// worker's entity and its jobs.
func TestQuarantineInCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, false)
	c.startWorkers(3)
	dishonest := c.StartWorker("liar", c.nodes[0].addr, "--dishonest", "lie")
	c.AwaitAdmitted(dishonest)
	tasks := site.SmallTasks(site.Rand(t), 60)
	c.Submit(c.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk()), "jobs", tasks, nil)
	c.AwaitVerified(tasks)
	logged := func(text string) func() bool {
		return func() bool { return strings.Contains(strings.Join(c.Group.LastLines("liar", 100), "\n"), text) }
	}
	c.Poll("the worker reports its quarantine", logged("quarantined until"))
	c.MustRun("worker", "reinstate", dishonest.Key)
	c.Poll("the worker reconnects", logged("no longer drained or quarantined"))
	c.CheckOutputs(c.stopAndCheck(), tasks)
}
