package operator

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Errors that a Ledger returns, in addition to those of package ledger for invalid transactions.
var (
	// ErrNotOnLedger reports that a block or transaction does not exist, or is too old to be found.
	ErrNotOnLedger = errors.New("not on the ledger")
	// ErrLedgerPruned reports that a block exists but is no longer stored on this node.
	ErrLedgerPruned = errors.New("no longer stored on this node")
	// ErrLedgerFull reports that the queue of pending transactions is full.
	ErrLedgerFull = errors.New("too many transactions are waiting for a block")
	// ErrLedgerDown reports that this orchestrator's ledger node is shutting down or has failed.
	ErrLedgerDown = errors.New("the ledger is not available")
)

// Ledger is this orchestrator's node of the chain that it shares with other orchestrators.
type Ledger interface {
	LedgerChain
	LedgerTransactions
	LedgerStanding
}

// LedgerChain reads the local copy of the chain. Neither the caller nor the implementation may
// modify a returned value.
type LedgerChain interface {
	// State returns the state after the last block.
	State() ledger.State
	// Block returns the block at a height. It returns ErrNotOnLedger above the last block and
	// ErrLedgerPruned for a block that is no longer stored. Block 0 MUST always be available.
	Block(height uint64) (LedgerBlock, error)
	// Prove returns a proof of the value at a key of the state after the last block, with that same
	// block's header and certificate.
	Prove(place ledger.Hash) (header, certificate []byte, proof *ledgerv1.TrieProof, err error)
	// Changes returns, in order, up to limit proofs of the validator set changes after the given
	// version.
	Changes(after uint64, limit int) (proofs []*ledgerv1.ValidatorsProof, more bool, err error)
}

// LedgerTransactions validates, submits and tracks transactions.
type LedgerTransactions interface {
	// Check rejects a transaction that no block could contain, with an error of package ledger.
	Check(encoded []byte) (ledger.Checked, error)
	// Submit queues a transaction for the validators, and retains encoded. It MUST be idempotent.
	// It returns ErrLedgerFull if the queue is full, and a *LedgerRefusal if the transaction could
	// not be executed in the next block. It MAY wait for space in the queue until ctx is done.
	Submit(ctx context.Context, encoded []byte) error
	// Find returns the outcome of a recent transaction, or ErrNotOnLedger.
	Find(id ledger.Hash) (LedgerOutcome, error)
	// Await waits until a transaction is in a block. It MUST return when ctx is done.
	Await(ctx context.Context, id ledger.Hash) (LedgerOutcome, error)
}

// LedgerStanding describes this orchestrator's ledger node.
type LedgerStanding interface {
	// Genesis returns the encoded genesis.
	Genesis() ([]byte, error)
	// Standing returns the node's status. It is called often and MUST NOT block.
	Standing() LedgerStatus
}

// LedgerBlock is a block of the chain.
type LedgerBlock struct {
	Hash     ledger.Hash // hash of the header
	Block    *ledgerv1.CertifiedBlock
	Receipts []*ledgerv1.Receipt // one per transaction; empty if the block came with a snapshot
}

// LedgerOutcome is a transaction's position in the chain and its receipt.
type LedgerOutcome struct {
	Height      uint64 // height of the block
	Index       int    // index in the block
	Transaction []byte // encoded
	Receipt     *ledgerv1.Receipt
}

// LedgerStatus is the status of this orchestrator's ledger node.
type LedgerStatus struct {
	Genesis    ledger.Hash // hash of the header of block 0
	Low        uint64      // height of the oldest stored block other than genesis
	Snapshot   uint64      // height of the newest stored snapshot, or 0 if there is none
	Consensus  *operatorv1.ConsensusStatus
	Settlement *operatorv1.SettlementStatus // nil if this orchestrator does not settle jobs
}
