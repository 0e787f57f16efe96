package cluster

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
)

// load is a stream of jobs and a pipeline that go on while something happens to the processes.
type load struct {
	cluster  *testCluster
	tasks    []*site.Task
	program  examples.Program
	pipeline string
	sent     chan error
}

func (c *testCluster) startLoad(t *testing.T, batches int) *load {
	t.Helper()
	l := &load{cluster: c, tasks: site.SmallTasks(site.Rand(t), batches*10), program: examples.NewCNN(true), sent: make(chan error, 1)}
	primes := c.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.pipeline = c.SubmitProgram(l.program)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	t.Cleanup(cancel)
	go func() { l.sent <- c.SubmitWithRetry(ctx, primes, l.tasks, 10) }()
	return l
}

// done waits until everything is verified, stops all processes, and holds the log against what was asked for.
func (l *load) finish() *site.History {
	c := l.cluster
	c.Helper()
	c.Must(<-l.sent)
	c.AwaitVerified(l.tasks)
	c.AwaitPipeline(l.pipeline)
	if got := c.PipelineOutput(l.pipeline); examples.Digest(c.Assemble(l.program, got)) != c.Reference(l.program, true) {
		c.Error("the pipeline's output is wrong")
	}
	h := c.stopAndCheck()
	c.CheckOutputs(h, l.tasks)
	if n, want := c.CheckVerifiedOnce(h), len(l.tasks)+len(l.program.Chunks()); n != want {
		c.Errorf("%d jobs in the log, want %d", n, want)
	}
	if h.Pipelines[l.pipeline] != 1 {
		c.Errorf("the pipeline completed %d times", h.Pipelines[l.pipeline])
	}
	c.Logf("records %v", h.Counts)
	return h
}

// TestProcessesDieAndFreeze kills and freezes one process after another, at moments that the dice choose.
func TestMembersKilledAndPaused(t *testing.T) { killAndPauseMembers(t, false, 6) }

// TestProcessesDieAndFreezeOnAPlainLog does so on a log that cannot refuse what a process writes late.
func TestMembersKilledAndPausedOnPlainLog(t *testing.T) { killAndPauseMembers(t, true, 4) }

func killAndPauseMembers(t *testing.T, plain bool, rounds int) {
	c := startCluster(t, 3, plain)
	c.startWorkers(4)
	c.StartWorker("dropper", c.nodes[0].addr, "--dishonest", "drop")
	rng := site.Rand(t)
	l := c.startLoad(t, 60)
	for round := range rounds {
		time.Sleep(time.Duration(500+rng.IntN(1500)) * time.Millisecond)
		x := c.nodes[rng.IntN(len(c.nodes))]
		switch {
		case round == 3:
			t.Logf("%s stands still for 15 s", x.name)
			x.Signal(syscall.SIGSTOP)
			time.Sleep(15 * time.Second)
			x.Signal(syscall.SIGCONT)
		case rng.IntN(2) == 0:
			pause := time.Duration(rng.IntN(5000)) * time.Millisecond
			t.Logf("%s stands still for %s", x.name, pause)
			x.Signal(syscall.SIGSTOP)
			time.Sleep(pause)
			x.Signal(syscall.SIGCONT)
		default:
			pause := time.Duration(rng.IntN(2000)) * time.Millisecond
			t.Logf("%s is killed, and started %s later", x.name, pause)
			x.Kill()
			time.Sleep(pause)
			c.startNode(x)
		}
	}
	l.finish()
}

// TestRollingRestart restarts every process in turn. Clients and workers notice nothing but the way.
func TestRollingRestart(t *testing.T) {
	c := startCluster(t, 3, false)
	c.startWorkers(3)

	duplicate := *c.nodes[1]
	duplicate.addr = "127.0.0.1:0"
	r := site.Command(t, nil, append([]string{"serve", "--node", duplicate.name, "--data-dir", t.TempDir(), "--listen", duplicate.addr}, duplicate.flags...)...)
	if r.Code == 0 || !strings.Contains(r.ErrOut, "another process of the cluster has this name") {
		t.Errorf("a second %s: exit %d\n%s", duplicate.name, r.Code, r.ErrOut)
	}

	l := c.startLoad(t, 60)
	for _, x := range c.nodes {
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		begin := time.Now()
		if err := x.Stop(ctx); err != nil {
			t.Errorf("%s: %v", x.name, err)
		}
		cancel()
		t.Logf("%s ended after %s", x.name, time.Since(begin).Round(time.Millisecond))
		c.startNode(x)
		c.awaitFullMembership()
	}
	if n := c.transport.failures.Load(); n > 0 {
		t.Errorf("%d calls failed", n)
	}
	h := l.finish()
	if n := h.Counts["MemberLost"]; n > 0 {
		t.Errorf("%d processes that ended in order were taken for dead", n)
	}
}

// TestCuts: two processes that do not hear each other but both reach the log, and one that does not reach the log. One of
// the two leaves and comes back; nothing is decided twice.
func TestNetworkPartitions(t *testing.T) {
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
	c.Poll("one has left", func() bool {
		names, _ := first.members(t.Context())
		return len(names) == 1
	})
	for _, r := range relays {
		r.Thaw()
	}
	c.awaitFullMembership()

	toLog.Freeze()
	c.Poll("the one without a log was given up", func() bool {
		names, _ := first.members(t.Context())
		return slices.Equal(names, []string{first.name})
	})
	toLog.Thaw()
	c.awaitFullMembership()
	l.finish()
}

// TestTheLogServerIsRestarted: everything waits, nobody is taken for dead, nothing is lost.
func TestLogServerRestart(t *testing.T) {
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
		t.Errorf("%d processes were taken for dead while nobody had a log", n)
	}
}
