package dashboard

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The GPU row appears only if the worker claims a GPU. It shows the reported model and the measured
// speed.
func TestWorkerGPURow(t *testing.T) {
	t.Parallel()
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
