package dashboard

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestRangeShowsItsWorkers(t *testing.T) {
	t.Parallel()
	s, m, all := newLedgerFixture(t, nil)
	body, err := proto.Marshal(&ledgerv1.RulesChangeBody{Version: uint32(ledger.RulesPerWorker)})
	if err != nil {
		t.Fatal(err)
	}
	change := &ledgerv1.RulesChange{Body: body, Approvals: m.approve(seal.RulesText(testChain, body), 0, 1, 2, 3)}
	id := m.mustCommit(m.keys[0], &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: change}})
	s.expectSafeText(linkTransaction(id, m.Height()), "Switches the ledger")

	worker := public(all.slashedWorker)
	id = m.mustCommit(m.keys[0], &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: &ledgerv1.RangeSettlement{
		Sequence: 1, Root: make([]byte, 32), Pages: 1, Last: true, Payees: []*ledgerv1.Payee{{Worker: worker, Amount: 900, Results: 3}},
		TimeUs: math.MaxInt64,
	}}})
	s.expectPage(linkTransaction(id, m.Height()), "Pays 1 worker for 3 results", "Paid workers", linkAccount(worker))
	s.expectPage(linkJob(all.unpaidJob), "settled in a range")
}
