package gateway_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestSilentNewcomersDelayNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		for range 30 {
			r.introduce(t, honestProfile())
		}
		synctest.Wait()
		begin := time.Now()
		m := r.introduce(t, honestProfile()).answerChallenges(rightAnswer)
		if m.GetAdmitted().GetTier() != 2 || time.Since(begin) > time.Second {
			t.Errorf("got %v after %s", m, time.Since(begin))
		}
	})
}

func TestWorkerBeyondTheBudgetStartsInTheFirstTier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.Benchmark.Parallel = 1 })
		r.introduce(t, honestProfile()).answerChallenges(rightAnswer)
		before := r.challenges.n.Load()
		w := r.introduce(t, gpuProfile())
		first := w.answerChallenges(withOutput).GetAdmitted()
		if n := r.challenges.n.Load() - before; first.GetTier() != 1 || n != 2 {
			t.Fatalf("got %v after %d challenges", first, n)
		}
		begin := time.Now()
		full := w.answerChallenges(withOutput).GetAdmitted()
		if full.GetTier() != 2 || full.GetProven().GetGpuMops() == 0 || time.Since(begin) > 3*time.Second {
			t.Errorf("got %v after %s", full, time.Since(begin))
		}
	})
}

func TestRecheckInALargeFleetWaitsForTheFirstTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { d.Orchestrator = weighingHost{d.Orchestrator.(*fakeHost)} })
		profile := honestProfile()
		profile.Cores = 1
		w := r.introduce(t, profile)
		w.measureInTier1()
		w.offer(8)
		time.Sleep(9 * time.Second)
		w.expectCredits(8)
		w.expectTier(2)
	})
}

// blockedChallenges never has a challenge, and closes the channel when its caller gives up.
type blockedChallenges chan struct{}

func (c blockedChallenges) Take(ctx context.Context, _ eventv1.ChallengeKind, _ uint64) (gateway.Challenge, error) {
	<-ctx.Done()
	close(c)
	return gateway.Challenge{}, ctx.Err()
}

func TestDepartedWorkerStopsWaitingForAChallenge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		abandoned := make(blockedChallenges)
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { d.Challenges = abandoned })
		w := r.introduce(t, honestProfile())
		synctest.Wait()
		_ = w.conn.Close()
		select {
		case <-abandoned:
		case <-time.After(time.Second):
			t.Error("the challenge is still wanted")
		}
	})
}

func TestWorkerIsAdmittedSoonAfterItsMachineWasBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		free := time.Now().Add(130 * time.Second)
		m := r.introduce(t, honestProfile()).answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			a := rightAnswer(q)
			if time.Now().Before(free) {
				a.Failure = "busy"
			}
			return a
		})
		if m.GetAdmitted().GetTier() != 2 || time.Since(free) > 9*time.Second {
			t.Errorf("got %v after %s", m, time.Since(free))
		}
	})
}
