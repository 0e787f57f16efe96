package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Errors returned by a Node. For an invalid transaction, Submit returns the errors of package
// ledger.
var (
	ErrClosed = errors.New("node: closed")
	ErrFailed = errors.New("node: stopped after a fatal error")
	ErrFull   = errors.New("node: too many pending transactions")
)

// Refusal is an error that carries the receipt code with which the next block would reject a
// transaction or evidence.
type Refusal struct {
	Code   ledgerv1.ReceiptCode
	Detail string
}

// Error implements error.
func (r *Refusal) Error() string {
	if r.Detail != "" {
		return fmt.Sprintf("node: the next block would refuse it: %s: %s", r.Code, r.Detail)
	}
	return fmt.Sprintf("node: the next block would refuse it: %s", r.Code)
}

// errFeesExceedBalance is returned if the sender cannot pay a transaction's fee in addition to
// those of its pending transactions.
var errFeesExceedBalance = &Refusal{
	Code: ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE, Detail: "the fees of the sender's pending transactions use up its balance",
}

// Submit accepts a transaction and returns its ID. While the process runs, the node resubmits it
// until it is committed or expires. Submitting a pending transaction again has no effect;
// submitting a committed one returns its ID and a *Refusal. If the engine's pool is full, Submit
// blocks until there is capacity or ctx is done.
func (n *Node) Submit(ctx context.Context, tx []byte) (ledger.Hash, error) {
	switch {
	case n.failure.Load() != nil:
		return ledger.Hash{}, ErrFailed
	case n.ctx.Err() != nil:
		return ledger.Hash{}, ErrClosed
	}
	c, err := n.chain.Check(tx)
	if err != nil {
		return ledger.Hash{}, fmt.Errorf("node: submit: %w", err)
	}
	s := n.chain.State()
	if code := s.Screen(c); code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		return c.ID(), &Refusal{Code: code}
	}
	fresh, err := n.pool.add(c, affordableFees(s, c.Body().Sender))
	// The sender's pending transactions may just have been committed, so remove those from the pool
	// and retry.
	if errors.Is(err, errFeesExceedBalance) {
		n.pool.sweep(s, c.Body().Sender)
		fresh, err = n.pool.add(c, affordableFees(s, c.Body().Sender))
	}
	if err != nil || !fresh {
		return c.ID(), err
	}
	if err := n.offer(ctx, c); err != nil {
		n.pool.drop(c.ID())
		return c.ID(), err
	}
	n.gossip(c)
	return c.ID(), nil
}

// isValidator reports whether this orchestrator is a validator for the next block.
func (n *Node) isValidator() bool { return light.Member(n.chain.Validators(), n.key) }

// offer passes a transaction to the engine if this node is a validator. If the engine is
// restarting, resubmitLoop passes it on later.
func (n *Node) offer(ctx context.Context, c ledger.Checked) error {
	e := n.engine.Load()
	if e == nil || !n.isValidator() {
		return nil
	}
	err := e.Submit(ctx, c.Encoded())
	switch {
	case err == nil:
		n.pool.markOffered(c.ID(), e)
		return nil
	case errors.Is(err, consensus.ErrFull):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case errors.Is(err, consensus.ErrClosed):
		return nil
	}
	return fmt.Errorf("node: submit: %w", err)
}

// gossip broadcasts a transaction if any peer would receive it. Otherwise the transaction would be
// marked as gossiped although it reached no one.
func (n *Node) gossip(c ledger.Checked) {
	if !n.mesh.HasTransactionPeers() {
		return
	}
	switch err := n.mesh.Submit(c.Encoded()); {
	case err == nil:
		n.pool.markGossiped(c.ID(), time.Now())
	case errors.Is(err, mesh.ErrBusy) || errors.Is(err, mesh.ErrClosed) || errors.Is(err, mesh.ErrNotNow):
	default:
		n.log.Warn("cannot gossip a transaction", "error", err)
	}
}

// resubmitLoop resubmits pending transactions until they are committed: to each new engine while
// this node is a validator, and by gossip. A validator gossips too, because it may not be allowed to
// vote yet, and then waits for a block that only the others can make.
func (n *Node) resubmitLoop(ctx context.Context) {
	tick := time.NewTicker(n.cfg.Heartbeat)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-n.pool.wake:
		case <-ctx.Done():
			return
		}
		n.pool.sweep(n.chain.State(), nil)
		n.watchProgress()
		n.updateVoted()
		if n.isValidator() {
			n.offerAll(ctx)
		}
		if !n.mesh.HasTransactionPeers() {
			continue
		}
		var txs [][]byte
		for _, c := range n.pool.takeForGossip(time.Now().Add(-mesh.RepeatAfter), 8*mesh.MaxBatch) {
			txs = append(txs, c.Encoded())
		}
		if len(txs) == 0 {
			continue
		}
		if err := n.mesh.PublishTransactions(ctx, txs); err != nil && ctx.Err() == nil {
			n.log.Debug("cannot gossip pending transactions", "count", len(txs), "error", err)
		}
	}
}

// offerAll passes the current engine every pending transaction that it has not yet received.
func (n *Node) offerAll(ctx context.Context) {
	e := n.engine.Load()
	if e == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat)
	defer cancel()
	for _, c := range n.pool.notOfferedTo(e) {
		if err := n.offer(ctx, c); err != nil {
			return // Retry at the next tick.
		}
	}
}

// salt returns random bytes that make a transaction's ID unique.
func salt() []byte {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails
	return b
}
