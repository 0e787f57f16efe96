package operatortest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Ledger implements operator.Ledger with a real in-memory chain. Blocks are produced only when the
// test asks for them.
type Ledger struct {
	mu           sync.Mutex
	maker        *chaintest.Maker // guarded by mu, like all fields below
	genesis      operator.LedgerBlock
	waiting      [][]byte
	queueWaiters map[chan struct{}]int // each is closed when the queue is longer than its value
	full         bool
	low          uint64 // height of the oldest stored block
	reads        int    // number of calls of Block
	found        map[ledger.Hash]operator.LedgerOutcome
	changes      []*ledgerv1.ValidatorsProof // one for each version of the validator set after the first
	changed      chan struct{}               // closed when the next block is produced
}

// NewLedger starts a chain with four validators and the given number of funded accounts, whose keys
// start at chaintest.Key(1000).
func NewLedger(t testing.TB, accounts int) *Ledger {
	t.Helper()
	m := chaintest.New(t, 4, accounts)
	_, header, err := ledger.Genesis(m.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	return &Ledger{
		maker: m, low: 1, queueWaiters: map[chan struct{}]int{}, found: map[ledger.Hash]operator.LedgerOutcome{}, changed: make(chan struct{}),
		genesis: operator.LedgerBlock{Hash: seal.HeaderHash(header), Block: &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{Header: header}}},
	}
}

// Make calls do, which may create transactions and blocks, and then indexes the new blocks.
func (l *Ledger) Make(do func(m *chaintest.Maker)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.maker.Blocks)
	do(l.maker)
	for i := before; i < len(l.maker.Blocks); i++ {
		for n, r := range l.maker.Receipts[i] {
			id := ledger.Hash(r.Transaction)
			if _, known := l.found[id]; !known {
				l.found[id] = operator.LedgerOutcome{
					Height: uint64(i + 1), Index: n, Transaction: l.maker.Blocks[i].Block.Transactions[n], Receipt: r,
				}
			}
		}
	}
	if len(l.maker.Blocks) > before {
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

// Mine produces a block from the queued transactions.
func (l *Ledger) Mine() {
	l.Make(func(m *chaintest.Maker) {
		m.Next(l.waiting...)
		l.waiting = nil
	})
}

// Swap produces a block that replaces a validator with the one whose key is chaintest.Key(n).
func (l *Ledger) Swap(n int) {
	l.Make(func(m *chaintest.Maker) {
		b := m.Swap(chaintest.Key(n))
		c, err := proto.Marshal(b.Certificate)
		if err != nil {
			m.T.Fatal(err)
		}
		l.changes = append(l.changes, &ledgerv1.ValidatorsProof{
			Header: b.Block.Header, Certificate: c, Proof: m.State.Prove(seal.ValidatorsKey()),
		})
	})
}

// Fill sets whether Submit reports that the queue is full.
func (l *Ledger) Fill(full bool) { l.mu.Lock(); defer l.mu.Unlock(); l.full = full }

// Waiting returns the number of queued transactions.
func (l *Ledger) Waiting() int { l.mu.Lock(); defer l.mu.Unlock(); return len(l.waiting) }

// Longer returns a channel that is closed when more than n transactions are in the queue.
func (l *Ledger) Longer(n int) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	ch := make(chan struct{})
	if len(l.waiting) > n {
		close(ch)
		return ch
	}
	l.queueWaiters[ch] = n
	return ch
}

// Prune drops the blocks below a height.
func (l *Ledger) Prune(low uint64) { l.mu.Lock(); defer l.mu.Unlock(); l.low = low }

// Reads returns the number of calls of Block.
func (l *Ledger) Reads() int { l.mu.Lock(); defer l.mu.Unlock(); return l.reads }

// State returns the state after the last block.
func (l *Ledger) State() ledger.State { l.mu.Lock(); defer l.mu.Unlock(); return l.maker.State }

// Block returns the block at a height.
func (l *Ledger) Block(height uint64) (operator.LedgerBlock, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads++
	switch {
	case height == 0:
		return l.genesis, nil
	case height > uint64(len(l.maker.Blocks)):
		return operator.LedgerBlock{}, fmt.Errorf("%w: block %d", operator.ErrNotOnLedger, height)
	case height < l.low:
		return operator.LedgerBlock{}, fmt.Errorf("%w: block %d", operator.ErrLedgerPruned, height)
	}
	b := l.maker.Blocks[height-1]
	return operator.LedgerBlock{Hash: seal.HeaderHash(b.Block.Header), Block: b, Receipts: l.maker.Receipts[height-1]}, nil
}

// Prove returns a proof of the value at a state key.
func (l *Ledger) Prove(key ledger.Hash) (header, certificate []byte, p *ledgerv1.TrieProof, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	header = l.genesis.Block.Block.Header
	if n := len(l.maker.Blocks); n > 0 {
		header = l.maker.Blocks[n-1].Block.Header
		if certificate, err = proto.Marshal(l.maker.Blocks[n-1].Certificate); err != nil {
			return nil, nil, nil, err
		}
	}
	return header, certificate, l.maker.State.Prove(key), nil
}

// Changes returns proofs of the validator changes that Swap made.
func (l *Ledger) Changes(after uint64, limit int) ([]*ledgerv1.ValidatorsProof, bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rest := l.changes[after-1:]
	return rest[:min(limit, len(rest))], len(rest) > limit, nil
}

// Check validates a transaction with ledger.Check.
func (l *Ledger) Check(encoded []byte) (ledger.Checked, error) {
	return ledger.Check(chaintest.ChainID, encoded)
}

// Submit queues a transaction unless it is already queued.
func (l *Ledger) Submit(ctx context.Context, encoded []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.full:
		return operator.ErrLedgerFull
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !slices.ContainsFunc(l.waiting, func(tx []byte) bool { return string(tx) == string(encoded) }):
		l.waiting = append(l.waiting, encoded)
		for ch, n := range l.queueWaiters {
			if len(l.waiting) > n {
				close(ch)
				delete(l.queueWaiters, ch)
			}
		}
	}
	return nil
}

// Find returns the outcome of a transaction in any block.
func (l *Ledger) Find(id ledger.Hash) (operator.LedgerOutcome, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.found[id]
	if !ok {
		return at, operator.ErrNotOnLedger
	}
	return at, nil
}

// Await waits until the transaction is in a block.
func (l *Ledger) Await(ctx context.Context, id ledger.Hash) (operator.LedgerOutcome, error) {
	for {
		l.mu.Lock()
		at, ok := l.found[id]
		changed := l.changed
		l.mu.Unlock()
		if ok {
			return at, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return at, context.Cause(ctx)
		}
	}
}

// Genesis returns the chain's encoded genesis.
func (l *Ledger) Genesis() ([]byte, error) { return l.maker.Genesis, nil }

// Standing returns a status in which the node is always a validator.
func (l *Ledger) Standing() operator.LedgerStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	return operator.LedgerStatus{
		Genesis: l.genesis.Hash, Low: l.low, Consensus: &operatorv1.ConsensusStatus{Role: "validator", Pending: uint64(len(l.waiting))},
	}
}
