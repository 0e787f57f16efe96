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
	u        *union
	tasks    []*site.Task
	program  examples.Program
	pipeline string
	sent     chan error
}

func (u *union) load(t *testing.T, batches int) *load {
	t.Helper()
	l := &load{u: u, tasks: site.Small(site.Rand(t), batches*10), program: examples.NewCNN(true), sent: make(chan error, 1)}
	primes := u.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.pipeline = u.SubmitProgram(l.program)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	t.Cleanup(cancel)
	go func() { l.sent <- u.Insist(ctx, primes, l.tasks, 10) }()
	return l
}

// done waits until everything is verified, stops all processes, and holds the log against what was asked for.
func (l *load) done() *site.History {
	u := l.u
	u.Helper()
	u.Must(<-l.sent)
	u.Settled(l.tasks)
	u.Completed(l.pipeline)
	if got := u.PipelineOutput(l.pipeline); examples.Digest(u.Assemble(l.program, got)) != u.Reference(l.program, true) {
		u.Error("the pipeline's output is wrong")
	}
	h := u.end()
	u.Judge(h, l.tasks)
	if n, want := u.Once(h), len(l.tasks)+len(l.program.Chunks()); n != want {
		u.Errorf("%d jobs in the log, want %d", n, want)
	}
	if h.Pipelines[l.pipeline] != 1 {
		u.Errorf("the pipeline completed %d times", h.Pipelines[l.pipeline])
	}
	u.Logf("records %v", h.Counts)
	return h
}

// TestProcessesDieAndFreeze kills and freezes one process after another, at moments that the dice choose.
func TestProcessesDieAndFreeze(t *testing.T) { dieAndFreeze(t, false, 6) }

// TestProcessesDieAndFreezeOnAPlainLog does so on a log that cannot refuse what a process writes late.
func TestProcessesDieAndFreezeOnAPlainLog(t *testing.T) { dieAndFreeze(t, true, 4) }

func dieAndFreeze(t *testing.T, plain bool, rounds int) {
	u := open(t, 3, plain)
	u.crew(4)
	u.Work("dropper", u.nodes[0].addr, "--dishonest", "drop")
	d := site.Rand(t)
	l := u.load(t, 60)
	for round := range rounds {
		time.Sleep(time.Duration(500+d.IntN(1500)) * time.Millisecond)
		x := u.nodes[d.IntN(len(u.nodes))]
		switch {
		case round == 3:
			t.Logf("%s stands still for 15 s", x.name)
			x.Signal(syscall.SIGSTOP)
			time.Sleep(15 * time.Second)
			x.Signal(syscall.SIGCONT)
		case d.IntN(2) == 0:
			pause := time.Duration(d.IntN(5000)) * time.Millisecond
			t.Logf("%s stands still for %s", x.name, pause)
			x.Signal(syscall.SIGSTOP)
			time.Sleep(pause)
			x.Signal(syscall.SIGCONT)
		default:
			pause := time.Duration(d.IntN(2000)) * time.Millisecond
			t.Logf("%s is killed, and started %s later", x.name, pause)
			x.Kill()
			time.Sleep(pause)
			u.run(x)
		}
	}
	l.done()
}

// TestRollingRestart restarts every process in turn. Clients and workers notice nothing but the way.
func TestRollingRestart(t *testing.T) {
	u := open(t, 3, false)
	u.crew(3)

	twin := *u.nodes[1]
	twin.addr = "127.0.0.1:0"
	r := site.Command(t, nil, append([]string{"serve", "--node", twin.name, "--data-dir", t.TempDir(), "--listen", twin.addr}, twin.flags...)...)
	if r.Code == 0 || !strings.Contains(r.ErrOut, "another process of the cluster has this name") {
		t.Errorf("a second %s: exit %d\n%s", twin.name, r.Code, r.ErrOut)
	}

	l := u.load(t, 60)
	for _, x := range u.nodes {
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		begin := time.Now()
		if err := x.Stop(ctx); err != nil {
			t.Errorf("%s: %v", x.name, err)
		}
		cancel()
		t.Logf("%s ended after %s", x.name, time.Since(begin).Round(time.Millisecond))
		u.run(x)
		u.whole()
	}
	if n := u.way.fails.Load(); n > 0 {
		t.Errorf("%d calls failed", n)
	}
	h := l.done()
	if n := h.Counts["MemberLost"]; n > 0 {
		t.Errorf("%d processes that ended in order were taken for dead", n)
	}
}

// TestCuts: two processes that do not hear each other but both reach the log, and one that does not reach the log. One of
// the two leaves and comes back; nothing is decided twice.
func TestCuts(t *testing.T) {
	u := prepare(t, false)
	toLog, err := relay.Start(u.logAt)
	u.Must(err)
	defer toLog.Close()
	first, second := u.add(), u.add()
	roads := []*relay.Relay{}
	for _, x := range []*node{first, second} {
		at := site.FreeAddress(t)
		road, err := relay.Start(at)
		u.Must(err)
		defer road.Close()
		roads = append(roads, road)
		x.flags = append(x.flags, "--cluster-listen", at, "--cluster-announce", road.Addr())
	}
	second.flags[1] = "esdb://" + toLog.Addr() + "?tls=false"
	u.start()
	u.crew(3)
	l := u.load(t, 60)

	for _, r := range roads {
		r.Freeze()
	}
	u.Poll("one has left", func() bool {
		names, _ := first.members(t.Context())
		return len(names) == 1
	})
	for _, r := range roads {
		r.Thaw()
	}
	u.whole()

	toLog.Freeze()
	u.Poll("the one without a log was given up", func() bool {
		names, _ := first.members(t.Context())
		return slices.Equal(names, []string{first.name})
	})
	toLog.Thaw()
	u.whole()
	l.done()
}

// TestTheLogServerIsRestarted: everything waits, nobody is taken for dead, nothing is lost.
func TestTheLogServerIsRestarted(t *testing.T) {
	u := open(t, 3, false)
	u.crew(3)
	l := u.load(t, 40)
	for _, away := range []time.Duration{0, 4 * time.Second} {
		time.Sleep(time.Second)
		u.log.Kill()
		time.Sleep(away)
		u.runLog()
	}
	h := l.done()
	if n := h.Counts["MemberLost"]; n > 0 {
		t.Errorf("%d processes were taken for dead while nobody had a log", n)
	}
}
