package dispatch

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Under the default policy, a chunk of ten minutes gets enough fuel and time on its first attempt,
// even behind another such chunk.
func TestDefaultPolicyAllowsTenMinutes(t *testing.T) {
	const ms = uint64(10 * time.Minute / time.Millisecond)
	p := policy.Default()
	m := New(Config{TransferBytesPerMs: 1})
	for _, fuelPerMs := range []uint64{100_000, 9_000_000, 30_000_000, 100_000_000} {
		if ms*fuelPerMs > p.MaxFuel {
			t.Errorf("at %d fuel/ms, max_fuel lasts only %d ms", fuelPerMs, p.MaxFuel/fuelPerMs)
		}
		for _, limit := range []uint64{ms * fuelPerMs, p.MaxFuel} {
			j := &job{terms: m.terms.termsOf(&eventv1.JobSpec{FuelLimit: limit}, p.Standard)}
			w := &worker{fuelPerMs: fuelPerMs, queuedMs: queuedMs(limit, fuelPerMs)}
			if got := m.timeouts.executionTimeoutMs(j, &slot{}, w); uint64(got) < 2*ms {
				t.Errorf("at %d fuel/ms with a limit of %d, the timeout is %d ms", fuelPerMs, limit, got)
			}
		}
	}
}

func TestDeclaredShareStretchesTimeoutsAtMostFourfold(t *testing.T) {
	m := New(Config{})
	timeout := func(run time.Duration, share uint32) uint32 {
		m.Ready(Worker{Key: []byte("w"), Tier: 1, FuelPerMs: 1, CPUShare: share})
		j := &job{terms: m.terms.termsOf(&eventv1.JobSpec{FuelLimit: uint64(run.Milliseconds())}, policy.Default().Standard)}
		return m.timeouts.executionTimeoutMs(j, &slot{}, m.roster.workers["w"])
	}
	for _, run := range []time.Duration{time.Minute, 20 * time.Minute} {
		for share, factor := range map[uint32]uint32{1: 4, 25: 4, 50: 2, 100: 1, 1 << 31: 1} {
			if got, want := timeout(run, share), factor*timeout(run, 0); got != want {
				t.Errorf("a task of %s gets %d ms at a share of %d, want %d", run, got, share, want)
			}
		}
	}
}
