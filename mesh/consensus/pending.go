package consensus

import (
	"container/list"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
)

type txID = [sha256.Size]byte

// rememberedTxs is how many committed transactions are known as such.
const rememberedTxs = 1 << 16

// pending are the transactions that were accepted here and are in no block yet, and those that were committed lately. The
// library has its own pool, but that ends with its instance and forgets what waits for long.
type pendingPool struct {
	limit int

	mu      sync.Mutex
	order   *list.List // of pendingTx, oldest first
	byID    map[txID]*list.Element
	notFull chan struct{} // closed and replaced when there is room again
	recent  map[txID]struct{}
	ring    []txID
	ringPos int
	count   uint64 // of what was ever added
}

type pendingTx struct {
	id     txID
	tx     []byte
	number uint64 // ascending from 1 on
}

func newPendingPool(limit int) *pendingPool {
	return &pendingPool{
		limit: limit, order: list.New(), byID: map[txID]*list.Element{}, notFull: make(chan struct{}),
		recent: map[txID]struct{}{},
	}
}

// add keeps a transaction. It waits for room as long as ctx allows, and reports false for one that is known already.
func (p *pendingPool) add(ctx context.Context, id txID, tx []byte) (bool, error) {
	for {
		p.mu.Lock()
		_, done := p.recent[id]
		if _, waiting := p.byID[id]; waiting || done {
			p.mu.Unlock()
			return false, nil
		}
		if len(p.byID) < p.limit {
			p.count++
			p.byID[id] = p.order.PushBack(pendingTx{id, tx, p.count})
			p.mu.Unlock()
			return true, nil
		}
		notFull := p.notFull
		p.mu.Unlock()
		select {
		case <-notFull:
		case <-ctx.Done():
			return false, ErrFull
		}
	}
}

func (p *pendingPool) committed(ids []txID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	full := len(p.byID) >= p.limit
	for _, id := range ids {
		if e := p.byID[id]; e != nil {
			p.order.Remove(e)
			delete(p.byID, id)
		}
		if _, known := p.recent[id]; known {
			continue
		}
		p.recent[id] = struct{}{}
		if len(p.ring) < rememberedTxs {
			p.ring = append(p.ring, id)
			continue
		}
		delete(p.recent, p.ring[p.ringPos])
		p.ring[p.ringPos] = id
		p.ringPos = (p.ringPos + 1) % rememberedTxs
	}
	if full && len(p.byID) < p.limit {
		close(p.notFull)
		p.notFull = make(chan struct{})
	}
}

// known reports whether a transaction waits or was committed lately.
func (p *pendingPool) known(id txID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, done := p.recent[id]
	_, waiting := p.byID[id]
	return done || waiting
}

func (p *pendingPool) isCommitted(id txID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, ok := p.recent[id]
	return ok
}

// last is the number of what was added last.
func (p *pendingPool) last() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// between returns what waits with a number above one and not above another, in order.
func (p *pendingPool) between(above, to uint64) []pendingTx {
	p.mu.Lock()
	defer p.mu.Unlock()
	var txs []pendingTx
	for e := p.order.Back(); e != nil; e = e.Prev() {
		tx := e.Value.(pendingTx)
		if tx.number <= above {
			break
		}
		if tx.number <= to {
			txs = append(txs, tx)
		}
	}
	slices.Reverse(txs)
	return txs
}

func (p *pendingPool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.byID)
}
