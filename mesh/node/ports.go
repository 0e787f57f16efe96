package node

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/mesh"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// banDuration is how long a peer is banned for sending provably invalid blocks or snapshots.
	banDuration = 10 * time.Minute
	// poolTimeout is how long the transactions of one gossip message may wait for capacity in the
	// engine's pool.
	poolTimeout = 200 * time.Millisecond
)

// meshConfig returns the mesh configuration with this node's callbacks. The mesh may call them as
// soon as it listens, when the chain is open but the engine is not.
func (n *Node) meshConfig() mesh.Config {
	c := n.cfg.Mesh
	c.Key, c.Chain = n.cfg.Key, n.chain.ID()
	if c.Book == "" {
		c.Book = filepath.Join(n.cfg.Dir, "book")
	}
	if c.Logger == nil {
		c.Logger = n.log
	}
	c.Ports = mesh.Ports{
		CheckTransaction: n.checkGossiped,
		Transactions:     n.submitGossiped,
		Validators:       n.chain.Validators,
		Announced:        n.announced,
		Height:           n.chain.Height,
		Capacity:         c.Ports.Capacity,
		Offer:            c.Ports.Offer,
	}
	return c
}

// checkGossiped validates a transaction received by gossip. If the next block would reject the
// transaction without executing it, the error wraps mesh.ErrNotNow. That error does not penalise
// the peer, because honest nodes may be a few blocks apart.
func (n *Node) checkGossiped(tx []byte) error {
	c, err := n.chain.Check(tx)
	if err != nil {
		return err
	}
	s := n.chain.State()
	if code := s.Screen(c); code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		return fmt.Errorf("%w: %w", mesh.ErrNotNow, &Refusal{Code: code})
	}
	if !n.feeBudget.reserve(s, c) {
		return fmt.Errorf("%w: %w", mesh.ErrNotNow, errFeesExceedBalance)
	}
	return nil
}

// submitGossiped passes gossiped transactions to the engine. An observer discards them, because the
// mesh has already relayed them.
func (n *Node) submitGossiped(txs [][]byte) {
	e := n.engine.Load()
	if e == nil || !n.isValidator() {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, poolTimeout)
	defer cancel()
	for i, tx := range txs {
		if err := e.Submit(ctx, tx); err != nil {
			n.log.Debug("the engine did not accept gossiped transactions", "count", len(txs)-i, "error", err)
			return
		}
	}
}

// announced handles a block announcement whose certificate the mesh has verified.
func (n *Node) announced(a mesh.Announcement) { n.noteHeight(a.Header.Height) }

// noteHeight records that a block exists at height and informs the engine.
func (n *Node) noteHeight(height uint64) {
	for {
		h := n.highestKnown.Load()
		if height <= h {
			return
		}
		if n.highestKnown.CompareAndSwap(h, height) {
			break
		}
	}
	if e := n.engine.Load(); e != nil {
		e.Heard(height)
	}
}

// puller is the engine's consensus.Puller. It records the heights that the engine learns from peers, so
// that the node need not ask them too.
type puller struct{ n *Node }

func (p puller) Target(ctx context.Context) (uint64, error) {
	target, err := p.n.client.Target(ctx)
	p.n.noteHeight(target)
	return target, err
}

func (p puller) Pull(ctx context.Context, from, to uint64, accept func(*ledgerv1.CertifiedBlock) error) error {
	return p.n.client.Pull(ctx, from, to, accept)
}

// faultyPeer is a peer that sent provably invalid data.
type faultyPeer struct {
	id  peer.ID
	err error
}

// reportFaultyPeer is called by the block sync client and must not block.
func (n *Node) reportFaultyPeer(id peer.ID, err error) {
	select {
	case n.faultyPeers <- faultyPeer{id: id, err: err}:
	// The queue is full. The peer stays connected, but the block sync client has already banned it
	// for its own requests.
	default:
	}
}

// banFaultyPeers bans reported peers until ctx is done. A validator stays connected, because its
// votes still count and may serve as evidence.
func (n *Node) banFaultyPeers(ctx context.Context) {
	for {
		select {
		case l := <-n.faultyPeers:
			if n.mesh.IsValidator(l.id) {
				n.log.Warn("a validator sent invalid blocks", "peer", l.id, "error", l.err)
				continue
			}
			if err := n.mesh.Block(l.id, banDuration); err != nil {
				n.log.Debug("cannot close the connection to a banned peer", "peer", l.id, "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}
