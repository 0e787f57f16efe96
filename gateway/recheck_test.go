package gateway_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// The worker keeps its credits while it is measured again, and its tier unless every challenge is slow.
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
				w.expectCredits(8)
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
		if w := r.host.waitReady(t, a.PublicKey()); w.Tier != 2 || w.MFlops > 2100 {
			t.Errorf("tier %d with %d MFLOPS", w.Tier, w.MFlops)
		}
	})
}
