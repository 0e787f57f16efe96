package main

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func runScene(t *testing.T, s scene, jobs int) stragglerRow {
	t.Helper()
	r, err := s.run(jobs, 1)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestStalledWorkersHardlyDelayARun(t *testing.T) {
	soaktest.SkipShort(t)
	without := runScene(t, scene{workload: workloads[0], bypass: true}, 1)
	with := runScene(t, scene{workload: workloads[0], stalled: stalledWorkers, bypass: true}, 1)
	if without.Spares+without.TakeBacks > 0 || with.Seconds > 1.2*without.Seconds || with.Unpaid > 0 {
		t.Errorf("without stalled workers: %+v\nwith them: %+v", without, with)
	}
}

// Both runs of a pair have the same seed, so they differ only in what the rule changes.
func TestStragglerRuleGivesColludersNoAdvantage(t *testing.T) {
	for _, timing := range []timing{ordinary, instant, stalls} {
		s, jobs := scene{workload: workloads[1], share: 0.3, timing: timing}, soaktest.Size(200, 500, 20_000)
		off := runScene(t, s, jobs)
		s.bypass = true
		on := runScene(t, s, jobs)
		if off.Wrong == 0 || on.Wrong > off.Wrong*1.02 || timing == instant && on.Spares+on.TakeBacks > 0 || timing == stalls && on.Spares == 0 {
			t.Errorf("%s colluders\nrule off: %+v\nrule on: %+v", timing, off, on)
		}
	}
}
