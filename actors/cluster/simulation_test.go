package cluster_test

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var (
	seeds = flag.Int("seeds", 1, "number of seeds to run for each scenario")
	first = flag.Uint64("seed", 1000, "first seed")
	trace = flag.Bool("trace", false, "print the membership facts and the injected faults")
)

// defaultConfig returns the configuration of most scenarios. The argument conditions sets whether
// the log can make an append conditional on the latest ShardTaken.
func defaultConfig(seed uint64, conditions bool) config {
	return config{Seed: seed, Conditions: conditions, Procs: 3, Workers: 12, JobsEvery: 150 * time.Millisecond}
}

// TestScenarios runs each fault scenario with both kinds of log. No job may be lost, end twice or
// have two live tokens, and afterwards every shard must belong to the member that Place chooses.
func TestScenarios(t *testing.T) {
	for n, st := range scenarios {
		t.Run(st.name, func(t *testing.T) {
			if st.name != "kill" {
				soaktest.SkipShort(t)
			}
			t.Parallel()
			// Outside soak runs, scenarios alternate between the two kinds of log. Both kinds run if a
			// flag asks for more seeds or for a trace.
			logKinds := []bool{true, false}
			if !soaktest.Enabled() && *seeds == 1 && !*trace {
				logKinds = logKinds[n%2:][:1]
			}
			for i := range uint64(*seeds) {
				for _, conditions := range logKinds {
					cfg := defaultConfig(*first+i, conditions)
					if *trace {
						cfg.Trace = func(line string) { t.Log(line) }
					}
					for _, wrong := range st.run(cfg).Violations {
						t.Errorf("-run 'Scenarios/%s$' -seed %d -trace (conditions %v): %s", st.name, cfg.Seed, conditions, wrong)
					}
				}
			}
		})
	}
}

// If a link flaps for an hour, membership changes must become rare, because one side stays out for
// longer each time.
func TestFlappingLinkBacksOff(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	cfg := defaultConfig(1, true)
	cfg.JobsEvery = 0
	w := newWorld(cfg)
	r := rand.New(rand.NewPCG(1, 1))
	for at := 20 * s; at < time.Hour; {
		to := at + 500*ms + upTo(r, 7500*ms)
		cutBothWays(w, 0, 1, at, to)
		at = to + 500*ms + upTo(r, 7500*ms)
	}
	before, taken := 0, 0
	for at := 10 * time.Minute; at <= time.Hour; at += 10 * time.Minute {
		w.Run(at)
		t.Logf("until %v: %d member facts, %d shards taken", at, w.MembershipFacts()-before, w.Taken-taken)
		if at > 10*time.Minute && w.MembershipFacts()-before > 60 {
			t.Errorf("%d member facts in the 10 minutes before %v", w.MembershipFacts()-before, at)
		}
		before, taken = w.MembershipFacts(), w.Taken
	}
}
