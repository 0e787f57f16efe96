package verify

import (
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestResultsOfAnEarlierChainAreNotOpen(t *testing.T) {
	m := chaintest.New(t, 1, 2)
	last := m.Grow(1, 1)
	row := func(after time.Duration, verdict string) *ReceiptRow {
		return &ReceiptRow{AtUs: m.State.TimeUs() + after.Microseconds(), Check: &ReceiptResult{Verdict: verdict}}
	}
	rows := []*ReceiptRow{row(-time.Second, verdictOpen), row(-time.Second, verdictUnknown), row(time.Hour, verdictOpen), row(-time.Second, "paid")}
	if err := markInherited(rows, &ledgerv1.Predecessor{Header: last.Block.Header}); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{verdictUnknown, verdictUnknown, verdictOpen, "paid"} {
		if c := rows[i].Check; c.Verdict != want || strings.Contains(c.Detail, chaintest.ChainID) != (want == verdictUnknown) {
			t.Errorf("row %d: %+v, want %s", i, c, want)
		}
	}
}
