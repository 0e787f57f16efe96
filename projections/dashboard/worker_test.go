package dashboard

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestCardOfWorker: a graphics card is a line where one is claimed, in the worker's words and with the proven speed.
func TestWorkerGPURow(t *testing.T) {
	line := func(claim *eventv1.Profile, mops uint64) string {
		all, _ := compareClaims(&readmodel.Worker{Claim: claim, Proven: &eventv1.Proven{GpuMops: mops}})
		i := slices.IndexFunc(all, func(c comparison) bool { return c.Name == "GPU" })
		if i < 0 {
			return ""
		}
		return all[i].Claimed + "; " + all[i].Proven
	}
	acme := &eventv1.Profile{Gpu: &eventv1.Gpu{Vendor: "acme", Architecture: "one\ntwo"}}
	for _, c := range []struct {
		claim *eventv1.Profile
		mops  uint64
		want  string
	}{
		{nil, 0, ""},
		{&eventv1.Profile{}, 0, ""},
		{acme, 0, "acme / one␊two; not measured"},
		{acme, 61_000, "acme / one␊two; 61 GOPS"},
		{&eventv1.Profile{Gpu: &eventv1.Gpu{}}, 500, "–; 0.50 GOPS"},
	} {
		if got := line(c.claim, c.mops); got != c.want {
			t.Errorf("%v, %d: %q, want %q", c.claim, c.mops, got, c.want)
		}
	}
}
