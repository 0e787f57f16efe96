package job

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOnlyComputingIsMeasured(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		runMs               uint32
		fuel, input, output uint64
		want                uint64
	}{
		"computes":               {1000, 500_000_000, 1000, 1000, 500_000},
		"computes quickly":       {50, 500_000_000, 1000, 1000, 10_000_000},
		"short, but held up":     {200, 5_000, 1, 1, 0},
		"was not acknowledged":   {0, 500_000_000, 1000, 1000, 0},
		"dominated by output":    {1000, 500_000_000, 0, 8 * mib, 0},
		"dominated by input":     {1000, 500_000_000, 8 * mib, 0, 0},
		"computes and transfers": {1000, 1000 * mib, 4 * mib, 8 * mib, mib},
	} {
		r := &quorum.Result{RunMs: c.runMs, Fuel: c.fuel, Output: &eventv1.BlobRef{Size: c.output}}
		if got := fuelRate(r, c.input); got != c.want {
			t.Errorf("%s: %d fuel/ms, want %d", name, got, c.want)
		}
	}
}
