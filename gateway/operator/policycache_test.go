package operator

import (
	"context"
	"iter"
	"testing"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// blockingLog blocks each read until the test releases it.
type blockingLog struct {
	events.Log
	begun, open chan struct{}
}

func (l blockingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	l.begun <- struct{}{}
	<-l.open
	return l.Log.Read(ctx, stream, span)
}

// A caller that arrives while the policy is being reloaded waits for the new policy.
func TestPolicyCacheWaitsForReload(t *testing.T) {
	log := blockingLog{memlog.New(), make(chan struct{}, 10), make(chan struct{})}
	c := &policyCache{log: log}
	go func() { log.open <- struct{}{} }()
	if err := c.load(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-log.begun
	p := policy.Default()
	p.MaxFuel = 7
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte("x")), Command: &eventv1.Command{}}, []events.Fact{&eventv1.PolicyChanged{Policy: p}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Append(t.Context(), policyAddress.Stream(), events.Absent, drafts...); err != nil {
		t.Fatal(err)
	}
	c.invalidate()
	got := make(chan uint64, 2)
	ask := func() {
		now, err := c.current(t.Context())
		if err != nil {
			t.Error(err)
		}
		got <- now.policy.GetMaxFuel()
	}
	go ask()
	<-log.begun
	go ask()
	close(log.open)
	for range 2 {
		if fuel := <-got; fuel != 7 {
			t.Errorf("a caller got a policy with max_fuel %d, want 7", fuel)
		}
	}
}
