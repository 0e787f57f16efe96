package gateway_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/gateway"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// demandHost is a fakeHost whose demand the test sets.
type demandHost struct {
	*fakeHost
	demand   atomic.Pointer[dispatch.Demand]
	withheld atomic.Pointer[string]
}

func (h *demandHost) DemandFor(context.Context, dispatch.Worker) (dispatch.Demand, error) {
	return *h.demand.Load(), nil
}

func (h *demandHost) WorkerWithheld(_ []byte, reason string) { h.withheld.Store(&reason) }

// withDemand makes a rig's host report a demand, as the real one does.
func withDemand(d *gateway.Deps, demand dispatch.Demand) *demandHost {
	h := &demandHost{fakeHost: d.Orchestrator.(*fakeHost)}
	h.demand.Store(&demand)
	d.Orchestrator = h
	return h
}

// joinWithDemand connects a worker that measures below its claim, in a benchmark of 1.5 seconds.
func joinWithDemand(t *testing.T, demand dispatch.Demand) (*scriptedWorker, *demandHost) {
	var h *demandHost
	r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
		c.PingInterval = time.Hour // A scripted worker answers pings only while it reads.
		h = withDemand(d, demand)
	})
	r.dialer = new(link).dialer(t, r)
	begin := time.Now()
	w := r.joinBelowClaim(t, 0)
	if took := time.Since(begin).Round(100 * time.Millisecond); took != 1500*time.Millisecond {
		t.Fatalf("the benchmark took %s", took)
	}
	return w, h
}

func TestDemandDecidesWhenARecheckStarts(t *testing.T) {
	t.Parallel()
	for demand, rest := range map[dispatch.Demand]time.Duration{
		{Higher: true}:                time.Second,
		{}:                            4500 * time.Millisecond,
		{Current: true, Higher: true}: 4500 * time.Millisecond,
		{Current: true}:               time.Minute,
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := joinWithDemand(t, demand)
			time.Sleep(rest - 100*time.Millisecond)
			w.expectCredits(8)
			begin := time.Now()
			w.expectTier(2)
			if late := time.Since(begin); late > 3*time.Second {
				t.Errorf("%+v: the recheck was %s late", demand, late)
			}
		})
	}
}

func TestArrivingWorkInterruptsARecheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, h := joinWithDemand(t, dispatch.Demand{})
		timed := 0
		w.answerChallenges(func(q *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
			h.demand.Store(&dispatch.Demand{Current: true})
			if reason := *h.withheld.Load(); reason != "being benchmarked" {
				t.Errorf("the dispatcher has the reason %q", reason)
			}
			if !q.GetPrepare() {
				timed++
			}
			return slowAnswer(q)
		})
		if timed != 1 {
			t.Errorf("the work waited for %d challenges", timed)
		}
		w.expectCredits(8)
		h.demand.Store(&dispatch.Demand{Higher: true})
		w.expectTier(2)
	})
}
