package orchestrator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/node"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerNode is the subset of *node.Node that the API uses.
type ledgerNode interface {
	Submit(ctx context.Context, tx []byte) (ledger.Hash, error)
	Status() node.Status
}

// ledgerAPI adapts the chain and the ledger node to operator.Ledger.
type ledgerAPI struct {
	chain   *chain.Chain
	first   ledger.Hash // hash of the header of block 0
	node    ledgerNode
	key     []byte                              // this orchestrator's public key
	genesis string                              // path of the genesis file
	settled func() *operatorv1.SettlementStatus // nil if settlement is disabled; MUST NOT block
}

var _ operator.Ledger = ledgerAPI{}

func (l ledgerAPI) State() ledger.State { return l.chain.State() }

func (l ledgerAPI) Block(height uint64) (operator.LedgerBlock, error) {
	b, err := l.chain.At(height)
	return operator.LedgerBlock{Hash: b.Hash, Block: b.Block, Receipts: b.Receipts}, ledgerAPIError(err)
}

func (l ledgerAPI) Prove(key ledger.Hash) (header, certificate []byte, proof *ledgerv1.TrieProof, err error) {
	header, certificate, proof, err = l.chain.Prove(key)
	return header, certificate, proof, ledgerAPIError(err)
}

func (l ledgerAPI) Changes(after uint64, limit int) ([]*ledgerv1.ValidatorsProof, bool, error) {
	proofs, more, err := l.chain.Changes(after, limit)
	return proofs, more, ledgerAPIError(err)
}

func (l ledgerAPI) Check(encoded []byte) (ledger.Checked, error) { return l.chain.Check(encoded) }

// Submit passes a transaction to the node. A transaction that is already in a block counts as
// successfully submitted.
func (l ledgerAPI) Submit(ctx context.Context, encoded []byte) error {
	_, err := l.node.Submit(ctx, encoded)
	if r, ok := errors.AsType[*node.Refusal](err); ok {
		if r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED {
			return nil
		}
		return &operator.LedgerRefusal{Code: r.Code, Detail: r.Detail}
	}
	return ledgerAPIError(err)
}

func (l ledgerAPI) Find(id ledger.Hash) (operator.LedgerOutcome, error) {
	at, err := l.chain.Find(id)
	return operator.LedgerOutcome(at), ledgerAPIError(err)
}

func (l ledgerAPI) Await(ctx context.Context, id ledger.Hash) (operator.LedgerOutcome, error) {
	at, err := l.chain.Await(ctx, id)
	return operator.LedgerOutcome(at), ledgerAPIError(err)
}

// Genesis returns the genesis after checking it against the header of block 0. It reads the file on
// every call, since calls are rare.
func (l ledgerAPI) Genesis() ([]byte, error) {
	encoded, err := written.File(l.genesis, ledger.MaxGenesisBytes)
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	first, err := l.chain.Block(0)
	if err != nil {
		return nil, ledgerAPIError(err)
	}
	h, err := light.ParseHeader(l.chain.ID(), first.Block.Header)
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	if sum := sha256.Sum256(encoded); !bytes.Equal(sum[:], h.Parent) {
		return nil, fmt.Errorf("genesis: the file has hash %x, but the chain started from %x", sum, h.Parent)
	}
	return encoded, nil
}

func (l ledgerAPI) Standing() operator.LedgerStatus {
	s := l.node.Status()
	c := &operatorv1.ConsensusStatus{
		Role: string(s.Role), Leader: s.Leader, Pending: uint64(max(s.Pending, s.Waiting)), Restarts: s.Restarts, Key: l.key,
		PendingSeconds: s.PendingAge.Seconds(), Stalled: s.Stalled, Awaited: s.Awaited, NotVoting: s.NotVoting,
	}
	if s.Failure != nil {
		c.Failure = s.Failure.Error()
	}
	out := operator.LedgerStatus{Genesis: l.first, Low: s.Low, Snapshot: s.Snapshot, Consensus: c}
	if l.settled != nil {
		out.Settlement = l.settled()
	}
	return out
}

// ledgerAPIError wraps an error of the chain or the node with the corresponding error of the API.
func ledgerAPIError(err error) error {
	for _, pair := range []struct{ theirs, ours error }{
		{chain.ErrNotFound, operator.ErrNotOnLedger},
		{chain.ErrPruned, operator.ErrLedgerPruned},
		{node.ErrFull, operator.ErrLedgerFull},
		{chain.ErrClosed, operator.ErrLedgerDown},
		{chain.ErrFailed, operator.ErrLedgerDown},
		{node.ErrClosed, operator.ErrLedgerDown},
		{node.ErrFailed, operator.ErrLedgerDown},
	} {
		if errors.Is(err, pair.theirs) {
			return fmt.Errorf("%w: %w", pair.ours, err)
		}
	}
	return err
}

// dashboardLedger adapts the API's ledger and mesh calls, including their errors, to the
// dashboard's interfaces.
type dashboardLedger struct {
	api   *operator.API
	chain *chain.Chain
}

var (
	_ dashboard.Ledger = dashboardLedger{}
	_ dashboard.Mesh   = dashboardLedger{}
)

func (s dashboardLedger) Height() uint64 { return s.chain.Height() }

// Await waits until the chain has reached height. It reads nothing from disk, because a new block
// is delivered from memory. If the block has been pruned in the meantime, the chain is past it and
// Await returns nil.
func (s dashboardLedger) Await(ctx context.Context, height uint64) error {
	if height <= s.chain.Height() {
		return nil
	}
	_, err := s.chain.Follow(height).Next(ctx)
	if errors.Is(err, chain.ErrPruned) {
		return nil
	}
	return err
}

func (s dashboardLedger) ListBlocks(ctx context.Context, req *operatorv1.ListBlocksRequest) (*operatorv1.ListBlocksResponse, error) {
	return callForDashboard(ctx, s.api.ListBlocks, req)
}

func (s dashboardLedger) GetBlock(ctx context.Context, req *operatorv1.GetBlockRequest) (*operatorv1.GetBlockResponse, error) {
	return callForDashboard(ctx, s.api.GetBlock, req)
}

func (s dashboardLedger) ListTransactions(ctx context.Context, req *operatorv1.ListTransactionsRequest) (*operatorv1.ListTransactionsResponse, error) {
	return callForDashboard(ctx, s.api.ListTransactions, req)
}

func (s dashboardLedger) GetTransaction(ctx context.Context, req *operatorv1.GetTransactionRequest) (*operatorv1.GetTransactionResponse, error) {
	return callForDashboard(ctx, s.api.GetTransaction, req)
}

func (s dashboardLedger) GetLedger(ctx context.Context, req *operatorv1.GetLedgerRequest) (*operatorv1.GetLedgerResponse, error) {
	return callForDashboard(ctx, s.api.GetLedger, req)
}

func (s dashboardLedger) GetProof(ctx context.Context, req *operatorv1.GetProofRequest) (*operatorv1.GetProofResponse, error) {
	return callForDashboard(ctx, s.api.GetProof, req)
}

func (s dashboardLedger) ListAccounts(ctx context.Context, req *operatorv1.ListAccountsRequest) (*operatorv1.ListAccountsResponse, error) {
	return callForDashboard(ctx, s.api.ListAccounts, req)
}

func (s dashboardLedger) GetMesh(ctx context.Context, req *operatorv1.GetMeshRequest) (*operatorv1.GetMeshResponse, error) {
	return callForDashboard(s.api.ViewTenants(ctx, nil), s.api.GetMesh, req)
}

func callForDashboard[Req, Res any](ctx context.Context, method func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	res, err := method(ctx, req)
	return res, dashboardError(err)
}
