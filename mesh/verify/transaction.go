package verify

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// BlockRequest returns a request for the block at the given height.
func BlockRequest(height uint64) *operatorv1.GetBlockRequest {
	return &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: height}}
}

// A Transaction is a decoded transaction and its ID.
type Transaction struct {
	ID   ledger.Hash
	Body *ledgerv1.Transaction
}

// DecodeTransaction decodes a signed transaction without verifying its signature.
func DecodeTransaction(encoded []byte) (Transaction, error) {
	s, t := new(ledgerv1.SignedTransaction), new(ledgerv1.Transaction)
	if proto.Unmarshal(encoded, s) != nil || proto.Unmarshal(s.Body, t) != nil {
		return Transaction{}, rejectf("%w", ledger.ErrMalformed)
	}
	return Transaction{seal.TransactionID(s.Body), t}, nil
}
