package faults

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// logSite is a log server: a process with a folder and an address that stay.
type logSite struct {
	*site.Site // of the orchestrators that use it
	folder     string
	at         string
	*process.Process
}

// remote opens a site whose log is on a log server.
func remote(t *testing.T) (*site.Site, *logSite) {
	t.Helper()
	site.Long(t)
	s := site.OnDataDir(t, site.QuickPolicy())
	l := &logSite{Site: s, folder: filepath.Join(t.TempDir(), "log"), at: site.FreeAddress(t)}
	l.run()
	s.Flags = append(s.Flags, "--log", "esdb://"+l.at+"?tls=false")
	s.Start()
	return s, l
}

// run starts the log server, at the same address each time.
func (l *logSite) run() {
	l.Helper()
	address := filepath.Join(l.Logs, "log-address")
	ctx, cancel := context.WithTimeout(l.Context(), site.Timeout(20*time.Second))
	defer cancel()
	p, err := l.Group.Start("log-server", "log", "serve", "--data-dir", l.folder, "--listen", l.at, "--address-file", address)
	l.Must(err)
	l.Process = p
	if l.at, err = p.AwaitFile(ctx, address); err != nil {
		l.Fatalf("log server: %v: %v", err, l.Group.LastLines("log-server", 3))
	}
}

// outage kills the log server and starts it again after a time.
func (l *logSite) outage(away time.Duration) {
	l.Helper()
	l.Kill()
	time.Sleep(away)
	l.run()
}

// end stops both and reads what the log server's folder says of it all.
func (l *logSite) end() *site.History {
	l.Helper()
	l.Site.Stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.Context()), site.Timeout(20*time.Second))
	defer cancel()
	if err := l.Process.Stop(ctx); err != nil {
		l.Errorf("stop of the log server: %v", err)
	}
	kept := *l.Site
	kept.Dir = l.folder
	kept.Sound()
	return kept.History()
}

// TestTheLogServerIsKilledAgainAndAgain takes the log away at random moments of a stream of jobs and a pipeline. The
// orchestrator waits and goes on, and so do the workers in their sessions: nothing is lost, nothing is done twice.
func TestTheLogServerIsKilledAgainAndAgain(t *testing.T) {
	s, l := remote(t)
	d := site.Rand(t)
	crew := s.StartWorkers(3)
	primes := s.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	program := examples.NewCNN(true)
	pipeline := s.SubmitProgram(program)
	const batches, batch = 40, 10
	tasks := site.Small(d, batches*batch)
	sent := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	defer cancel()
	go func() { sent <- s.Insist(ctx, primes, tasks, batch) }()
	for _, away := range []time.Duration{0, 300 * time.Millisecond, 4 * time.Second, 0, 1500 * time.Millisecond} {
		time.Sleep(time.Duration(300+d.IntN(700)) * time.Millisecond) // the moment is what the dice say
		l.outage(away)
	}
	l.Signal(syscall.SIGSTOP) // it keeps its connections and says nothing
	time.Sleep(2 * time.Second)
	l.Signal(syscall.SIGCONT)
	s.Must(<-sent)
	s.Settled(tasks)
	s.Completed(pipeline)
	if got := s.PipelineOutput(pipeline); examples.Digest(s.Assemble(program, got)) != s.Reference(program, true) {
		t.Error("the pipeline's output is wrong")
	}
	select {
	case <-s.Server.Done():
		t.Error("the orchestrator ended with its log server")
	default:
	}
	h := l.end()
	s.Judge(h, tasks)
	if n := s.Once(h); n != len(tasks)+len(program.Chunks()) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks)+len(program.Chunks()))
	}
	if h.Pipelines[pipeline] != 1 {
		t.Errorf("the pipeline completed %d times", h.Pipelines[pipeline])
	}
	for _, w := range crew {
		if n := h.Connected[w.Key]; n != 1 {
			t.Errorf("%s connected %d times: its session did not outlast the log", w.Name, n)
		}
	}
	for why, n := range h.Stripped {
		if why != eventv1.StripReason_STRIP_REASON_DRAINED {
			t.Errorf("%d slots were stripped: %s", n, why)
		}
	}
	t.Logf("records %v", h.Counts)
}

// TestTheOrchestratorIsKilledBesideItsLogServer kills the orchestrator, then both at once. The next one finds its work
// in the log, wherever that is.
func TestTheOrchestratorIsKilledBesideItsLogServer(t *testing.T) {
	s, l := remote(t)
	d := site.Rand(t)
	s.StartWorkers(2)
	primes := s.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.Small(d, 120)
	sent := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(60*time.Second))
	defer cancel()
	go func() { sent <- s.Insist(ctx, primes, tasks, 10) }()
	time.Sleep(time.Duration(d.IntN(500)) * time.Millisecond) // the moment is what the dice say
	s.Server.Kill()
	s.Start()
	time.Sleep(time.Duration(d.IntN(500)) * time.Millisecond)
	s.Server.Kill()
	l.Kill()
	started := make(chan struct{})
	go func() { // the orchestrator that starts first waits for its log
		defer close(started)
		time.Sleep(500 * time.Millisecond)
		l.run()
	}()
	s.Start()
	<-started
	s.Must(<-sent)
	s.Settled(tasks)
	h := l.end()
	s.Judge(h, tasks)
	if n := s.Once(h); n != len(tasks) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks))
	}
}

// TestAnAnswerWhileTheLogIsAway holds what a client hears meanwhile, and that the orchestrator can be stopped.
func TestAnAnswerWhileTheLogIsAway(t *testing.T) {
	s, l := remote(t)
	s.StartWorkers(2)
	primes := s.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.Kill()
	s.Poll("the orchestrator has noticed", func() bool {
		begin := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		defer cancel()
		res, err := s.Jobs.SubmitJobs(ctx, site.Request(primes, "away", []*site.Task{{Low: 1, High: 1000}}, nil))
		return unavailable(res, err) && time.Since(begin) < site.Pace(3*time.Second)
	})
	s.Stop() // an operator's stop does not wait for the log
	l.run()
	s.Start()
	t1 := []*site.Task{{Low: 1, High: 1000}}
	s.Must(s.Insist(t.Context(), primes, t1, 1))
	s.Settled(t1)
	s.Judge(l.end(), t1)
}

// unavailable reports whether a submission was refused because the log is away.
func unavailable(res *operatorv1.SubmitJobsResponse, err error) bool {
	if err != nil {
		return connect.CodeOf(err) == connect.CodeUnavailable
	}
	return len(res.Jobs) == 1 && connect.Code(res.Jobs[0].Code) == connect.CodeUnavailable
}
