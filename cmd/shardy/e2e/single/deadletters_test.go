package single

import (
	"encoding/hex"
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// outcomes reads what dlq requeue and dlq discard print.
func outcomes(t *testing.T, r site.Result) map[string]int {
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

// dead waits until each of these jobs is a dead letter for the reason.
func dead(s *site.Site, why eventv1.DeadLetterReason, ids ...string) {
	s.Helper()
	open := map[string]bool{}
	for _, id := range ids {
		open["job-"+id] = true
	}
	s.Until("the jobs are dead letters", 0, []string{"JobDeadLettered"}, func(e *site.Seen) bool {
		if f := e.Fact.(*eventv1.JobDeadLettered); open[e.Stream] && f.Reason != why {
			s.Errorf("%s died of %s: %s", e.Stream, f.Reason, f.Detail)
		}
		delete(open, e.Stream)
		return len(open) == 0
	})
}

func signal(crew []*site.Worker, sig syscall.Signal) {
	for _, w := range crew {
		w.Signal(sig)
	}
}

// TestDeadLettersComeBack: jobs die because nobody answers, because their input is wrong and because their fuel is too
// little. Requeued together, or edited, all of them are verified, and the log that says so stands an audit.
func TestDeadLettersComeBack(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	crew := s.StartWorkers(2, "--sandboxes", "2") // a chunk that lasts must not hold up the one beside it
	primes := s.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())

	// Nobody answers: both workers stand still, and one attempt is all there is. They are handed as much as they have asked
	// for, four replicas each, and nothing more until they answer.
	signal(crew, syscall.SIGSTOP)
	wish := site.Hurried()
	wish.MaxAttempts = 1
	lost := site.Small(site.Rand(t), 4)
	s.Submit(primes, "lost", lost, wish)
	var ids []string
	for _, x := range lost {
		ids = append(ids, x.ID)
	}
	dead(s, eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED, ids...)
	signal(crew, syscall.SIGCONT)
	s.Poll("the dry run finds all", func() bool {
		r := s.Want(0, "dlq", "requeue", "--all", "--reason-code", "delivery_exhausted", "--dry-run")
		return outcomes(t, r)["would_be_requeued"] == len(lost)
	})
	r := s.Want(0, "dlq", "requeue", "--all", "--reason-code", "delivery_exhausted", "--reason", "the workers are back", "--yes")
	if n := outcomes(t, r)["requeued"]; n != len(lost) {
		t.Errorf("requeued %d of %d", n, len(lost))
	}
	s.Want(0, append([]string{"job", "watch", "--timeout", site.Timeout(50 * time.Second).String()}, ids...)...)

	// The module fails: one input is not what it takes, one job has too little fuel.
	good := site.Task{Low: 1000, High: 9000}
	hungry := site.Task{Low: 2000, High: 8000}
	bad := died(s, primes, s.File("bad", []byte("fifteen bytes..")), "1000000000")
	poor := died(s, primes, s.File("hungry", hungry.Chunk()), "1000")
	fixed := s.File("good", good.Chunk())
	s.State("dead_lettered", "job", "describe", poor)
	s.Want(4, "dlq", "edit", poor, "--fuel-limit", "1000", "--reason", "the same")
	var would, did struct{ ID string }
	s.Want(0, "dlq", "edit", bad, "--input", fixed, "--dry-run").JSON(t, &would)
	s.Want(0, "dlq", "edit", bad, "--input", fixed, "--reason", "the right input").JSON(t, &did)
	if would.ID != did.ID {
		t.Errorf("the dry run said %s, the edit made %s", would.ID, did.ID)
	}
	good.ID = did.ID
	s.Want(0, "dlq", "edit", poor, "--fuel-limit", "2e9", "--reason", "more fuel").JSON(t, &did)
	hungry.ID = did.ID
	s.Want(0, "job", "watch", good.ID, hungry.ID, "--timeout", site.Timeout(50*time.Second).String())
	s.State("discarded", "job", "describe", bad)
	if r := s.OK("dlq", "payload", bad); r.Out != "fifteen bytes.." {
		t.Errorf("the payload is %q", r.Out)
	}

	whole := mendedPipeline(s, primes, crew)
	s.Stop()
	h := s.History()
	s.Judge(h, append(lost, &good, &hungry, whole))
	if h.Counts["JobRequeued"] != len(lost) || h.Counts["JobDiscarded"] != 3 || h.Counts["ChunksReopened"] != 1 {
		t.Errorf("records %v", h.Counts)
	}
	s.Sound()
}

// died submits a job over the command line, which is dead-lettered because its module fails.
func died(s *site.Site, module []byte, input, fuel string) string {
	s.Helper()
	id := s.Submitted("job", "submit", hex.EncodeToString(module), "--input", input, "--fuel", fuel, "--min-tier", "1")
	dead(s, eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, id)
	return id
}

// mendedPipeline edits a chunk of a pipeline while another one keeps its stage running. It returns the edited chunk.
func mendedPipeline(s *site.Site, module []byte, crew []*site.Worker) *site.Task {
	s.Helper()
	long := &site.Task{Low: 10_000_000, High: 10_000_000 + 6*site.LastingWidth} // some seconds: it outlives the test's next steps
	whole := &site.Task{Low: 50, High: 6000}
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
	var letter string
	s.Until("the chunk is dead", 0, []string{"JobDeadLettered", "JobSubmitted"}, func(e *site.Seen) bool {
		if f, ok := e.Fact.(*eventv1.JobSubmitted); ok && f.Spec.Pipeline == res.Id && f.Spec.Chunk == 0 {
			letter = e.Stream
		}
		_, dead := e.Fact.(*eventv1.JobDeadLettered)
		return dead && e.Stream == letter
	})
	signal(crew, syscall.SIGSTOP) // the long chunk stays open while the other is edited
	var did struct{ ID string }
	s.Want(0, "dlq", "edit", strings.TrimPrefix(letter, "job-"), "--input", s.File("whole", whole.Chunk()), "--reason", "mended").JSON(s.T, &did)
	signal(crew, syscall.SIGCONT)
	s.Want(0, "pipeline", "watch", res.Id, "--timeout", site.Timeout(50*time.Second).String())
	if r := s.OK("pipeline", "output", res.Id); r.Out != string(whole.Answer())+string(long.Answer()) {
		s.Errorf("the pipeline's output is %x", r.Out)
	}
	whole.ID = did.ID
	return whole
}
