package consensus

import (
	"container/list"
	"context"
	"crypto/sha256"
	"sync"
)

type txID = [sha256.Size]byte

// rememberedTxs is the number of committed transactions that are remembered to detect duplicates.
const rememberedTxs = 1 << 16

// maxPoolBytes bounds the pending transactions in bytes, as Config.PoolSize does in number.
const maxPoolBytes = 128 << 20

// pendingPool holds the transactions that were accepted here and are not yet in a block, and the
// IDs of recently committed ones.
type pendingPool struct {
	limit int

	mu      sync.Mutex
	order   *list.List // pendingTx values, oldest first
	byID    map[txID]*list.Element
	notFull chan struct{} // closed and replaced when the pool stops being full
	recent  map[txID]struct{}
	ring    []txID
	ringPos int
	count   uint64 // transactions ever added
	bytes   int
	// forwarded has the share of each peer that has pending transactions. Anyone pays a fee for gossiped
	// ones, whereas a validator can forward any number for free.
	forwarded map[Key]poolShare
}

type poolShare struct{ count, bytes int }

type pendingTx struct {
	from   Key // the peer that forwarded it; zero if it was submitted
	tx     []byte
	number uint64 // sequence number, starting at 1
}

func newPendingPool(limit int) *pendingPool {
	return &pendingPool{
		limit: limit, order: list.New(), byID: map[txID]*list.Element{}, notFull: make(chan struct{}),
		recent: map[txID]struct{}{}, forwarded: map[Key]poolShare{},
	}
}

// add adds a transaction from a peer, or from the zero key, and reports whether it was new.
// If the pool is full, it waits for
// capacity, and returns ErrFull if ctx is done first.
func (p *pendingPool) add(ctx context.Context, from Key, id txID, tx []byte) (bool, error) {
	for {
		p.mu.Lock()
		_, done := p.recent[id]
		if _, waiting := p.byID[id]; waiting || done {
			p.mu.Unlock()
			return false, nil
		}
		if !p.full() {
			p.count++
			p.account(from, 1, len(tx))
			p.byID[id] = p.order.PushBack(pendingTx{from: from, tx: tx, number: p.count})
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

// full reports whether the pool has reached one of its limits. p.mu must be held.
func (p *pendingPool) full() bool { return len(p.byID) >= p.limit || p.bytes >= maxPoolBytes }

// account records that transactions were added or removed. p.mu must be held.
func (p *pendingPool) account(from Key, count, bytes int) {
	p.bytes += bytes
	share := poolShare{count: p.forwarded[from].count + count, bytes: p.forwarded[from].bytes + bytes}
	p.forwarded[from] = share
	if share.count == 0 {
		delete(p.forwarded, from)
	}
}

// shareOf returns the pending transactions that a peer has forwarded.
func (p *pendingPool) shareOf(from Key) poolShare {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.forwarded[from]
}

func idsOf(txs [][]byte) []txID {
	ids := make([]txID, len(txs))
	for i, tx := range txs {
		ids[i] = sha256.Sum256(tx)
	}
	return ids
}

// drop removes transactions. They may be added again.
func (p *pendingPool) drop(txs [][]byte) {
	ids := idsOf(txs)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(ids)
}

func (p *pendingPool) removeLocked(ids []txID) {
	full := p.full()
	for _, id := range ids {
		if e := p.byID[id]; e != nil {
			removed := p.order.Remove(e).(pendingTx)
			p.account(removed.from, -1, -len(removed.tx))
			delete(p.byID, id)
		}
	}
	if full && !p.full() {
		close(p.notFull)
		p.notFull = make(chan struct{})
	}
}

// committed removes the transactions of a block, and remembers them.
func (p *pendingPool) committed(txs [][]byte) {
	ids := idsOf(txs)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(ids)
	for _, id := range ids {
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
}

// known reports whether a transaction is pending or was recently committed.
func (p *pendingPool) known(id txID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, done := p.recent[id]
	_, waiting := p.byID[id]
	return done || waiting
}

// last returns the number of the most recently added transaction.
func (p *pendingPool) last() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// oldest returns at most count of the oldest pending transactions, with at most size bytes in total
// and numbers up to last.
func (p *pendingPool) oldest(count, size int, last uint64) [][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	var txs [][]byte
	for e := p.order.Front(); e != nil && len(txs) < count; e = e.Next() {
		next := e.Value.(pendingTx)
		size -= len(next.tx)
		if size < 0 || next.number > last {
			break
		}
		txs = append(txs, next.tx)
	}
	return txs
}

// ends returns the oldest and the newest pending transaction. A peer ignores the oldest if it was
// committed in a block that this node has skipped by a snapshot.
func (p *pendingPool) ends() [][]byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	var txs [][]byte
	if first := p.order.Front(); first != nil {
		txs = append(txs, first.Value.(pendingTx).tx)
	}
	if p.order.Len() > 1 {
		txs = append(txs, p.order.Back().Value.(pendingTx).tx)
	}
	return txs
}

func (p *pendingPool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.byID)
}
