package host

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// joiningGate cannot read the log when it sees the first vote.
type joiningGate struct{ failed atomic.Bool }

func (*joiningGate) Enter(string, []events.Fact) func() { return nil }

func (g *joiningGate) Check(_ context.Context, _ string, facts []events.Fact) (func(), error) {
	if _, vote := facts[0].(*eventv1.ReplicaReturned); vote && !g.failed.Swap(true) {
		return nil, events.ErrUnavailable
	}
	return func() {}, nil
}

func TestVoteSurvivesAReadErrorOfTheGate(t *testing.T) {
	t.Parallel()
	gate := new(joiningGate)
	inBubble(t, "", func(c *Config) { c.Gate = gate }, func(f *fixture, _ *heldLog) {
		f.onDeliver = func(task actors.Task) { f.finish(task, "right") }
		f.addWorkers(2)
		f.submit(1)
		f.expectDecided(1, 10*time.Second)
		if !gate.failed.Load() {
			f.t.Error("the gate saw no vote")
		}
	})
}
