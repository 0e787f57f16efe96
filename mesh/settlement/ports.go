package settlement

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/mesh/chain"
)

// Ledger is the chain on which jobs are settled.
type Ledger interface {
	// Submit submits an encoded SignedTransaction for ordering. If the transaction is invalid in
	// any block, the error MUST wrap ledger.ErrMalformed, ErrTooLarge, ErrEvidence, ErrSignature or
	// ErrChain; no other error may wrap these. Submit MAY lose a transaction that it has accepted,
	// and MUST accept the same bytes again.
	Submit(ctx context.Context, encoded []byte) (ledger.Hash, error)
	// State returns the state after the last block known locally.
	State() ledger.State
	// Follow returns the blocks starting at height from, in order.
	Follow(from uint64) Blocks
	// Genesis returns the genesis hash, which distinguishes chains with the same ID.
	Genesis() ledger.Hash
}

// Blocks is a stream of committed blocks, used by one goroutine at a time. *chain.Follower
// implements it.
type Blocks interface {
	// Next waits for the next block. It returns chain.ErrPruned if that block is no longer stored.
	Next(ctx context.Context) (chain.Committed, error)
	// Skip advances to the oldest stored block and returns its height.
	Skip() uint64
}

// Submitter is the part of a node that accepts transactions.
type Submitter interface {
	Submit(ctx context.Context, encoded []byte) (ledger.Hash, error)
}

// On returns a Ledger that reads from c and submits through s.
func On(c *chain.Chain, s Submitter) Ledger { return onChain{c, s} }

type onChain struct {
	chain *chain.Chain
	Submitter
}

func (o onChain) State() ledger.State       { return o.chain.State() }
func (o onChain) Follow(from uint64) Blocks { return o.chain.Follow(from) }
func (o onChain) Genesis() ledger.Hash      { return o.chain.Status().Genesis }

// Log is the part of the event log that Open needs to check that the state file belongs to the log.
// If history may be dropped from the log, it MUST also be a logread.StreamReader.
type Log interface {
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
}

// Referee computes a job on the orchestrator's own machine and returns the consensus checksum of
// the result. It returns ErrBudget while its budget is exhausted, and any other error if this job
// cannot be computed now.
type Referee func(ctx context.Context, job string) (checksum [32]byte, err error)

// ErrBudget is returned by a Referee that has no compute budget at the moment.
var ErrBudget = errors.New("the referee has no budget left")
