package settlement

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// acknowledgeScene has paid the workers 3 and 4 for the jobs a, b and c, and 5 and 6 for the job foreign.
func acknowledgeScene(t *testing.T) *history {
	h := newHistory(t, t.TempDir(), false)
	h.s.config.Streams = h.log
	h.switchRules()
	for _, job := range []string{"a", "b", "c"} {
		h.complete(job, "", 3, 4)
	}
	h.ticks = time.Now().UnixMicro() // The log stamps its records with the real clock.
	h.complete("foreign", "", 5, 6)
	h.settleAll()
	h.clock = h.clock.Add(time.Minute)
	return h
}

// ask sends each list of jobs in the name of worker 3, twice with a pause, and compares the acknowledged jobs.
func (h *history) ask(want []string, lists ...[]string) {
	for range 2 {
		for _, jobs := range lists {
			h.s.Acknowledge(context.Background(), pub(3), jobs)
			h.settleAll()
		}
		h.clock = h.clock.Add(askInterval)
	}
	got := slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
	got = slices.DeleteFunc(got, func(job string) bool { return !h.chain.State().Acknowledged(pub(0), job) })
	if !slices.Equal(got, want) {
		h.t.Fatalf("the ledger acknowledges %q, want %q", got, want)
	}
}

func TestWorkersOfEarlierReleasesGetAcknowledgements(t *testing.T) {
	h := acknowledgeScene(t)
	h.ask([]string{"a"}, []string{"cancelled", "a", "b"})
	before := h.chain.submits
	h.ask(nil, []string{"c"})
	if h.chain.submits != before {
		t.Error("a second request without a payment cost a fee")
	}
}

func TestOnlyTheWorkersPublicJobsAreAcknowledged(t *testing.T) {
	h := acknowledgeScene(t)
	inPool := submitted("in-pool")
	inPool.Spec.Pool = "lab"
	h.write("job-in-pool", inPool)
	h.write(actors.SlotAddress("in-pool", 0).Stream(), worked("in-pool", 0, 3, 1)...)
	h.ask(nil, []string{"any text"}, []string{"foreign"}, []string{"in-pool"})
	h.ask([]string{"b"}, []string{"b", "c"})
}

func TestStrangerCannotWasteAnAcknowledgement(t *testing.T) {
	t.Run("busy worker", func(t *testing.T) {
		h := acknowledgeScene(t)
		h.submit("open", "")
		h.work("open", 3, 1)
		h.s.Acknowledge(t.Context(), pub(3), []string{"a", "c"})
		h.settleAll()
		h.s.Acknowledge(t.Context(), pub(3), []string{"b", "open"})
		h.s.Acknowledge(t.Context(), pub(3), []string{"a", "c"})
		h.settleAll()
		if !h.chain.State().Acknowledged(pub(0), "b") {
			t.Error("the worker's own request was not granted at once")
		}
	})
	t.Run("idle worker", func(t *testing.T) {
		acknowledgeScene(t).ask([]string{"b"}, []string{"a"}, []string{"b", "c"})
	})
	t.Run("stranger names the last job", func(t *testing.T) {
		acknowledgeScene(t).ask([]string{"c"}, []string{"a", "c"}, []string{"b", "c"})
	})
}
