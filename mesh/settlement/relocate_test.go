package settlement

import (
	"errors"
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// pad appends n events that settlement does not read.
func pad(t *testing.T, log events.Log, n int) {
	for range n {
		head, err := log.Head(t.Context())
		must(t, err)
		_, err = log.Append(t.Context(), "$padding", events.Any, events.Draft{ID: events.NewCommandID(fmt.Append(nil, head)).Event(0), Type: "$Padding"})
		must(t, err)
	}
}

// moveLog replaces the scene's log by a copy whose first record follows offset other events.
func (sc *scene) moveLog(t *testing.T, offset int) {
	copied := memlog.New()
	pad(t, copied, offset)
	for r, err := range sc.log.ReadAll(t.Context(), 0, events.Filter{}) {
		must(t, err)
		_, err = copied.Append(t.Context(), r.Stream, events.Any, r.Draft)
		must(t, err)
	}
	sc.log, sc.conf.Log, sc.conf.LogCopied = copied, copied, true
}

func TestSettlementContinuesInCopiedLog(t *testing.T) {
	const offset = 20
	for _, moved := range []int{0, offset, 2 * offset} {
		for applied := range 14 {
			sc := newScene(t, 10_000_000, nil, nil)
			pad(t, sc.log, offset)
			sc.job("a", quorum, 2, 0)
			sc.job("b", quorum, 2, 0)
			pad(t, sc.log, offset)
			sc.applyLog(applied)
			if applied == 13 { // It has processed every record, and skipped to the end.
				head, err := sc.log.Head(t.Context())
				must(t, err)
				must(t, sc.s.Apply(t.Context(), nil, head))
			}
			sc.step()
			must(t, sc.s.store())

			sc.moveLog(t, moved)
			sc.job("c", quorum, 2, 0)
			sc.start()
			sc.finish()
			sc.expectPayments(1)
			if st := sc.s.Status(); st.Paid != 3 || st.Refused+st.Unpaid > 0 {
				t.Fatalf("at offset %d after %d records: %+v", moved, applied, st)
			}
		}
	}
}

func TestCopiedLogMustHaveTheLastRecord(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("a", quorum, 2, 0)
	sc.finish()
	other := newScene(t, 5, nil, nil)
	other.job("b", quorum, 2, 0)
	sc.conf.Log, sc.conf.LogCopied = other.log, true
	if _, err := open(t.Context(), sc.conf, sc.storage, sc.now, nil); !errors.Is(err, ErrForeign) {
		t.Fatal(err)
	}
}
