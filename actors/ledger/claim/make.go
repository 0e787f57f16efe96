package claim

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Evidence is the input from which Make builds a claim.
type Evidence struct {
	Orchestrator []byte // public key
	Receipts     *workerv1.Receipts
	Result       int // index of the claimed result in Receipts
	Block        *ledgerv1.CertifiedBlock
	Results      []*ledgerv1.Receipt // the ledger's receipts for the block's transactions
	Index        int                 // index of the settlement's transaction in the block
	Action       int                 // index of the settlement among the transaction's actions
	Changes      []*ledgerv1.ValidatorsProof
	Pages        []*ledgerv1.ProvenPage // for the settlement of a range
}

// Make builds a claim. It rejects inconsistent evidence, but only Check determines whether the
// claim proves anything.
func Make(e Evidence) (*ledgerv1.Claim, error) {
	b := e.Block.GetBlock()
	txs, results := b.GetTransactions(), ledger.EncodeReceipts(e.Results)
	if e.Index < 0 || e.Index >= len(txs) || len(results) != len(txs) || e.Result < 0 || e.Action < 0 {
		return nil, fmt.Errorf("%w: transaction %d of %d, with %d receipts", ErrMalformed, e.Index, len(txs), len(results))
	}
	h, err := light.ParseHeader("", b.GetHeader())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBlock, err)
	}
	txRoot, resultRoot := seal.Root(txs), seal.Root(results)
	if !bytes.Equal(h.Transactions, txRoot[:]) || !bytes.Equal(h.Results, resultRoot[:]) {
		return nil, fmt.Errorf("%w: the transactions or receipts do not match the header of block %d", ErrInclusion, h.Height)
	}
	certificate, err := proto.MarshalOptions{Deterministic: true}.Marshal(e.Block.GetCertificate())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return &ledgerv1.Claim{
		Orchestrator: e.Orchestrator, Receipts: e.Receipts.GetBody(), Signature: e.Receipts.GetSignature(), Result: uint32(e.Result),
		Header: b.Header, Certificate: certificate, Changes: e.Changes,
		Transaction: txs[e.Index], Action: uint32(e.Action), Receipt: results[e.Index], Index: uint32(e.Index), Size: uint32(len(txs)),
		TransactionPath: seal.Path(txs, e.Index), ReceiptPath: seal.Path(results, e.Index), Pages: e.Pages,
	}, nil
}
