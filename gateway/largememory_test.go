package gateway_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestLargeMemoryIsProvenOnceAModuleNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.PingInterval = time.Hour })
		p := honestProfile()
		p.MaxAllocationBytes = 3584 << 20
		expect := func(w *scriptedWorker, mebibytes uint64) {
			t.Helper()
			if m := w.answerChallenges(rightAnswer); m.GetAdmitted().GetProven().GetMemoryBytes() != mebibytes<<20 {
				t.Fatalf("got %v, want an admission with %d MiB", m, mebibytes)
			}
		}
		admit := func(mebibytes uint64) {
			r.host.announce(actors.Address{Room: actors.ModuleType, ID: "m"}, &eventv1.ModuleAdmitted{MemoryBytes: mebibytes << 20})
		}
		w := r.introduce(t, p)
		expect(w, 512)
		admit(600)
		expect(w, 1024)
		admit(3000) // Without support for blocks, a worker's release is too old for more than 2 GiB.
		expect(w, 2048)
		expect(r.introduce(t, p), 2048)
	})
}

func TestLargeMemoryIsProvenForAWaitingJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var h *demandHost
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			c.PingInterval = time.Hour
			h = withDemand(d, dispatch.Demand{})
		})
		p := honestProfile()
		p.MaxAllocationBytes = 2 << 30
		w := r.introduce(t, p)
		for _, want := range []uint64{512 << 20, 2 << 30} {
			if m := w.answerChallenges(rightAnswer); m.GetAdmitted().GetProven().GetMemoryBytes() != want {
				t.Fatalf("got %v, want an admission with %d bytes", m, want)
			}
			h.demand.Store(&dispatch.Demand{Higher: true, LargeMemory: 1536 << 20})
		}
	})
}

// sizeAsFuel lets a scripted worker read the size of a challenge from its fuel limit.
type sizeAsFuel struct{ gateway.Challenges }

func (s sizeAsFuel) Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	c, err := s.Challenges.Take(ctx, kind, size)
	c.FuelLimit = size
	return c, err
}

func TestMemoryIsProvenSoonAfterLongTasksHaveFreedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var h *demandHost
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			c.PingInterval = time.Hour
			h = withDemand(d, dispatch.Demand{})
			d.Challenges = sizeAsFuel{d.Challenges}
		})
		p := honestProfile()
		p.MaxAllocationBytes = 2 << 30
		w := r.introduce(t, p)
		w.answerChallenges(rightAnswer)
		h.demand.Store(&dispatch.Demand{Higher: true, LargeMemory: 1536 << 20})
		freed := time.Now().Add(6 * time.Hour)
		w.conn.SetReadDeadline(freed.Add(30 * time.Minute))
		for proven := uint64(0); proven < 2<<30; {
			m, _, err := w.read()
			if err != nil {
				t.Fatalf("the worker has proven %d bytes: %v", proven, err)
			}
			proven = max(proven, m.GetAdmitted().GetProven().GetMemoryBytes())
			if c := m.GetBenchmarkChallenge(); c != nil {
				a := rightAnswer(c)
				isLarge := c.GetKind() == eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY && c.GetFuelLimit() > 512<<20
				if time.Now().Before(freed) && !c.GetPrepare() && isLarge {
					a = &workerv1.BenchmarkAnswer{Nonce: c.GetNonce(), Failure: "running tasks occupy the memory"}
				}
				w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_BenchmarkAnswer{BenchmarkAnswer: a}})
			}
		}
	})
}
