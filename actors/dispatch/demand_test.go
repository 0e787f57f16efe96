package dispatch_test

import (
	"strconv"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func TestDemand(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	check := func(name string, w dispatch.Worker, want dispatch.Demand) {
		t.Helper()
		if got := m.Demand(w); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
	able := worker("able")
	small := worker("small")
	small.Tier = 1
	outsider := small
	outsider.Pool = "office"
	outsider.Exclusive = true
	check("no job", able, dispatch.Demand{})
	m.Seek(seek("j", 0))
	check("a suitable job", able, dispatch.Demand{Current: true})
	check("a job of a higher tier", small, dispatch.Demand{Higher: true})
	check("a job outside the pool", outsider, dispatch.Demand{})
	m.Ready(able)
	m.Match(0, 1_000_000, 9)
	check("a running task", able, dispatch.Demand{Current: true})
	check("another's task", small, dispatch.Demand{})
}

func TestExplanationNamesTheReasonForNoCredits(t *testing.T) {
	const prefix = "waiting for 2 of 2 workers: 1 connected worker is of tier 2 or higher: 1 "
	m := dispatch.New(dispatch.Config{})
	m.Seek(seek("j", 0, 1))
	w := worker("w")
	m.Ready(w)
	m.Withheld(w.Key, "being benchmarked")
	m.Credits(w.Key, 0)
	expectExplanation(t, m, prefix+"being benchmarked")
	m.Ready(w)
	m.Credits(w.Key, 0)
	expectExplanation(t, m, prefix+"asking for no tasks (paused, on a busy machine, or objecting to the pay)")
}

func TestDemandReportsTheMemoryOfWaitingJobs(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i, c := range []struct{ job, want uint64 }{{512, 0}, {1500, 1536}, {600, 1536}, {65536, 1536}} {
		s := seek(strconv.Itoa(i), 0)
		s.Spec.MinMemoryBytes = c.job << 20
		m.Seek(s)
		if got := m.Demand(dispatch.Worker{}).LargeMemory >> 20; got != c.want {
			t.Errorf("%+v: got %d MiB", c, got)
		}
	}
}
