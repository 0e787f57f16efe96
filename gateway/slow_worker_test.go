package gateway_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/socket"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func answerMessage(a *workerv1.BenchmarkAnswer) *workerv1.FromWorker {
	return &workerv1.FromWorker{Kind: &workerv1.FromWorker_BenchmarkAnswer{BenchmarkAnswer: a}}
}

// works has the worker finish a task: its session goes on.
func (w *scriptedWorker) completeTask(job string) {
	w.t.Helper()
	m, _ := w.assign(job, w.rig.spec(w.t, []byte(job)))
	w.sendResult(w.result(m, []byte("out")), []byte("out"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		w.t.Fatalf("%s: %s", job, o)
	}
}

// An answer that comes late, twice, or that nobody asked for ends no session and proves nothing.
func TestLateAnswersAreSkipped(t *testing.T) {
	r := newRig(t, nil)
	w := r.dial(t, nil)
	w.hello()
	w.prove()
	w.sendMessage(answerMessage(&workerv1.BenchmarkAnswer{Nonce: []byte("of the session before")}))
	w.profile(honestProfile())
	var last *workerv1.BenchmarkAnswer
	m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		if last != nil {
			w.sendMessage(answerMessage(last)) // again, when the next question is open already
		}
		last = rightAnswer(c)
		w.sendMessage(answerMessage(last))
		return last
	})
	if m.GetAdmitted().GetTier() != 2 {
		t.Fatalf("got %v", m)
	}
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: 8}}})
	r.host.waitReady(t, w.public())
	w.sendMessage(answerMessage(last))
	w.sendMessage(answerMessage(&workerv1.BenchmarkAnswer{}))
	w.completeTask("job")
	if n := countFacts[*eventv1.ChallengeFailed](r.host); n != 0 {
		t.Fatalf("%d answers were taken for those to other questions", n)
	}
}

// A worker that carries a task over from its last session may return it before it has said what it is.
func TestResultBeforeTheProfile(t *testing.T) {
	r := newRig(t, nil)
	old, _ := r.join(t, nil)
	m, _ := old.assign("job", r.spec(t, []byte("a")))
	w := r.dial(t, old.key)
	w.hello()
	w.prove(m.GetToken())
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Fatalf("outcome %s", o)
	}
	w.profile(honestProfile())
	if m := w.answerChallenges(rightAnswer); m.GetAdmitted() == nil {
		t.Fatalf("got %v", m)
	}
}

// What a worker was asked for when it had a higher tier, it may return when it has it no more.
func TestLargeResultOfAnEarlierSession(t *testing.T) {
	r := newRig(t, nil)
	old, _ := r.join(t, nil)
	spec := r.spec(t, []byte("a"))
	spec.Output = &eventv1.OutputSpec{MaxBytes: 20 << 20}
	m, _ := old.assign("job", spec)
	w, _ := r.join(t, old.key, m.GetToken())
	out := make([]byte, 17<<20) // above the frames of tier 2
	w.sendResult(w.result(m, out), out)
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Fatalf("outcome %s", o)
	}
}

// hasty makes pauses between tests short.
func fastRetries(c *gateway.Config, _ *gateway.Deps) {
	c.Benchmark.Pause, c.Benchmark.Look, c.Benchmark.MaxRTT = 10*time.Millisecond, 10*time.Millisecond, time.Millisecond
}

// A worker that could not run a test, or was not ready for it, stays connected, hears why, and is tested again.
func TestBusyWorkerIsTestedAgain(t *testing.T) {
	r := newRig(t, fastRetries)
	w := r.dial(t, nil)
	w.hello()
	w.prove()
	w.profile(honestProfile())
	runs, told := 0, ""
	m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		a := rightAnswer(c)
		if c.GetAgain() != "" {
			told = c.GetAgain()
		}
		if !c.GetPrepare() {
			if runs++; runs <= 3 {
				return &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "time limit exceeded"}
			}
		}
		return a
	})
	if m.GetAdmitted().GetTier() != 2 {
		t.Fatalf("got %v", m)
	}
	if !strings.Contains(told, "time limit exceeded") || !strings.Contains(told, "next test") {
		t.Fatalf("told %q", told)
	}
	if connected, rejected := countFacts[*eventv1.WorkerConnected](r.host), countFacts[*eventv1.AdmissionRejected](r.host); connected != 1 || rejected != 0 {
		t.Fatalf("%d sessions, %d verdicts against it", connected, rejected)
	}
}

// The tests have an end: then the worker hears when to come back.
func TestRejectionAfterLastBenchmarkHasRetryDelay(t *testing.T) {
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		fastRetries(c, d)
		c.Benchmark.Tests, c.Benchmark.MaxPause = 3, 7*time.Second
	})
	w := r.dial(t, nil)
	w.hello()
	w.prove()
	w.profile(honestProfile())
	m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		return &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "no memory"}
	})
	if got := m.GetRejected(); got.GetRetryAfterS() != 7 || !strings.Contains(got.GetDetail(), "tested 3 times") {
		t.Fatalf("got %v", m)
	}
}

// A worker that proved less than it claims works with that, and is tested for the rest when it has nothing to do.
func TestUnprovenClaimIsRecheckedLater(t *testing.T) {
	r := newRig(t, fastRetries)
	w := r.dial(t, nil)
	w.hello()
	w.prove()
	w.profile(honestProfile())
	fail := true
	answer := func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		if fail && !c.GetPrepare() && c.GetKind() == eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY && r.passedMemoryChallenge(w) {
			fail = false
			return &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "busy"}
		}
		return rightAnswer(c)
	}
	if m := w.answerChallenges(answer); m.GetAdmitted().GetTier() != 1 {
		t.Fatalf("first %v", m)
	}
	if m := w.answerChallenges(answer); m.GetAdmitted().GetTier() != 2 {
		t.Fatalf("then %v", m)
	}
}

// proves reports whether the worker has passed a memory challenge.
func (r *rig) passedMemoryChallenge(w *scriptedWorker) bool {
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	for _, f := range r.host.facts {
		if p, ok := f.fact.(*eventv1.ChallengePassed); ok && f.to == actors.WorkerAddress(w.public()) && p.GetProven().GetMemoryBytes() > 0 {
			return true
		}
	}
	return false
}

// A worker that leaves a task unanswered gets no other before it says something.
func TestUnresponsiveWorkerGetsNoNewTasks(t *testing.T) {
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	var m *workerv1.TaskAssign
	for ack := 50 * time.Millisecond; m.GetAckTimeoutMs() == 0; ack *= 2 { // on a busy machine the time may be over before the task leaves
		job := fmt.Sprint("unanswered for ", ack)
		r.host.submit(job, r.spec(t, []byte("a")))
		r.host.assign(t, job, 0, w.public(), ack)
		got, _ := w.await("task", isAssign)
		m = got.GetTaskAssign()
	}
	time.Sleep(time.Duration(m.GetAckTimeoutMs()+10) * time.Millisecond) // the deadline that the task names
	if _, err := r.host.Do(t.Context(), actors.SlotAddress(m.GetJob(), 0), &eventv1.Command{Kind: &eventv1.Command_ExpireAck{
		ExpireAck: &eventv1.ExpireAck{Attempt: 1},
	}}); err != nil {
		t.Fatal(err)
	}
	r.host.eventually(t, "no credits", func() bool { return r.host.ready[string(w.public())].Credits == 0 })
	r.host.submit("next", r.spec(t, []byte("b")))
	r.host.dispatch(t, "next", 0, w.public()) // was on its way
	r.expectStripped(t, "next", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: []uint64{m.GetToken()}}}})
	r.host.eventually(t, "credits again", func() bool { return r.host.ready[string(w.public())].Credits == 8 })
	w.completeTask("awake")
}

// A worker that closes gets its close frame back (RFC 6455, 5.5.1).
func TestCloseIsAnswered(t *testing.T) {
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	w.conn.End(1000, "done", testTimeout)
	for {
		_, _, err := w.receive()
		if err == nil {
			continue
		}
		if code, _, ok := socket.CloseCode(err); !ok || code != 1000 {
			t.Fatalf("ended with %v", err)
		}
		return
	}
}

// A task that a leaving worker hands back is no attempt.
func TestTaskHandedBackByALeavingWorker(t *testing.T) {
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("a")))
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{Token: m.GetToken(), Detail: "stopping"}}})
	f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("job", 0), nil)
	if f.GetReason() != eventv1.StripReason_STRIP_REASON_DRAINED || f.GetCounts() {
		t.Fatalf("stripped %v", f)
	}
}

// A slow line does not make a worker look slow: neither the result's own upload counts, nor one that it waited behind.
func TestUploadTimeIsNotCountedAsRunTime(t *testing.T) {
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	out := make([]byte, 64<<10)
	first, _ := w.assign("first", r.spec(t, []byte("a")))
	second, _ := w.assign("second", r.spec(t, []byte("b")))
	begin := time.Now()
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: []uint64{first.GetToken(), second.GetToken()}}}})
	const upload = 900 * time.Millisecond
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: w.result(first, out)}})
	time.Sleep(upload)
	w.send(out)
	w.sendResult(w.result(second, []byte("x")), []byte("x"))
	for _, job := range []string{"first", "second"} {
		f := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress(job, 0), nil)
		if most := time.Since(begin) - upload/2; time.Duration(f.GetRunMs())*time.Millisecond > most {
			t.Errorf("%s ran for %d ms, at most %s are no upload", job, f.GetRunMs(), most)
		}
	}
}

// slowPool makes its first challenges for nobody: they are not ready in time.
type slowPool struct {
	gateway.Challenges
	slow atomic.Int32
}

func (p *slowPool) Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	if p.slow.Add(-1) >= 0 {
		<-ctx.Done()
		return gateway.Challenge{}, ctx.Err()
	}
	return p.Challenges.Take(ctx, kind, size)
}

// It may be the orchestrator that is busy.
func TestBenchmarkIsRetriedWhenNoChallengeIsReady(t *testing.T) {
	pool := &slowPool{}
	pool.slow.Store(2)
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		fastRetries(c, d)
		c.Benchmark.Wait = 50 * time.Millisecond
		pool.Challenges, d.Challenges = d.Challenges, pool
	})
	w := r.dial(t, nil)
	w.hello()
	w.prove()
	w.profile(honestProfile())
	if m := w.answerChallenges(rightAnswer); m.GetAdmitted() == nil {
		t.Fatalf("got %v", m)
	}
}
