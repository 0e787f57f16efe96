package chain

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// open rebuilds the state from the newest usable snapshot, or from genesis, and the blocks after
// it.
func (c *Chain) open() error {
	genesis, err := c.readGenesis()
	if err != nil {
		return err
	}
	state, header, err := ledger.Genesis(genesis)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	c.id, c.genesis = state.Chain(), sha256.Sum256(genesis)
	doc, _ := ledger.ParseGenesis(genesis) // It was just parsed.
	if doc.Predecessor != nil {
		c.predecessor = doc.Predecessor
		c.predecessor.Entries = nil
	}
	c.genesisBlock = &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{Header: header}}
	if c.segments, err = openSegmentsIn(filepath.Join(c.cfg.Dir, "blocks"), c.genesis, c.cfg.SegmentBytes); err != nil {
		return err
	}
	if c.snapshots, err = openSnapshots(filepath.Join(c.cfg.Dir, "snapshots")); err != nil {
		return err
	}
	if err := c.openChanges(); err != nil {
		return err
	}
	v, err := c.loadBase(view{state: state, block: c.genesisBlock})
	if err != nil {
		return err
	}
	if !c.changes.reachVersion(v.state.Validators().GetVersion(), v.state.Height()) {
		if c.segments.low() == 1 { // All blocks are retained, so replaying them restores the changes.
			v = view{state: state, block: c.genesisBlock}
		} else {
			c.cfg.Log.Warn("the history of validator set changes is incomplete", "height", v.state.Height())
		}
	}
	if err := c.replay(v); err != nil {
		return err
	}
	if err := c.checkTrustedBlock(); err != nil {
		return err
	}
	return c.changes.truncateFrom(c.Height() + 1)
}

// checkTrustedBlock returns ErrFork if the stored block at the trusted height is not the trusted
// one.
func (c *Chain) checkTrustedBlock() error {
	t := c.cfg.Trusted
	if t.Height == 0 || t.Height > c.Height() {
		return nil
	}
	stored, err := c.At(t.Height)
	if err != nil {
		return nil // The block was pruned and cannot be compared.
	}
	if _, err := t.matches(t.Height, stored.Hash); err != nil {
		return fmt.Errorf("%w: %w", ErrFork, err)
	}
	return nil
}

func (c *Chain) openChanges() (err error) {
	var lost int64
	c.changes, lost, err = openChanges(filepath.Join(c.cfg.Dir, "validators"), c.genesis)
	if lost > 0 {
		c.cfg.Log.Warn("truncated an unreadable tail of the validators file", "bytes", lost)
	}
	return err
}

// loadBase returns the view from which to replay the stored blocks: the newest usable snapshot, or
// genesis. It removes the damaged snapshots that it encounters.
func (c *Chain) loadBase(genesis view) (view, error) {
	heights := c.snapshots.list()
	var bad error
	for _, h := range slices.Backward(heights) {
		if h+1 < c.segments.low() {
			break // The blocks that follow this snapshot have been pruned.
		}
		state, block, err := c.snapshots.load(c.id, h)
		if err == nil {
			state, err = state.WithGenesis(c.genesis)
		}
		if err != nil && !unusable(err) {
			return view{}, err
		}
		if err != nil {
			bad = errors.Join(bad, err)
			c.cfg.Log.Warn("removing an unreadable snapshot", "height", h, "error", err)
			if err := c.snapshots.remove(h); err != nil {
				return view{}, err
			}
			continue
		}
		if h+1 > c.segments.next { // The stored blocks end before the snapshot.
			return view{state: state, block: block}, c.segments.restart(h + 1)
		}
		return view{state: state, block: block}, nil
	}
	switch low := c.segments.low(); {
	case low == 0: // No block has been written.
		return genesis, c.segments.restart(1)
	case low > 1:
		return view{}, errors.Join(fmt.Errorf("%w: the stored blocks start at %d, and there is no usable snapshot to replay them from", ErrDamaged, low), bad)
	}
	return genesis, nil
}

// unusable reports whether err means that the snapshot is damaged, as opposed to an I/O error.
func unusable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, ErrNotFound) || errors.Is(err, ledger.ErrSnapshot)
}

// indexOldBlocks indexes the transactions of up to 1,000 blocks that end at height last. It skips
// unreadable blocks, because the state does not depend on them. It returns the receipts of block
// last, or nil if that block was installed with a snapshot.
func (c *Chain) indexOldBlocks(last uint64) (receipts []*ledgerv1.Receipt) {
	const blocks = 1000
	first := max(c.segments.low(), 1)
	if last > blocks {
		first = max(first, last-blocks+1)
	}
	for h := first; h <= last && h < c.segments.next; h++ {
		r, err := c.segments.read(h)
		var old []*ledgerv1.Receipt
		if err == nil {
			_, old, err = r.decode()
		}
		if err != nil {
			c.cfg.Log.Warn("cannot read a block from before the snapshot", "height", h, "error", err)
			continue
		}
		c.recent.addOld(h, old)
		if h == last {
			receipts = old
		}
	}
	return receipts
}

// replay executes the stored blocks after v and makes the result the current view.
func (c *Chain) replay(v view) error {
	v.receipts = c.indexOldBlocks(v.state.Height())
	const batch = 64
	for h := v.state.Height() + 1; h < c.segments.next; {
		var blocks []*ledgerv1.CertifiedBlock
		for size := 0; h < c.segments.next && len(blocks) < batch && size < 8<<20; h++ {
			r, err := c.segments.read(h)
			if err != nil {
				return err
			}
			block, _, err := r.decode()
			if err != nil {
				return err
			}
			size += r.size
			blocks = append(blocks, block)
		}
		checked, err := c.checkAll(blocks)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		for i, b := range blocks {
			next, err := v.state.Verify(b.Block.Header, checked[i])
			if err != nil {
				return fmt.Errorf("%w: %w", ErrDamaged, err)
			}
			before := v.state.Validators()
			v = view{state: next.State, block: b, receipts: next.Receipts}
			if m, changed, err := validatorChangeOf(before, v); err != nil {
				return err
			} else if changed {
				if err := c.changes.restore(m); err != nil {
					return err
				}
			}
			c.recent.add(v.state, next.Receipts)
		}
	}
	v.changed = make(chan struct{})
	c.view.Store(&v)
	return nil
}
