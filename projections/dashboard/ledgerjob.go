package dashboard

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// settlementProperty returns the ledger status of one of this orchestrator's jobs. It reads at most
// three state keys: the job's settlement, its escrow and the cursor of the ranges.
// It returns nil if there is nothing to show.
func (lr *ledgerReader) settlementProperty(ctx context.Context, j *readmodel.Job) *property {
	if lr.Ledger == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ref := &operatorv1.JobPlace{Orchestrator: lr.ownKey(ctx), Job: j.ID}
	if len(ref.Orchestrator) == 0 {
		return nil
	}
	of := withQuery(linkTransactions(), "job", j.ID)
	settled, escrow := &ledgerv1.Settled{}, &ledgerv1.Escrow{}
	if lr.readValue(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Settled{Settled: ref}}, settled) && len(settled.GetChecksum()) == sha256.Size {
		return &property{"Ledger", linkCell("settled in block "+formatCount(settled.GetHeight()), linkBlock(settled.GetHeight()))}
	}
	if lr.readValue(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Escrow{Escrow: ref}}, escrow) {
		c := linkCell(formatMoney(escrow.GetAmount())+" in escrow", of)
		if escrow.GetRefundAt() > 0 {
			return &property{"Ledger", c.withDetail("refunded at block " + formatCount(escrow.GetRefundAt()))}
		}
		return &property{"Ledger", c.withDetail("since block " + formatCount(escrow.GetOpened()))}
	}
	if j.Verdict == nil {
		return nil
	}
	cursor := &ledgerv1.Cursor{}
	request := &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Cursor{Cursor: ref.Orchestrator}}
	if lr.readValue(ctx, request, cursor) && j.Verdict.GetAtUs() <= cursor.GetTimeUs() {
		c := linkCell("settled in a range", linkAccount(ref.Orchestrator))
		return &property{"Ledger", c.withDetail("unless the job earns nothing, or its payment is held or forfeited")}
	}
	return &property{"Ledger", linkCell("not settled", of).withDetail("the settlement is pending, was rejected or forfeited, or has been pruned from the ledger")}
}
