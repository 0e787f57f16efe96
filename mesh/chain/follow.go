package chain

import (
	"context"
	"fmt"
	"sync"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxRecent is the number of recent transactions that are indexed by ID.
const maxRecent = 1 << 17

// recent maps the IDs of recent transactions to their locations.
type recent struct {
	mu    sync.Mutex
	at    map[ledgerHash]txLocation
	order []ledgerHash // IDs in insertion order; a ring buffer once full
	next  int          // index in order of the next ID to evict
}

// txLocation is the position of a transaction in a block. final is false if the block did not
// execute the transaction because it was too early or had expired.
type txLocation struct {
	height uint64
	index  uint32
	final  bool
}

func newRecent() *recent { return &recent{at: map[ledgerHash]txLocation{}} }

// add indexes the transactions of the block that produced s.
func (r *recent) add(s ledger.State, receipts []*ledgerv1.Receipt) {
	r.record(s.Height(), receipts, func(receipt *ledgerv1.Receipt) bool { return s.Executed(ledgerHash(receipt.Transaction)) })
}

// addOld indexes the transactions of a block whose state is no longer available.
func (r *recent) addOld(height uint64, receipts []*ledgerv1.Receipt) {
	r.record(height, receipts, func(receipt *ledgerv1.Receipt) bool {
		return receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED && receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE
	})
}

// record indexes a block's transactions. If a transaction is in several blocks, the one that
// executed it takes precedence over replays and premature inclusions.
func (r *recent) record(height uint64, receipts []*ledgerv1.Receipt, executed func(*ledgerv1.Receipt) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, receipt := range receipts {
		if receipt.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED || len(receipt.Transaction) != len(ledgerHash{}) {
			continue
		}
		id := ledgerHash(receipt.Transaction)
		here := txLocation{height, uint32(i), executed(receipt)}
		stored, known := r.at[id]
		if known && (stored.final || !here.final) {
			continue
		}
		if !known {
			r.track(id)
		}
		r.at[id] = here
	}
}

// track adds id to the ring buffer, evicting the oldest entry if it is full.
func (r *recent) track(id ledgerHash) {
	if len(r.order) < maxRecent {
		r.order = append(r.order, id)
		return
	}
	delete(r.at, r.order[r.next])
	r.order[r.next] = id
	r.next = (r.next + 1) % maxRecent
}

func (r *recent) get(id ledgerHash) (txLocation, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.at[id]
	return s, ok
}

// Outcome is a committed transaction with its location and receipt.
type Outcome struct {
	Height      uint64 // height of its block
	Index       int    // position in the block
	Transaction []byte // encoded SignedTransaction
	Receipt     *ledgerv1.Receipt
}

// Await waits until a transaction is committed and returns its outcome. Like Find, it sees only
// recent transactions among those already committed.
func (c *Chain) Await(ctx context.Context, id ledger.Hash) (Outcome, error) {
	for {
		v := c.view.Load()
		// publish indexes a block's transactions before it makes the block visible, so ignore an
		// entry above the current height.
		if s, ok := c.recent.get(id); ok && s.height <= v.state.Height() {
			return c.outcome(s, id)
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return Outcome{}, context.Cause(ctx)
		case <-c.stop:
			return Outcome{}, ErrClosed
		}
	}
}

func (c *Chain) outcome(s txLocation, id ledgerHash) (Outcome, error) {
	b, err := c.At(s.height)
	if err != nil {
		return Outcome{}, err
	}
	if int(s.index) >= len(b.Receipts) || ledgerHash(b.Receipts[s.index].Transaction) != id {
		return Outcome{}, fmt.Errorf("%w: transaction %x in block %d", ErrDamaged, id, s.height)
	}
	return Outcome{s.height, int(s.index), b.Block.Block.Transactions[s.index], b.Receipts[s.index]}, nil
}

// Find returns the outcome of a recently committed transaction, or ErrNotFound.
func (c *Chain) Find(id ledger.Hash) (Outcome, error) {
	s, ok := c.recent.get(id)
	if !ok {
		return Outcome{}, fmt.Errorf("%w: transaction %x", ErrNotFound, id)
	}
	return c.outcome(s, id)
}

// Committed is a committed block with its receipts.
type Committed struct {
	Height   uint64
	Hash     ledger.Hash
	Block    *ledgerv1.CertifiedBlock
	Receipts []*ledgerv1.Receipt // one per transaction; nil if the block was installed with a snapshot
}

// At returns the block at height. It returns ErrNotFound above the last block and ErrPruned below
// the oldest retained one. The caller must not modify the result.
func (c *Chain) At(height uint64) (Committed, error) {
	v := c.view.Load()
	switch {
	case height == v.state.Height():
		return Committed{height, v.state.Head(), v.block, v.receipts}, nil
	case height > v.state.Height():
		return Committed{}, fmt.Errorf("%w: block %d", ErrNotFound, height)
	case height == 0:
		return Committed{0, seal.HeaderHash(c.genesisBlock.Block.Header), c.genesisBlock, nil}, nil
	}
	r, err := c.segments.read(height)
	if err != nil {
		return Committed{}, err
	}
	b, receipts, err := r.decode()
	if err != nil {
		return Committed{}, err
	}
	return Committed{height, seal.HeaderHash(b.Block.Header), b, receipts}, nil
}

// Block is like At but returns only the block and its certificate. The genesis block has no
// certificate.
func (c *Chain) Block(height uint64) (*ledgerv1.CertifiedBlock, error) {
	b, err := c.At(height)
	return b.Block, err
}

// Follower iterates over the blocks of a chain in order. It is not safe for concurrent use and does
// not need to be closed.
type Follower struct {
	chain *Chain
	next  uint64
}

// Follow returns a Follower that starts at height from. Older blocks are read from disk, so a slow
// follower neither delays the chain nor misses retained blocks.
func (c *Chain) Follow(from uint64) *Follower { return &Follower{c, from} }

// Next waits for the next block. It returns ErrPruned if that block was pruned or was skipped by
// installing a snapshot; call Skip to continue.
func (f *Follower) Next(ctx context.Context) (Committed, error) {
	for {
		v := f.chain.view.Load()
		if f.next <= v.state.Height() {
			b, err := f.chain.At(f.next)
			if err == nil {
				f.next++
			}
			return b, err
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return Committed{}, context.Cause(ctx)
		case <-f.chain.stop:
			return Committed{}, ErrClosed
		}
	}
}

// Skip advances to the oldest available block that has not been returned yet, and returns its
// height.
func (f *Follower) Skip() uint64 {
	low := f.chain.Status().Low
	if h := f.chain.Height(); low > h {
		low = h // The chain has just installed a snapshot, so only the snapshot's own block is available.
	}
	f.next = max(f.next, low)
	return f.next
}
