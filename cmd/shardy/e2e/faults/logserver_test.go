package faults

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// logServer is a log server process with a fixed data directory and address.
type logServer struct {
	*site.Site // the site of the orchestrator that uses this log
	dataDir    string
	addr       string
	*process.Process
}

// openWithLogServer starts a log server and an orchestrator that stores its log there.
func openWithLogServer(t *testing.T) (*site.Site, *logServer) {
	t.Helper()
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	l := &logServer{Site: s, dataDir: filepath.Join(t.TempDir(), "log"), addr: site.FreeAddress(t)}
	l.start()
	s.Flags = append(s.Flags, "--log", "esdb://"+l.addr+"?tls=false")
	s.Start()
	return s, l
}

// start starts the log server. Its address is the same on every start.
func (l *logServer) start() {
	l.Helper()
	l.Process, l.addr = l.StartServer("log-server", "log", "serve", "--data-dir", l.dataDir, "--listen", l.addr)
}

// outage kills the log server and restarts it after downtime.
func (l *logServer) outage(downtime time.Duration) {
	l.Helper()
	l.Kill()
	time.Sleep(downtime)
	l.start()
}

// repeatOutages kills the log server several times, and then pauses it.
func (l *logServer) repeatOutages(rng *rand.Rand) {
	l.Helper()
	for _, downtime := range []time.Duration{0, 300 * time.Millisecond, 4 * time.Second, 0, 1500 * time.Millisecond} {
		time.Sleep(time.Duration(300+rng.IntN(700)) * time.Millisecond) // Kill at a random moment.
		l.outage(downtime)
	}
	l.Signal(process.Suspend) // A paused server keeps its connections open but does not respond.
	time.Sleep(2 * time.Second)
	l.Signal(process.Resume)
}

// stopAndCheck stops the orchestrator and the log server, audits the log and returns its history.
func (l *logServer) stopAndCheck() *site.History {
	l.Helper()
	l.Site.Stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.Context()), site.Timeout(20*time.Second))
	defer cancel()
	if err := l.Process.Stop(ctx); err != nil {
		l.Errorf("stopping the log server: %v", err)
	}
	logSite := *l.Site
	logSite.Dir = l.dataDir
	logSite.CheckLog()
	return logSite.ReadHistory()
}

// TestLogServerKilledRepeatedly kills the log server at random moments while a stream of jobs and a
// pipeline run. The orchestrator must wait and resume, the workers must keep their sessions, and no
// work may be lost or duplicated.
func TestLogServerKilledRepeatedly(t *testing.T) {
	soaktest.Only(t)
	s, l := openWithLogServer(t)
	rng := site.Rand(t)
	workers := s.StartWorkers(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	program := examples.NewCNN(true)
	pipeline := s.SubmitProgram(program)
	const batches, batch = 40, 10
	tasks := site.SmallTasks(rng, batches*batch)
	sent := s.StartSubmitting(primes, tasks, batch, 90*time.Second)
	l.repeatOutages(rng)
	s.Must(<-sent)
	s.AwaitVerified(tasks)
	s.AwaitPipeline(pipeline)
	if got := s.PipelineOutput(pipeline); examples.Digest(s.Assemble(program, got)) != s.Reference(program, true) {
		t.Error("the pipeline's output is wrong")
	}
	select {
	case <-s.Server.Done():
		t.Error("the orchestrator exited when its log server was killed")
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
			t.Errorf("%s connected %d times, want once: its session did not survive the log outages", w.Name, n)
		}
	}
	s.CheckWorkersKeptTasks(h)
	t.Logf("event counts: %v", h.Counts)
}

// TestLogOutagesTakeNoTasksBack has only small jobs, so that nothing but an outage could cost a worker its queue.
func TestLogOutagesTakeNoTasksBack(t *testing.T) {
	soaktest.Only(t)
	s, l := openWithLogServer(t)
	rng := site.Rand(t)
	s.StartWorkers(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(rng, 1000)
	sent := s.StartSubmitting(primes, tasks, 25, 90*time.Second)
	l.repeatOutages(rng)
	s.Must(<-sent)
	s.AwaitVerified(tasks)
	h := l.stopAndCheck()
	s.CheckOutputs(h, tasks)
	s.CheckWorkersKeptTasks(h)
}

// TestOrchestratorAndLogServerKilled kills the orchestrator alone, and then together with its log
// server. Each time, the restarted orchestrator must recover its open work from the remote log.
func TestOrchestratorAndLogServerKilled(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	s, l := openWithLogServer(t)
	rng := site.Rand(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(rng, 120)
	sent := s.StartSubmitting(primes, tasks, 10, 60*time.Second)
	time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond) // Kill at a random moment.
	s.Server.Kill()
	s.Start()
	time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
	s.Server.Kill()
	l.Kill()
	started := make(chan struct{})
	go func() { // Start the log server late, so that the orchestrator has to wait for it.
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

// TestSubmitAndStopDuringLogOutage checks that, while the log is unavailable, submissions fail
// quickly with Unavailable and the orchestrator can be shut down.
func TestSubmitAndStopDuringLogOutage(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	s, l := openWithLogServer(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	l.Kill()
	s.Poll("submissions fail quickly with Unavailable", func() bool {
		begin := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(20*time.Second))
		defer cancel()
		res, err := s.Jobs.SubmitJobs(ctx, site.NewSubmitRequest(primes, "away", []*site.Task{{Low: 1, High: 1000}}, nil))
		return unavailable(res, err) && time.Since(begin) < site.Scale(3*time.Second)
	})
	s.Stop() // A graceful shutdown must succeed without the log.
	l.start()
	s.Start()
	tasks := []*site.Task{{Low: 1, High: 1000}}
	s.Must(s.SubmitWithRetry(t.Context(), primes, tasks, 1))
	s.AwaitVerified(tasks)
	s.CheckOutputs(l.stopAndCheck(), tasks)
}

// unavailable reports whether a submission failed with the code Unavailable.
func unavailable(res *operatorv1.SubmitJobsResponse, err error) bool {
	if err != nil {
		return connect.CodeOf(err) == connect.CodeUnavailable
	}
	return len(res.Jobs) == 1 && connect.Code(res.Jobs[0].Code) == connect.CodeUnavailable
}
