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
type logServer struct {
	*site.Site // of the orchestrators that use it
	dataDir    string
	addr       string
	*process.Process
}

// remote opens a site whose log is on a log server.
func openWithLogServer(t *testing.T) (*site.Site, *logServer) {
	t.Helper()
	site.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	l := &logServer{Site: s, dataDir: filepath.Join(t.TempDir(), "log"), addr: site.FreeAddress(t)}
	l.start()
	s.Flags = append(s.Flags, "--log", "esdb://"+l.addr+"?tls=false")
	s.Start()
	return s, l
}

// run starts the log server, at the same address each time.
func (l *logServer) start() {
	l.Helper()
	address := filepath.Join(l.LogDir, "log-address")
	ctx, cancel := context.WithTimeout(l.Context(), site.Timeout(20*time.Second))
	defer cancel()
	p, err := l.Group.Start("log-server", "log", "serve", "--data-dir", l.dataDir, "--listen", l.addr, "--address-file", address)
	l.Must(err)
	l.Process = p
	if l.addr, err = p.AwaitFile(ctx, address); err != nil {
		l.Fatalf("log server: %v: %v", err, l.Group.LastLines("log-server", 3))
	}
}

// outage kills the log server and starts it again after a time.
func (l *logServer) outage(downtime time.Duration) {
	l.Helper()
	l.Kill()
	time.Sleep(downtime)
	l.start()
}

// end stops both and reads what the log server's folder says of it all.
func (l *logServer) stopAndCheck() *site.History {
	l.Helper()
	l.Site.Stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.Context()), site.Timeout(20*time.Second))
	defer cancel()
	if err := l.Process.Stop(ctx); err != nil {
		l.Errorf("stop of the log server: %v", err)
	}
	logSite := *l.Site
	logSite.Dir = l.dataDir
	logSite.CheckLog()
	return logSite.ReadHistory()
}

// TestTheLogServerIsKilledAgainAndAgain takes the log away at random moments of a stream of jobs and a pipeline. The
// orchestrator waits and goes on, and so do the workers in their sessions: nothing is lost, nothing is done twice.
func TestLogServerKilledRepeatedly(t *testing.T) {
	s, l := openWithLogServer(t)
	rng := site.Rand(t)
	workers := s.StartWorkers(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	program := examples.NewCNN(true)
	pipeline := s.SubmitProgram(program)
	const batches, batch = 40, 10
	tasks := site.SmallTasks(rng, batches*batch)
	sent := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	defer cancel()
	go func() { sent <- s.SubmitWithRetry(ctx, primes, tasks, batch) }()
	for _, downtime := range []time.Duration{0, 300 * time.Millisecond, 4 * time.Second, 0, 1500 * time.Millisecond} {
		time.Sleep(time.Duration(300+rng.IntN(700)) * time.Millisecond) // the moment is what the dice say
		l.outage(downtime)
	}
	l.Signal(syscall.SIGSTOP) // it keeps its connections and says nothing
	time.Sleep(2 * time.Second)
	l.Signal(syscall.SIGCONT)
	s.Must(<-sent)
	s.AwaitVerified(tasks)
	s.AwaitPipeline(pipeline)
	if got := s.PipelineOutput(pipeline); examples.Digest(s.Assemble(program, got)) != s.Reference(program, true) {
		t.Error("the pipeline's output is wrong")
	}
	select {
	case <-s.Server.Done():
		t.Error("the orchestrator ended with its log server")
	default:
	}
	h := l.stopAndCheck()
	s.CheckOutputs(h, tasks)
	if n := s.CheckVerifiedOnce(h); n != len(tasks)+len(program.Chunks()) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks)+len(program.Chunks()))
	}
	if h.Pipelines[pipeline] != 1 {
		t.Errorf("the pipeline completed %d times", h.Pipelines[pipeline])
	}
	for _, w := range workers {
		if n := h.Connected[w.Key]; n != 1 {
			t.Errorf("%s connected %d times: its session did not outlast the log", w.Name, n)
		}
	}
	for reason, n := range h.Stripped {
		if reason != eventv1.StripReason_STRIP_REASON_DRAINED {
			t.Errorf("%d slots were stripped: %s", n, reason)
		}
	}
	t.Logf("records %v", h.Counts)
}

// TestTheOrchestratorIsKilledBesideItsLogServer kills the orchestrator, then both at once. The next one finds its work
// in the log, wherever that is.
func TestOrchestratorAndLogServerKilled(t *testing.T) {
	s, l := openWithLogServer(t)
	rng := site.Rand(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(rng, 120)
	sent := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(60*time.Second))
	defer cancel()
	go func() { sent <- s.SubmitWithRetry(ctx, primes, tasks, 10) }()
	time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond) // the moment is what the dice say
	s.Server.Kill()
	s.Start()
	time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
	s.Server.Kill()
	l.Kill()
	started := make(chan struct{})
	go func() { // the orchestrator that starts first waits for its log
		defer close(started)
		time.Sleep(500 * time.Millisecond)
		l.start()
	}()
	s.Start()
	<-started
	s.Must(<-sent)
	s.AwaitVerified(tasks)
	h := l.stopAndCheck()
	s.CheckOutputs(h, tasks)
	if n := s.CheckVerifiedOnce(h); n != len(tasks) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks))
	}
}

// TestAnAnswerWhileTheLogIsAway holds what a client hears meanwhile, and that the orchestrator can be stopped.
func TestSubmitAndStopDuringLogOutage(t *testing.T) {
	s, l := openWithLogServer(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.Kill()
	s.Poll("the orchestrator has noticed", func() bool {
		begin := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		defer cancel()
		res, err := s.Jobs.SubmitJobs(ctx, site.NewSubmitRequest(primes, "away", []*site.Task{{Low: 1, High: 1000}}, nil))
		return unavailable(res, err) && time.Since(begin) < site.Scale(3*time.Second)
	})
	s.Stop() // an operator's stop does not wait for the log
	l.start()
	s.Start()
	tasks := []*site.Task{{Low: 1, High: 1000}}
	s.Must(s.SubmitWithRetry(t.Context(), primes, tasks, 1))
	s.AwaitVerified(tasks)
	s.CheckOutputs(l.stopAndCheck(), tasks)
}

// unavailable reports whether a submission was refused because the log is away.
func unavailable(res *operatorv1.SubmitJobsResponse, err error) bool {
	if err != nil {
		return connect.CodeOf(err) == connect.CodeUnavailable
	}
	return len(res.Jobs) == 1 && connect.Code(res.Jobs[0].Code) == connect.CodeUnavailable
}
