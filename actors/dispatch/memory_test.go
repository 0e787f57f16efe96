package dispatch_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func TestPlacementFollowsProvenMemory(t *testing.T) {
	const prefix = "waiting for 2 of 2 workers: 1 connected worker is of tier 2 or higher: 1 "
	m := dispatch.New(dispatch.Config{})
	s := seek("j", 0, 1)
	s.Spec.MinMemoryBytes = 2500 << 20
	m.Seek(s)
	w := worker("w")
	w.MemoryBytes = 2304 << 20
	m.Ready(w)
	expectExplanation(t, m, prefix+"with too little memory (the job needs 2500 MiB; see the worker's --memory)")
	w.ClaimedMemoryBytes = 2560 << 20
	m.Ready(w)
	expectExplanation(t, m, prefix+"offering enough memory, which a benchmark has yet to confirm")
	if placed := m.Match(0, 1_000_000, 9); len(placed) != 0 {
		t.Fatal("a claim was enough for a placement")
	}
	w.MemoryBytes = w.ClaimedMemoryBytes
	m.Ready(w)
	if placed := m.Match(0, 2_000_000, 9); len(placed) != 1 {
		t.Errorf("the worker received %d slots", len(placed))
	}
}
