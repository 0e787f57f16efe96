package checks

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A worker becomes known as soon as its record shows enough checks, without waiting for its cache
// entry to expire.
func TestWorkerBecomesKnownAfterEnoughChecks(t *testing.T) {
	log, key := memlog.New(), "a worker's key"
	a := newStandings(log)
	to, fact := actors.WorkerAddress([]byte(key)), &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Agreed: 12, ChecksPassed: allowance.KnownAt}}
	known := func() bool {
		a.lookUp(t.Context(), key)
		return a.isKnown([]byte(key))
	}
	if known() {
		t.Fatal("the worker is known before any check")
	}
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte("checks"))}, []events.Fact{fact})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Append(t.Context(), to.Stream(), events.Absent, drafts...); err != nil {
		t.Fatal(err)
	}
	a.observe(to, []events.Fact{&eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Agreed: 1}}})
	if known() {
		t.Error("a record without checks invalidated the cache entry")
	}
	a.observe(to, []events.Fact{fact})
	if !known() {
		t.Error("the worker is still unknown after enough checks")
	}
}
