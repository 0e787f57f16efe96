package blocksync

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// CatchUp brings the chain up to the height of its peers and returns the new height. It installs a
// snapshot if the missing blocks are no longer available or the chain is very far behind, and
// otherwise fetches blocks. It returns ErrNoTarget if no peer reports a height.
func (c *Client) CatchUp(ctx context.Context) (uint64, error) { return c.catchUp(ctx, c.targets) }

// CatchUpWithHighest is like CatchUp, but aims at the greatest height that any peer claims. It serves a node whose
// validators may have lost blocks that a follower still has.
func (c *Client) CatchUpWithHighest(ctx context.Context) (uint64, error) {
	return c.catchUp(ctx, func(ctx context.Context) ([]statusReport, uint64) {
		reports := c.statuses(ctx, c.ranks.sort(c.allPeers(), time.Now()))
		if len(reports) == 0 {
			return nil, 0
		}
		return reports, reports[0].status.Height
	})
}

func (c *Client) catchUp(ctx context.Context, targets func(context.Context) ([]statusReport, uint64)) (uint64, error) {
	for {
		reports, target := targets(ctx)
		if ctx.Err() != nil {
			return c.chain.Height(), context.Cause(ctx)
		}
		if len(reports) == 0 {
			return c.chain.Height(), ErrNoTarget
		}
		height := c.chain.Height()
		if target <= height {
			return height, nil
		}
		var snapshotErr error
		if c.wantsSnapshot(height, target, reports) {
			if snapshotErr = c.joinBySnapshot(ctx); snapshotErr == nil {
				continue // Fetch the blocks that follow the snapshot.
			}
			c.cfg.Log.Warn("cannot sync from a snapshot", "height", height, "error", snapshotErr)
		}
		err := c.syncBlocks(ctx, target)
		// If the peers that claimed to have the blocks did not serve them, fall back to a snapshot.
		if errors.Is(err, ErrNobody) && snapshotErr == nil && c.cfg.Dir != "" {
			if snapshotErr = c.joinBySnapshot(ctx); snapshotErr == nil {
				continue
			}
		}
		if err != nil {
			return c.chain.Height(), errors.Join(err, snapshotErr)
		}
		return c.chain.Height(), nil
	}
}

// targets returns the peers' status reports and the height to sync to. It asks the validators. If
// too few of them respond, it asks all peers, because a joining node may know only an outdated
// validator set. A falsely reported height cannot corrupt the chain, because only certified blocks
// are accepted.
func (c *Client) targets(ctx context.Context) ([]statusReport, uint64) {
	validators, faults := c.validators()
	reports := c.statuses(ctx, c.ranks.sort(validators, time.Now()))
	if len(reports) > faults {
		return reports, reports[faults].status.Height
	}
	reports = c.statuses(ctx, c.ranks.sort(c.allPeers(), time.Now()))
	if len(reports) == 0 {
		return nil, 0
	}
	return reports, reports[min(faults, len(reports)-1)].status.Height
}

// wantsSnapshot reports whether syncing by blocks is impossible or would take too long.
func (c *Client) wantsSnapshot(height, target uint64, reports []statusReport) bool {
	if c.cfg.Dir == "" {
		return false
	}
	byBlocks := false
	for _, r := range reports {
		byBlocks = byBlocks || r.status.LowHeight <= height+1 && r.status.Height > height
	}
	return !byBlocks || target-height >= c.cfg.SnapshotBehind
}

// syncBlocks fetches ranges of blocks up to height to. The chain accepts each range as a whole, so
// signatures are verified in parallel and a range costs one fsync.
func (c *Client) syncBlocks(ctx context.Context, to uint64) error {
	l := &blockCursor{c: c, next: c.chain.Height() + 1}
	return c.tryPeers(ctx, l, to, func(ctx context.Context, id peer.ID, l *blockCursor, to uint64) error {
		return c.pipeline(ctx, id, l, to)
	})
}

// pipeline syncs from one peer until it fails or height to is reached. It fetches the next range
// while the chain accepts the current one.
func (c *Client) pipeline(ctx context.Context, id peer.ID, l *blockCursor, to uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type fetched struct {
		blocks []*ledgerv1.CertifiedBlock
		err    error
	}
	ranges := make(chan fetched)
	go func() {
		defer close(ranges)
		for next := l.next; next <= to; {
			var f fetched
			f.err = c.fetch(ctx, id, next, min(MaxRange, to-next+1), func(b *ledgerv1.CertifiedBlock) error {
				f.blocks = append(f.blocks, b)
				return nil
			})
			next += uint64(len(f.blocks))
			select {
			case ranges <- f:
			case <-ctx.Done():
				return
			}
			if f.err != nil {
				return
			}
		}
	}()
	defer func() {
		cancel()
		for range ranges { // Wait for the goroutine to exit.
		}
	}()
	for f := range ranges {
		n, err := c.chain.Accept(ctx, f.blocks)
		l.next += uint64(n)
		switch {
		case err == nil:
		case errors.Is(err, chain.ErrRefused) || errors.Is(err, chain.ErrGap) || errors.Is(err, chain.ErrFork):
			return fmt.Errorf("%w: %w", ErrLiar, err)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		default:
			return fmt.Errorf("%w: %w", errAccept, err)
		}
		if f.err != nil {
			return f.err
		}
	}
	return nil
}
