package readmodel

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestCaughtFirst checks that workers that returned wrong results are listed first and that each
// worker appears once, with and without filters.
func TestCaughtFirst(t *testing.T) {
	t.Parallel()
	w := randomWorld(23, 500)
	for _, i := range []int{1, 5, 7, 8} {
		w.do(actors.WorkerAddress(w.keys[i]), &eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: &eventv1.RecordWork{
			Delta: &eventv1.Tally{Contradicted: 1, Agreed: 2},
		}}})
	}
	m := openFor(t, w.records, "", quiet)
	apply(t, m, w.records)
	for _, q := range []WorkerQuery{{}, {States: []WorkerState{WorkerConnected, WorkerBanned}}, {Tiers: []uint32{0, 1}}} {
		plain := pages(t, 3, func(p Page) ([]Worker, string, error) { q.Page = p; return m.Workers(t.Context(), q) })
		q.CaughtFirst = true
		found := pages(t, 3, func(p Page) ([]Worker, string, error) { q.Page = p; return m.Workers(t.Context(), q) })
		slices.SortStableFunc(plain, func(a, b Worker) int {
			switch x, y := Caught(a.Record), Caught(b.Record); {
			case x == y:
				return 0
			case x:
				return -1
			}
			return 1
		})
		if !slices.EqualFunc(plain, found, func(a, b Worker) bool { return bytes.Equal(a.Key, b.Key) }) {
			t.Errorf("%+v: the caught workers are not listed first", q)
		}
		if len(q.States)+len(q.Tiers) == 0 && (!Caught(found[0].Record) || Caught(found[len(found)-1].Record)) {
			t.Errorf("the test data needs both caught and other workers")
		}
	}
}

// TestLatency checks that the quantiles match the jobs' own times to about 5%.
func TestLatency(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(24, 4000)
	m := openFor(t, w.records, "", quiet)
	apply(t, m, w.records)
	var took []time.Duration
	for _, v := range pages(t, MaxPage, func(p Page) ([]Verdict, string, error) { return m.Verdicts(t.Context(), VerdictQuery{Page: p}) }) {
		if v.Kind == 1 {
			took = append(took, v.Decided.Sub(v.Submitted))
		}
	}
	slices.Sort(took)
	first, last := w.records[0].Time, w.records[len(w.records)-1].Time
	l, err := m.Latency(t.Context(), first, last.Add(time.Second))
	must(t, err)
	if len(took) < 20 || l.Jobs != uint64(len(took)) {
		t.Fatalf("%d jobs, want %d", l.Jobs, len(took))
	}
	for _, x := range []struct {
		got  time.Duration
		rank int
	}{{l.P50, (len(took) + 1) / 2}, {l.P99, (99*len(took) + 99) / 100}} {
		if want := took[x.rank-1]; x.got < want*94/100 || x.got > want*106/100 {
			t.Errorf("quantile = %v, want %v", x.got, want)
		}
	}
	if none, err := m.Latency(t.Context(), last.Add(time.Hour), last.Add(2*time.Hour)); err != nil || none != (Latency{}) {
		t.Errorf("an empty window: %+v, %v", none, err)
	}
}
