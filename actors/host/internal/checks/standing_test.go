package checks

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestAStrangerBecomesKnown as soon as its record says so, and not when what was looked up is old.
func TestWorkerBecomesKnownAfterEnoughChecks(t *testing.T) {
	log, key := memlog.New(), "a worker's key"
	a := newStandings(log)
	to, fact := actors.WorkerAddress([]byte(key)), &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Agreed: 12, ChecksPassed: allowance.KnownAt}}
	known := func() bool {
		a.lookUp(t.Context(), key)
		return a.isKnown([]byte(key))
	}
	if known() {
		t.Fatal("nobody has checked it")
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
		t.Error("a record without checks is no reason to look again")
	}
	a.observe(to, []events.Fact{fact})
	if !known() {
		t.Error("still a stranger")
	}
}
