package readmodel

import (
	"encoding/hex"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestWorkerSearchContinuesAfterAnEmptyPage checks a search that reaches its limit of examined
// workers before it finds a match.
func TestWorkerSearchContinuesAfterAnEmptyPage(t *testing.T) {
	t.Parallel()
	w := newWorld(func(int) int { return 0 })
	for i := range byte(5) {
		key := make([]byte, 32)
		key[0], key[1] = 0xab, i
		w.write("worker-"+hex.EncodeToString(key), &eventv1.WorkerRegistered{})
		if i == 4 {
			w.write("worker-"+hex.EncodeToString(key), &eventv1.WorkerAdmitted{Tier: 2})
			w.records[len(w.records)-1].Rev = 1
		}
	}
	m := openFor(t, w.records, "", quiet)
	apply(t, m, w.records)

	q := WorkerQuery{Search: "ab", Tiers: []uint32{2}}
	for page, want := range []int{0, 0, 1} {
		rows, next, err := m.searchWorkers(t.Context(), q, 2)
		must(t, err)
		if len(rows) != want || (next == "") != (page == 2) {
			t.Fatalf("page %d has %d workers and the token %q, want %d workers", page, len(rows), next, want)
		}
		q.After = next
	}
}
