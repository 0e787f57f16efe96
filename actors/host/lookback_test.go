package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Two workers always agree on the same wrong result, and some of those results are accepted. When
// the referee finds one, the earlier verdicts are reviewed and corrected.
func TestCaughtWorkersEarlierVerdictsAreCorrected(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var accepted []string // guarded by mu
	asked := make(chan []byte, 1024)
	f := newFixture(t, memlog.New(), func(c *Config) {
		withAllowance(c)
		c.Agreed = func(_ context.Context, worker []byte, most int) ([]string, error) {
			if most != 20 {
				return nil, errors.New("the limit differs from the policy's look-back of 20")
			}
			asked <- worker
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(accepted), nil
		}
	})
	defer f.close()
	f.onDeliver = func(task actors.Task) { f.finish(task, "wrong") }
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	corrected := 0
	next := func() (string, *eventv1.TaskVerified) {
		id := (<-f.decided).ID
		v := f.state(id).Verdict
		if v.GetCorrects() {
			corrected++
			if len(v.Contradicted) != 2 {
				t.Errorf("job %s: %v", id, v)
			}
		}
		return id, v
	}
	for n := 1; corrected < 3; n++ {
		id := f.submitWithAllowance(n)
		done, v := next()
		for done != id {
			done, v = next()
		}
		if v.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM {
			mu.Lock()
			accepted = append(accepted, id)
			mu.Unlock()
		}
	}
	for seen := map[string]bool{}; len(seen) < 2; {
		select {
		case worker := <-asked:
			seen[string(worker)] = true
		case <-time.After(testTimeout):
			t.Fatal("the verdicts of one of the two workers were not reviewed")
		}
	}
}
