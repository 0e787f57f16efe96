package ledgercmd

import (
	"fmt"
	"strings"
	"testing"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestSettlementWaitsForAValidatorThatDoesNotVote(t *testing.T) {
	text := fmt.Sprint(statusFields(&operatorv1.GetLedgerResponse{
		Consensus:  &operatorv1.ConsensusStatus{NotVoting: "it was restored"},
		Settlement: &operatorv1.SettlementStatus{Waiting: 8, Sent: 3},
	}))
	if !strings.Contains(text, "waiting for the ledger") {
		t.Error(text)
	}
}
