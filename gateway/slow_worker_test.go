package gateway_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/socket"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func answerMessage(a *workerv1.BenchmarkAnswer) *workerv1.FromWorker {
	return &workerv1.FromWorker{Kind: &workerv1.FromWorker_BenchmarkAnswer{BenchmarkAnswer: a}}
}

// completeTask runs one task to completion, which shows that the session still works.
func (w *scriptedWorker) completeTask(job string) {
	w.t.Helper()
	m, _ := w.assign(job, w.rig.spec(w.t, []byte(job)))
	w.sendResult(w.result(m, []byte("out")), []byte("out"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		w.t.Fatalf("%s: %s", job, o)
	}
}

// Late, repeated and unsolicited answers are ignored and do not end the session.
func TestLateAnswersAreSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w := r.dial(t, nil)
		w.hello()
		w.prove()
		w.sendMessage(answerMessage(&workerv1.BenchmarkAnswer{Nonce: []byte("of the previous session")}))
		w.profile(honestProfile())
		var last *workerv1.BenchmarkAnswer
		m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			if last != nil {
				w.sendMessage(answerMessage(last)) // Repeat the previous answer while the next challenge is open.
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
			t.Fatalf("%d answers were matched with the wrong challenge", n)
		}
	})
}

// A worker may return the result of a resumed task before it sends its profile.
func TestResultBeforeTheProfile(t *testing.T) {
	t.Parallel()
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

// A worker may return a large result that its task allows, even if the worker's current tier has a
// lower limit.
func TestLargeResultOfAnEarlierSession(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	r := newRig(t, nil)
	old, _ := r.join(t, nil)
	spec := r.spec(t, []byte("a"))
	spec.Output = &eventv1.OutputSpec{MaxBytes: 20 << 20}
	m, _ := old.assign("job", spec)
	w, _ := r.join(t, old.key, m.GetToken())
	out := make([]byte, 17<<20) // This exceeds the payload limit of tier 2.
	w.sendResult(w.result(m, out), out)
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Fatalf("outcome %s", o)
	}
}

// fastRetries shortens the delays between benchmarks.
func fastRetries(c *gateway.Config, _ *gateway.Deps) {
	c.Benchmark.Pause, c.Benchmark.Look, c.Benchmark.MaxRTT = 10*time.Millisecond, 10*time.Millisecond, time.Millisecond
}

// A worker that fails to run or prepare a challenge stays connected, receives the reason, and is
// benchmarked again.
func TestBusyWorkerIsTestedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, fastRetries)
		w := r.introduce(t, honestProfile())
		runs, reason := 0, ""
		m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			a := rightAnswer(c)
			if c.GetAgain() != "" {
				reason = c.GetAgain()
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
		if !strings.Contains(reason, "time limit exceeded") || !strings.Contains(reason, "next benchmark") {
			t.Fatalf("the reason for the retry is %q", reason)
		}
		if connected, rejected := countFacts[*eventv1.WorkerConnected](r.host), countFacts[*eventv1.AdmissionRejected](r.host); connected != 1 || rejected != 0 {
			t.Fatalf("got %d sessions and %d rejections, want 1 and 0", connected, rejected)
		}
	})
}

// The number of benchmarks is limited. After the last one, the worker is told when to reconnect.
func TestRejectionAfterLastBenchmarkHasRetryDelay(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		fastRetries(c, d)
		c.Benchmark.Tests, c.Benchmark.MaxPause = 3, 7*time.Second
	})
	w := r.introduce(t, honestProfile())
	m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		return &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "no memory"}
	})
	if got := m.GetRejected(); got.GetRetryAfterS() != 7 || !strings.Contains(got.GetDetail(), "tested 3 times") {
		t.Fatalf("got %v", m)
	}
}

// A worker that measures below its claims is admitted with the measured values, and is benchmarked
// again when it is idle.
func TestUnprovenClaimIsRecheckedLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, fastRetries)
		w := r.introduce(t, honestProfile())
		fail := true
		answer := func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			if fail && !c.GetPrepare() && c.GetKind() == eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY && r.passedMemoryChallenge(w) {
				fail = false
				return &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "busy"}
			}
			return rightAnswer(c)
		}
		if m := w.answerChallenges(answer); m.GetAdmitted().GetTier() != 1 {
			t.Fatalf("first admission: got %v", m)
		}
		if m := w.answerChallenges(answer); m.GetAdmitted().GetTier() != 2 {
			t.Fatalf("second admission: got %v", m)
		}
	})
}

// passedMemoryChallenge reports whether the worker has passed a memory challenge.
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

// The gateway answers a worker's close frame with its own (RFC 6455, section 5.5.1).
func TestCloseIsAnswered(t *testing.T) {
	t.Parallel()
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

// A task that a leaving worker returns does not count as an attempt.
func TestTaskHandedBackByALeavingWorker(t *testing.T) {
	t.Parallel()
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

// A slow connection must not make a worker appear slow. Run time excludes the upload of the result
// and of any results that were queued before it.
func TestUploadTimeIsNotCountedAsRunTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		out := make([]byte, 64<<10)
		first, _ := w.assign("first", r.spec(t, []byte("a")))
		second, _ := w.assign("second", r.spec(t, []byte("b")))
		begin := time.Now()
		w.sendAck(first.GetToken(), second.GetToken())
		const upload = 900 * time.Millisecond
		w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: w.result(first, out)}})
		time.Sleep(upload)
		w.send(out)
		w.sendResult(w.result(second, []byte("x")), []byte("x"))
		for _, job := range []string{"first", "second"} {
			f := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress(job, 0), nil)
			if most := time.Since(begin) - upload/2; time.Duration(f.GetRunMs())*time.Millisecond > most {
				t.Errorf("%s has a run time of %d ms, want at most %s", job, f.GetRunMs(), most)
			}
		}
	})
}

// slowPool blocks its first calls to Take until their context is done.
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

// A benchmark is also retried when the orchestrator is too busy to generate a challenge.
func TestBenchmarkIsRetriedWhenNoChallengeIsReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pool := &slowPool{}
		pool.slow.Store(2)
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			fastRetries(c, d)
			c.Benchmark.Wait = 50 * time.Millisecond
			pool.Challenges, d.Challenges = d.Challenges, pool
		})
		w := r.introduce(t, honestProfile())
		if m := w.answerChallenges(rightAnswer); m.GetAdmitted() == nil {
			t.Fatalf("got %v", m)
		}
	})
}
