package gateway_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// The worker keeps its credits during the first challenge, and its tier unless every challenge is slow.
func TestSlowWorkerIsMeasuredAgainWhileItWorks(t *testing.T) {
	t.Parallel()
	const slow = 2 * time.Second // This is too slow even for tier 1.
	for name, c := range map[string]struct {
		slowAnswers int
		failure     string
		tier        uint32
	}{
		"busy moment": {3, "", 2},
		"always slow": {100, "", 1},
		"cannot run":  {100, "time limit exceeded", 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newPipeRig(t, fastRetries)
			w, _ := r.join(t, nil)
			r.host.announce(actors.WorkerAddress(w.public()), &eventv1.BenchmarkRequested{})
			answers := 0
			m := w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
				if answers == 0 {
					w.expectCredits(8)
				}
				a := rightAnswer(q)
				if !q.GetPrepare() {
					if answers++; answers <= c.slowAnswers {
						time.Sleep(slow)
						a.Failure = c.failure
					}
				}
				return a
			})
			if m.GetAdmitted().GetTier() != c.tier || answers != min(c.slowAnswers+1, 8) {
				t.Errorf("%s: got %v after %d answers", name, m, answers)
			}
			w.expectCredits(8)
			w.completeTask("job")
		})
	}
}

// A recheck that the worker cannot run leaves its earlier results valid.
func TestFailedRecheckKeepsTheTier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, fastRetries)
		w := r.introduce(t, honestProfile())
		first := w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			time.Sleep(500 * time.Millisecond)
			return rightAnswer(q)
		})
		again := w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			if q.GetPrepare() {
				return rightAnswer(q)
			}
			return &workerv1.BenchmarkAnswer{Nonce: q.GetNonce(), Failure: "time limit exceeded"}
		})
		if first.GetAdmitted().GetTier() != 1 || again.GetAdmitted().GetTier() != 1 || countFacts[*eventv1.AdmissionRejected](r.host) != 0 {
			t.Errorf("got %v, then %v", first, again)
		}
	})
}

// slowBenchmarkRunner takes as long for a challenge as a machine just above the minimum of tier 2.
type slowBenchmarkRunner struct{ reverseRunner }

func (m *slowBenchmarkRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	time.Sleep(130 * time.Millisecond)
	return m.reverseRunner.Run(ctx, t)
}

func TestDistanceDoesNotLowerTheTier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		a := (&link{delay: 150 * time.Millisecond}).startAgent(t, r, func(c *agent.Config) { c.Runner = new(slowBenchmarkRunner) })
		time.Sleep(10 * time.Second) // The memory of tier 2 is tested after the admission.
		if w := r.host.waitReady(t, a.PublicKey()); w.Tier != 2 || w.MFlops > 2100 {
			t.Errorf("tier %d with %d MFLOPS", w.Tier, w.MFlops)
		}
	})
}

// finishWhilePaused expects that the worker receives no new tasks, and returns the result of m after a
// time that would spoil any challenge that had been sent.
func (w *scriptedWorker) finishWhilePaused(m *workerv1.TaskAssign) {
	w.t.Helper()
	time.Sleep(3 * time.Second)
	w.expectCredits(0)
	w.sendResult(w.result(m, []byte("out")), []byte("out"))
}

// holdTask gives the worker a task, which it acknowledges.
func (w *scriptedWorker) holdTask() *workerv1.TaskAssign {
	w.t.Helper()
	m, _ := w.assign("held", w.rig.spec(w.t, []byte("held")))
	w.ack(m)
	return m
}

// answerNextChallenge answers up to and including the next timed challenge, for which it takes the given time.
func (w *scriptedWorker) answerNextChallenge(takes time.Duration) {
	w.t.Helper()
	for timed := false; !timed; {
		m, _ := w.await("challenge", func(m *workerv1.FromOrchestrator) bool { return m.GetBenchmarkChallenge() != nil })
		q := m.GetBenchmarkChallenge()
		if timed = !q.GetPrepare(); timed {
			time.Sleep(takes)
		}
		w.sendMessage(answerMessage(rightAnswer(q)))
	}
}

func (w *scriptedWorker) expectTier(tier uint32) {
	w.t.Helper()
	if m := w.answerChallenges(rightAnswer); m.GetAdmitted().GetTier() != tier {
		w.t.Fatalf("got %v, want tier %d", m, tier)
	}
	w.expectCredits(8)
}

// The first challenge waits behind the worker's task, so the second is sent when the task is done.
func TestSlowChallengeIsRepeatedWithoutTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, fastRetries)
		w, _ := r.join(t, nil)
		m := w.holdTask()
		r.host.announce(actors.WorkerAddress(w.public()), &eventv1.BenchmarkRequested{})
		w.answerNextChallenge(2 * time.Second)
		w.finishWhilePaused(m)
		w.expectTier(2)
	})
}

func TestWorkerThatIsNeverIdleKeepsItsTier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) { fastRetries(c, d); c.Benchmark.Wait = 4 * time.Second })
		w, _ := r.join(t, nil)
		w.holdTask()
		r.host.announce(actors.WorkerAddress(w.public()), &eventv1.BenchmarkRequested{})
		m := w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			if !q.GetPrepare() {
				time.Sleep(2 * time.Second)
			}
			return rightAnswer(q)
		})
		if m.GetAdmitted().GetTier() != 2 {
			t.Errorf("got %v", m)
		}
		w.expectCredits(8)
	})
}

func TestBacklogDoesNotPreventARecheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) { fastRetries(c, d); c.Benchmark.Look = time.Second })
		profile := honestProfile()
		profile.Cores = 1
		w := r.introduce(t, profile)
		first := w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			time.Sleep(500 * time.Millisecond)
			return rightAnswer(q)
		})
		if first.GetAdmitted().GetTier() != 1 {
			t.Fatalf("got %v", first)
		}
		w.offer(8)
		r.host.waitReady(t, w.public())
		w.finishWhilePaused(w.holdTask())
		w.expectTier(2)
	})
}

func TestRecheckNeedsOnlyOneFreeCore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w := r.joinBelowClaim(t, 0)
		r.host.waitReady(t, w.public())
		w.holdTask()
		w.expectTier(2)
		if n := countFacts[*eventv1.AssignmentStripped](r.host); n > 0 {
			t.Errorf("the worker lost %d tasks", n)
		}
	})
}

// The worker cannot run the repeated challenge, and its earlier results have expired by then.
func TestExpiredBenchmarkIsRepeatedWithoutTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			fastRetries(c, d)
			policy := proto.CloneOf(d.Admission())
			policy.ProofTtlS = 1
			d.Admission = func() *eventv1.AdmissionPolicy { return policy }
		})
		w, _ := r.join(t, nil)
		m := w.holdTask()
		w.failRemeasurementAfter(2 * time.Second)
		w.finishWhilePaused(m)
		w.expectTier(2)
	})
}

// failRemeasurementAfter requests a benchmark after the delay, and fails its first challenge.
func (w *scriptedWorker) failRemeasurementAfter(delay time.Duration) {
	w.t.Helper()
	time.Sleep(delay)
	w.rig.host.announce(actors.WorkerAddress(w.public()), &eventv1.BenchmarkRequested{})
	q, _ := w.await("challenge", func(m *workerv1.FromOrchestrator) bool { return m.GetBenchmarkChallenge() != nil })
	w.sendMessage(answerMessage(&workerv1.BenchmarkAnswer{Nonce: q.GetBenchmarkChallenge().GetNonce(), Failure: "busy"}))
}

func slowAnswer(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
	time.Sleep(500 * time.Millisecond)
	return rightAnswer(q)
}

// measureInTier1 answers a benchmark slowly, and expects the lowest tier.
func (w *scriptedWorker) measureInTier1() {
	w.t.Helper()
	if m := w.answerChallenges(slowAnswer); m.GetAdmitted().GetTier() != 1 {
		w.t.Fatalf("got %v, want tier 1", m)
	}
}

// joinBelowClaim connects a worker that measures in tier 1 in its benchmark and in the given number
// of rechecks.
func (r *rig) joinBelowClaim(t *testing.T, rechecks int) *scriptedWorker {
	t.Helper()
	w := r.introduce(t, honestProfile())
	for range 1 + rechecks {
		w.measureInTier1()
	}
	w.offer(8)
	return w
}

func TestRechecksContinueWithGrowingPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			fastRetries(c, d)
			c.PingInterval = time.Hour // A scripted worker answers pings only while it reads.
		})
		r.dialer = new(link).dialer(t, r)
		w := r.joinBelowClaim(t, 0)
		begin := time.Now()
		for range 12 {
			w.measureInTier1()
		}
		last := time.Now()
		time.Sleep(20 * time.Second) // The next pause is between a half and the whole of 4,096 times 10 ms.
		w.expectCredits(8)
		w.expectTier(2)
		if pause := time.Since(last); pause > 42*time.Second {
			t.Errorf("the pause was %s, after rechecks for %s", pause, last.Sub(begin))
		}
	})
}

func TestRecoveryRestartsTheRechecks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, fastRetries)
		w := r.joinBelowClaim(t, 7)
		w.expectTier(2)
		r.host.announce(actors.WorkerAddress(w.public()), &eventv1.BenchmarkRequested{})
		w.measureInTier1()
		w.expectTier(2)
	})
}
