package chain

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Accept verifies and commits blocks received from peers. They must be consecutive and extend the
// chain; blocks that are already committed are skipped. For each block it checks, in order, the
// parent hash, the certificate, the transaction root, the transactions' signatures and the result
// of execution. Blocks are written in batches, and a batch is durable before any of its blocks is
// published.
//
// Accept returns the number of leading blocks that are now in the chain, including the skipped
// ones. An error that wraps ErrRefused, ErrGap or ErrFork is caused by the next block; any other
// error is local.
func (c *Chain) Accept(ctx context.Context, blocks []*ledgerv1.CertifiedBlock) (int, error) {
	c.commit.Lock()
	defer c.commit.Unlock()
	if c.failed != nil {
		return 0, c.failed
	}
	done, err := c.skipKnown(blocks)
	for err == nil && done < len(blocks) {
		if err = ctx.Err(); err != nil {
			break
		}
		n := batchSize(blocks[done:])
		var accepted int
		accepted, err = c.accept(blocks[done : done+n])
		done += accepted
	}
	return done, err
}

// batchSize returns the number of blocks to write together. It limits the memory held by blocks
// that are verified but not yet written.
func batchSize(blocks []*ledgerv1.CertifiedBlock) int {
	size := 0
	for i, b := range blocks {
		for _, t := range b.GetBlock().GetTransactions() {
			size += len(t)
		}
		if i == 64 || size > 8<<20 {
			return max(i, 1)
		}
	}
	return len(blocks)
}

// skipKnown returns the number of leading blocks that are already committed.
func (c *Chain) skipKnown(blocks []*ledgerv1.CertifiedBlock) (int, error) {
	height := c.Height()
	for i, b := range blocks {
		h, err := light.ParseHeader(c.id, b.GetBlock().GetHeader())
		if err != nil {
			return i, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		if h.Height > height {
			return i, nil
		}
		if err := c.checkSameBlock(h.Height, b); err != nil {
			return i, err
		}
	}
	return len(blocks), nil
}

// checkSameBlock returns ErrFork if b differs from the block committed at height.
func (c *Chain) checkSameBlock(height uint64, b *ledgerv1.CertifiedBlock) error {
	stored, err := c.Block(height)
	if err != nil {
		return nil // The block was pruned, so it cannot be compared, and nothing depends on b.
	}
	if !bytes.Equal(stored.Block.Header, b.GetBlock().GetHeader()) {
		return fmt.Errorf("%w: height %d", ErrFork, height)
	}
	return nil
}

// accept verifies blocks and commits those before the first invalid one.
func (c *Chain) accept(blocks []*ledgerv1.CertifiedBlock) (int, error) {
	v := *c.view.Load()
	n, refused := c.checkLinks(v.state, blocks)
	n, refused = earlier(n, refused)(c.checkCertificates(v.state.Validators(), blocks[:n]))
	checked, err := c.checkAll(blocks[:n])
	n, refused = earlier(n, refused)(len(checked), err)
	views := make([]view, 0, n)
	for i, b := range blocks[:n] {
		next, err := c.execute(v.state, b.Block.Header, checked[i])
		if err != nil {
			refused = fmt.Errorf("%w: %w", ErrRefused, err)
			break
		}
		v = view{state: next.State, block: b, receipts: next.Receipts}
		views = append(views, v)
	}
	if err := c.append(views); err != nil {
		return 0, err
	}
	return len(views), refused
}

// earlier returns a function that merges the result of a further check with (n, err), keeping the
// one that stopped at the lower index.
func earlier(n int, err error) func(int, error) (int, error) {
	return func(m int, other error) (int, error) {
		if other != nil || m < n {
			return m, other
		}
		return n, err
	}
}

// checkLinks returns the number of leading blocks whose headers form a chain that extends s.
func (c *Chain) checkLinks(s ledger.State, blocks []*ledgerv1.CertifiedBlock) (int, error) {
	height, parent := s.Height(), s.Head()
	for i, b := range blocks {
		header := b.GetBlock().GetHeader()
		h, err := light.ParseHeader(c.id, header)
		if err != nil {
			return i, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		if h.Height != height+1 || !bytes.Equal(h.Parent, parent[:]) {
			return i, fmt.Errorf("%w: height %d with parent %x does not extend block %d with hash %x", ErrGap, h.Height, h.Parent, height, parent)
		}
		height, parent = h.Height, seal.HeaderHash(header)
		if _, err := c.cfg.Trusted.matches(height, parent); err != nil {
			return i, err
		}
	}
	return len(blocks), nil
}

// checkCertificates returns the number of leading blocks that a quorum of set has signed. If a
// block other than the first names a different validator set, it stops there without an error,
// because that set is known only after the preceding blocks are executed.
func (c *Chain) checkCertificates(set *ledgerv1.ValidatorSet, blocks []*ledgerv1.CertifiedBlock) (int, error) {
	count := len(blocks)
	for i, b := range blocks {
		if h, err := light.ParseHeader(c.id, b.Block.Header); err != nil || h.ValidatorsVersion != set.GetVersion() {
			count = max(i, 1)
			break
		}
	}
	n, err := c.firstFailure(count, func(i int) error {
		return light.VerifyCertificate(blocks[i].Block.Header, set, blocks[i].Certificate)
	})
	if err != nil {
		return n, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return n, nil
}

// checkAll checks the blocks' transactions in parallel and returns those of the blocks before the
// first invalid one.
func (c *Chain) checkAll(blocks []*ledgerv1.CertifiedBlock) ([][]ledger.Checked, error) {
	// Fast path: the consensus engine is committing a block that Propose or Verify has already
	// checked.
	if len(blocks) == 1 {
		if d, ok := c.drafts.get(blocks[0].GetBlock().GetHeader()); ok && d.hasTransactions(blocks[0].Block.Transactions) {
			return [][]ledger.Checked{d.checked}, nil
		}
	}
	good, refused := c.firstFailure(len(blocks), func(i int) error { return c.checkTransactionRoot(blocks[i].Block) })
	type txIndex struct{ block, index int }
	var indexes []txIndex
	checked := make([][]ledger.Checked, good)
	for i, b := range blocks[:good] {
		checked[i] = make([]ledger.Checked, len(b.Block.Transactions))
		for j := range b.Block.Transactions {
			indexes = append(indexes, txIndex{i, j})
		}
	}
	n, err := c.firstFailure(len(indexes), func(i int) (err error) {
		p := indexes[i]
		checked[p.block][p.index], err = c.verified.check(c.id, blocks[p.block].Block.Transactions[p.index])
		return err
	})
	if err != nil {
		good, refused = indexes[n].block, err
	}
	if refused != nil {
		refused = fmt.Errorf("%w: %w", ErrRefused, refused)
	}
	return checked[:good], refused
}

// checkTransactionRoot returns an error if the block has too many transactions or they do not match
// the root in its header.
func (c *Chain) checkTransactionRoot(b *ledgerv1.Block) error {
	h, err := light.ParseHeader(c.id, b.GetHeader())
	if err != nil {
		return err
	}
	if len(b.Transactions) > ledger.MaxBlockTransactions {
		return fmt.Errorf("block %d has %d transactions, limit %d", h.Height, len(b.Transactions), ledger.MaxBlockTransactions)
	}
	if root := seal.Root(b.Transactions); !bytes.Equal(root[:], h.Transactions) {
		return fmt.Errorf("the transactions of block %d do not match its header", h.Height)
	}
	return nil
}

// execute returns the result of executing a block. Most blocks have already been executed by
// Propose or Verify, and their result is taken from c.drafts.
func (c *Chain) execute(s ledger.State, header []byte, checked []ledger.Checked) (ledger.Next, error) {
	if d, ok := c.drafts.get(header); ok {
		return d.Next, nil
	}
	return s.Verify(header, checked)
}

// firstFailure calls f for 0..n-1 in parallel. It returns the lowest index for which f fails and
// its error, or n and nil.
func (c *Chain) firstFailure(n int, f func(i int) error) (int, error) {
	errs := make([]error, n)
	const stride = 8
	var g errgroup.Group
	g.SetLimit(c.workers)
	var bad atomic.Int64 // lowest failed index so far; higher ones are skipped
	bad.Store(int64(n))
	for from := 0; from < n; from += stride {
		g.Go(func() error {
			for i := from; i < min(from+stride, n) && int64(i) <= bad.Load(); i++ {
				if errs[i] = f(i); errs[i] != nil {
					for b := bad.Load(); int64(i) < b && !bad.CompareAndSwap(b, int64(i)); b = bad.Load() {
					}
					return nil
				}
			}
			return nil
		})
	}
	_ = g.Wait() // The goroutines always return nil.
	if b := int(bad.Load()); b < n {
		return b, errs[b]
	}
	return n, nil
}

// append writes blocks to disk with a single sync and then publishes them.
func (c *Chain) append(views []view) error {
	if len(views) == 0 {
		return nil
	}
	synced := views[0].state.Height() - 1
	records := make([][]byte, len(views))
	for i, v := range views {
		var err error
		records[i], err = appendRecord(nil, v.state.Height(), synced, v.block, ledger.EncodeReceipts(v.receipts))
		if err != nil {
			return err
		}
	}
	if err := c.storeChanges(c.State(), views); err != nil {
		c.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		return c.failed
	}
	if err := c.segments.append(records); err != nil {
		c.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		return c.failed
	}
	for _, v := range views {
		c.publish(v)
	}
	return nil
}

// publish makes v the current view and wakes waiters.
func (c *Chain) publish(v view) {
	v.changed = make(chan struct{})
	c.recent.add(v.state, v.receipts)
	c.drafts.clear()
	c.verified.drop(v.block.GetBlock().GetTransactions())
	old := c.view.Swap(&v)
	close(old.changed)
	c.requestSnapshot()
}
