package faults

import (
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestOrchestratorKilledRepeatedly submits a stream of jobs and a pipeline to an orchestrator that
// is killed at random moments. Every accepted job must be verified exactly once, and the worker
// processes must reconnect without being restarted.
func TestOrchestratorKilledRepeatedly(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	rng := site.Rand(t)
	workers := s.StartWorkers(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	program := examples.NewCNN(true)
	pipeline := s.SubmitProgram(program)

	const batch = 10
	kills, batches := soaktest.Size(2, 2, 7), soaktest.Size(15, 15, 30)
	tasks := site.SmallTasks(rng, batches*batch)
	sent := s.StartSubmitting(primes, tasks, batch, 90*time.Second)
	for i := range kills {
		// The delay starts when the orchestrator begins to serve. Some kills interrupt recovery,
		// but most interrupt normal work.
		pause := time.Duration(rng.IntN(1500)) * time.Millisecond
		select {
		case <-time.After(pause):
		case <-s.Server.Done():
			t.Fatal("the orchestrator exited unexpectedly")
		}
		s.Server.Kill()
		t.Logf("kill %d, %s after the start", i+1, pause)
		if rng.IntN(2) == 0 { // Kill it again while it loads its data directory.
			s.KillDuringStartup(time.Duration(rng.IntN(200)) * time.Millisecond)
		}
		s.Start()
	}
	s.Must(<-sent)
	s.AwaitVerified(tasks)
	s.AwaitPipeline(pipeline)
	if got := s.PipelineOutput(pipeline); examples.Digest(s.Assemble(program, got)) != s.Reference(program, true) {
		t.Error("the pipeline's output is wrong")
	}
	for _, w := range workers {
		select {
		case <-w.Done():
			t.Errorf("%s exited", w.Name)
		default:
		}
	}
	s.AwaitIdle(uint32(len(workers))) // The jobs may have finished before every worker reconnected.
	s.AwaitReceipts(workers...)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	if n := s.CheckVerifiedOnce(h); n != len(tasks)+len(program.Chunks()) {
		t.Errorf("%d jobs in the log, want %d", n, len(tasks)+len(program.Chunks()))
	}
	if h.Pipelines[pipeline] != 1 {
		t.Errorf("the pipeline completed %d times", h.Pipelines[pipeline])
	}
	for _, w := range workers {
		if n := h.Connected[w.Key]; n < 2 {
			t.Errorf("%s connected %d times, want at least 2", w.Name, n)
		}
	}
	t.Logf("event counts: %v; stripped assignments: %v", h.Counts, h.Stripped)
	s.CheckLog()
}

// TestReceiptsOutlastKills kills the orchestrator while it collects results for their receipts. One worker keeps
// running, and the other is killed too.
func TestReceiptsOutlastKills(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	workers := s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 20)
	s.Submit(primes, "jobs", tasks, nil)
	s.AwaitVerified(tasks)
	s.Server.Kill()
	workers[0].Kill()
	s.Start()
	workers[0] = s.StartWorker(workers[0].Name, s.Addr)
	s.AwaitReceipts(workers...)
}

// TestWorkerLostDuringDowntimeIsShownDisconnected checks that a worker that exits while the
// orchestrator is down does not stay listed as connected.
func TestWorkerLostDuringDowntimeIsShownDisconnected(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	workers := s.StartWorkers(2)
	s.Server.Kill()
	workers[0].Kill()
	s.Start()
	s.Poll("only the killed worker is listed as disconnected", func() bool {
		disconnected := s.Shardy("worker", "list", "--state", "disconnected", "--json").Out
		connected := s.Shardy("worker", "list", "--state", "connected", "--json").Out
		return strings.Contains(disconnected, workers[0].Key) && strings.Contains(connected, workers[1].Key)
	})
}
