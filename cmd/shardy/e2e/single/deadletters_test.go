package single

import (
	"encoding/hex"
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// countOutcomes parses the output of dlq requeue or dlq discard and counts the jobs by outcome.
func countOutcomes(t *testing.T, r site.Result) map[string]int {
	t.Helper()
	n := map[string]int{}
	for line := range strings.Lines(r.Out) {
		var o struct{ ID, Done string }
		if err := json.Unmarshal([]byte(line), &o); err != nil || len(o.ID) != 26 {
			t.Fatalf("%v: %s", err, line)
		}
		n[o.Done]++
	}
	return n
}

// awaitDeadLetters waits until the given jobs are dead-lettered and checks the reason.
func awaitDeadLetters(s *site.Site, reason eventv1.DeadLetterReason, ids ...string) {
	s.Helper()
	open := map[string]bool{}
	for _, id := range ids {
		open["job-"+id] = true
	}
	s.AwaitEvent("the jobs are dead-lettered", 0, []string{"JobDeadLettered"}, func(e *site.Event) bool {
		if f := e.Fact.(*eventv1.JobDeadLettered); open[e.Stream] && f.Reason != reason {
			s.Errorf("%s was dead-lettered for the unexpected reason %s: %s", e.Stream, f.Reason, f.Detail)
		}
		delete(open, e.Stream)
		return len(open) == 0
	})
}

func signalAll(workers []*site.Worker, sig syscall.Signal) {
	for _, w := range workers {
		w.Signal(sig)
	}
}

// TestDeadLettersAreRequeuedAndEdited creates dead letters in three ways: unresponsive workers,
// invalid input and too little fuel. After a bulk requeue or an edit, all of the jobs must be
// verified, and the log must pass an audit.
func TestDeadLettersAreRequeuedAndEdited(t *testing.T) {
	soaktest.Only(t)
	s := site.Open(t, site.QuickPolicy())
	workers := s.StartWorkers(2, "--sandboxes", "2") // A long chunk must not block the other chunk.
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())

	// Both workers are paused, and each job has only one attempt. Each worker is sent the four
	// replicas for which it has credits, and no more until it responds.
	signalAll(workers, process.Suspend)
	overrides := site.ShortTimeouts()
	overrides.MaxAttempts = 1
	lost := site.SmallTasks(site.Rand(t), 4)
	s.Submit(primes, "lost", lost, overrides)
	var ids []string
	for _, x := range lost {
		ids = append(ids, x.ID)
	}
	awaitDeadLetters(s, eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED, ids...)
	signalAll(workers, process.Resume)
	s.Poll("the dry run finds all dead letters", func() bool {
		r := s.RunJSON(0, "dlq", "requeue", "--all", "--reason-code", "delivery_exhausted", "--dry-run")
		return countOutcomes(t, r)["would_be_requeued"] == len(lost)
	})
	r := s.RunJSON(0, "dlq", "requeue", "--all", "--reason-code", "delivery_exhausted", "--reason", "the workers are back", "--yes")
	if n := countOutcomes(t, r)["requeued"]; n != len(lost) {
		t.Errorf("requeued %d of %d", n, len(lost))
	}
	s.RunJSON(0, append([]string{"job", "watch", "--timeout", site.Timeout(50 * time.Second).String()}, ids...)...)

	// The module fails in two jobs: one has invalid input, and the other has too little fuel.
	good := site.Task{Low: 1000, High: 9000}
	needsFuel := site.Task{Low: 2000, High: 8000}
	bad := submitFailingJob(s, primes, s.WriteFile("bad", []byte("fifteen bytes..")), "1000000000")
	outOfFuel := submitFailingJob(s, primes, s.WriteFile("hungry", needsFuel.Chunk()), "1000")
	fixed := s.WriteFile("good", good.Chunk())
	s.CheckState("dead_lettered", "job", "describe", outOfFuel)
	s.RunJSON(4, "dlq", "edit", outOfFuel, "--fuel-limit", "1000", "--reason", "the same")
	var dryRun, edited struct{ ID string }
	s.RunJSON(0, "dlq", "edit", bad, "--input", fixed, "--dry-run").JSON(t, &dryRun)
	s.RunJSON(0, "dlq", "edit", bad, "--input", fixed, "--reason", "the right input").JSON(t, &edited)
	if dryRun.ID != edited.ID {
		t.Errorf("the dry run predicted job %s, but the edit created %s", dryRun.ID, edited.ID)
	}
	good.ID = edited.ID
	s.RunJSON(0, "dlq", "edit", outOfFuel, "--fuel-limit", "2e9", "--reason", "more fuel").JSON(t, &edited)
	needsFuel.ID = edited.ID
	s.RunJSON(0, "job", "watch", good.ID, needsFuel.ID, "--timeout", site.Timeout(50*time.Second).String())
	s.CheckState("discarded", "job", "describe", bad)
	if r := s.MustRun("dlq", "payload", bad); r.Out != "fifteen bytes.." {
		t.Errorf("the payload is %q", r.Out)
	}

	repaired := repairPipelineChunk(s, primes, workers)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, append(lost, &good, &needsFuel, repaired))
	if h.Counts["JobRequeued"] != len(lost) || h.Counts["JobDiscarded"] != 3 || h.Counts["ChunksReopened"] != 1 {
		t.Errorf("unexpected event counts: %v", h.Counts)
	}
	s.CheckLog()
}

// submitFailingJob submits a job through the command line, waits until it is dead-lettered because
// its module fails, and returns its ID.
func submitFailingJob(s *site.Site, module []byte, input, fuel string) string {
	s.Helper()
	id := s.RunForID("job", "submit", hex.EncodeToString(module), "--input", input, "--fuel", fuel, "--min-tier", "1")
	awaitDeadLetters(s, eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, id)
	return id
}

// repairPipelineChunk edits a dead-lettered chunk of a pipeline while another chunk keeps the stage
// open. It returns the task of the edited chunk.
func repairPipelineChunk(s *site.Site, module []byte, workers []*site.Worker) *site.Task {
	s.Helper()
	// This chunk runs for several seconds, so it outlasts the next steps.
	long := &site.Task{Low: 10_000_000, High: 10_000_000 + 6*site.LongTaskWidth}
	repaired := &site.Task{Low: 50, High: 6000}
	ref := func(data []byte) *eventv1.BlobRef {
		res, err := s.Modules.PutBlob(s.Context(), &operatorv1.PutBlobRequest{Data: data})
		s.Must(err)
		return res.Ref
	}
	res, err := s.Pipelines.SubmitPipeline(s.Context(), &operatorv1.SubmitPipelineRequest{
		Spec: &eventv1.PipelineSpec{Name: "mended", MaxFailures: 1, Stages: []*eventv1.StageSpec{{Template: &eventv1.JobSpec{
			Module: module, FuelLimit: 100_000_000_000, MinTier: 1, Output: &eventv1.OutputSpec{MaxBytes: 1 << 10},
		}}}},
		Chunks: []*eventv1.BlobRef{ref([]byte("no input at all")), ref(long.Chunk())},
	})
	s.Must(err)
	var deadStream string
	s.AwaitEvent("the replicas agree on the failure", 0, []string{"RefereeRequested", "JobSubmitted"}, func(e *site.Event) bool {
		if f, ok := e.Fact.(*eventv1.JobSubmitted); ok && f.Spec.Pipeline == res.Id && f.Spec.Chunk == 0 {
			deadStream = e.Stream
		}
		_, agreed := e.Fact.(*eventv1.RefereeRequested)
		return agreed && e.Stream == deadStream
	})
	// Keep the long chunk open. The referee may compute it for the sample before it confirms the failure.
	signalAll(workers, process.Suspend)
	awaitDeadLetters(s, eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, strings.TrimPrefix(deadStream, "job-"))
	var edited struct{ ID string }
	s.RunJSON(0, "dlq", "edit", strings.TrimPrefix(deadStream, "job-"), "--input", s.WriteFile("whole", repaired.Chunk()), "--reason", "mended").JSON(s.T, &edited)
	signalAll(workers, process.Resume)
	s.RunJSON(0, "pipeline", "watch", res.Id, "--timeout", site.Timeout(50*time.Second).String())
	if r := s.MustRun("pipeline", "output", res.Id); r.Out != string(repaired.Answer())+string(long.Answer()) {
		s.Errorf("the pipeline's output is %x", r.Out)
	}
	repaired.ID = edited.ID
	return repaired
}
