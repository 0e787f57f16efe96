package node

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// announceDepth is how far behind the newest block a block may be and still be announced. Peers
// that need older blocks request them.
const announceDepth = 4

// follow processes each committed block until ctx is done. It removes the block's transactions from
// the pool, announces the block and scans it for evidence.
func (n *Node) follow(ctx context.Context, f *chain.Follower) {
	wasValidator := n.isValidator()
	for {
		b, err := f.Next(ctx)
		switch {
		case err == nil:
		case ctx.Err() != nil || errors.Is(err, chain.ErrClosed):
			return
		case errors.Is(err, chain.ErrPruned): // The chain skipped ahead to a snapshot.
			f.Skip()
			continue
		default:
			n.fail(err)
			return
		}
		ids := make([]ledger.Hash, 0, len(b.Receipts))
		for _, r := range b.Receipts {
			// Keep a transaction whose expiry height was too far ahead, because it may succeed in a
			// later block.
			if r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE {
				ids = append(ids, ledger.Hash(r.Transaction))
			}
		}
		n.pool.drop(ids...)
		if isValidator := n.isValidator(); isValidator != wasValidator {
			wasValidator = isValidator
			n.pool.notify()
		}
		n.announce(ctx, b)
		n.accuser.scanBlock(b)
	}
}

// announce publishes a block's header to peers, unless the block is old or a peer has already
// announced that height.
func (n *Node) announce(ctx context.Context, b chain.Committed) {
	if n.highestKnown.Load() >= b.Height || n.chain.Height() > b.Height+announceDepth || b.Block.GetCertificate() == nil {
		return
	}
	n.noteHeight(b.Height)
	if len(n.mesh.Host().Network().Peers()) == 0 {
		return
	}
	certificate, err := proto.Marshal(b.Block.Certificate)
	if err == nil {
		err = n.mesh.PublishAnnounce(ctx, b.Block.Block.Header, certificate)
	}
	// An error is expected for a block that changed the validator set, because the mesh verifies
	// announcements against the new set. Peers learn of that block from the next announcement.
	if err != nil && ctx.Err() == nil {
		n.log.Debug("cannot announce block", "height", b.Height, "error", err)
	}
}
