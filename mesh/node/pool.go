package node

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxWaitingBytes limits the total encoded size of the transactions in a localPool.
const maxWaitingBytes = 128 << 20

// localPool holds the transactions that were submitted to this node and are not yet committed.
type localPool struct {
	limit int
	self  string        // this node's key, which is exempt from the per-sender limit
	wake  chan struct{} // capacity 1; signals a new engine or a change of role

	mu      sync.Mutex
	byID    map[ledger.Hash]*poolEntry
	senders map[string]int
	bytes   int
	serial  uint64
}

type poolEntry struct {
	tx       ledger.Checked
	serial   uint64            // order of submission
	engine   *consensus.Engine // the engine that has received tx
	gossiped time.Time         // when tx was last gossiped
	repeat   time.Time         // when the first gossip of tx can be repeated; zero if there has been none
	// ready is the time since which the next block would execute tx. It is zero while that block would reject
	// tx, as when its sender has spent the money for the fee. Such a transaction waits even on a healthy ledger.
	ready time.Time
}

func (h *poolEntry) noteGossip(at time.Time) {
	h.gossiped = at
	if h.repeat.IsZero() {
		h.repeat = at.Add(mesh.RepeatAfter)
	}
}

func newLocalPool(limit int, self string) *localPool {
	return &localPool{
		limit: limit, self: self, wake: make(chan struct{}, 1), byID: map[ledger.Hash]*poolEntry{}, senders: map[string]int{},
	}
}

// add inserts a transaction and reports whether it is new. fees is the number of transaction fees
// that its sender can pay.
func (p *localPool) add(c ledger.Checked, fees uint64) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID[c.ID()] != nil {
		return false, nil
	}
	sender := string(c.Body().Sender)
	size := len(c.Encoded())
	if len(p.byID) >= p.limit || p.bytes+size > maxWaitingBytes || sender != p.self && p.senders[sender] >= p.limit/10 {
		return false, ErrFull
	}
	if uint64(p.senders[sender]) >= fees {
		return false, errFeesExceedBalance
	}
	p.serial++
	p.byID[c.ID()] = &poolEntry{tx: c, serial: p.serial, ready: time.Now()}
	p.senders[sender]++
	p.bytes += size
	return true, nil
}

func (p *localPool) drop(ids ...ledger.Hash) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range ids {
		p.remove(id)
	}
}

// remove deletes a transaction. p.mu must be held.
func (p *localPool) remove(id ledger.Hash) {
	h := p.byID[id]
	if h == nil {
		return
	}
	delete(p.byID, id)
	p.bytes -= len(h.tx.Encoded())
	sender := string(h.tx.Body().Sender)
	if p.senders[sender]--; p.senders[sender] <= 0 {
		delete(p.senders, sender)
	}
}

// sweep removes committed and expired transactions. If sender is not nil, it considers only that
// sender's.
func (p *localPool) sweep(s ledger.State, sender []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, h := range p.byID {
		if sender != nil && !bytes.Equal(sender, h.tx.Body().Sender) {
			continue
		}
		switch s.Screen(h.tx) {
		case ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED, ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED:
			p.remove(id)
		case ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
			if h.ready.IsZero() {
				h.ready = time.Now()
			}
		default:
			h.ready = time.Time{}
		}
	}
}

// oldest returns the time since which the longest-waiting executable transaction has waited, or the zero time. For
// repeated, a gossiped transaction begins to wait only when its gossip can be repeated, which may be in the future.
func (p *localPool) oldest() (since, repeated time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range p.byID {
		if !h.ready.IsZero() {
			since = earliest(since, h.ready)
			repeated = earliest(repeated, latest(h.ready, h.repeat))
		}
	}
	return since, repeated
}

// markOffered records that engine e has received a transaction.
func (p *localPool) markOffered(id ledger.Hash, e *consensus.Engine) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.byID[id]; h != nil {
		h.engine = e
	}
}

func (p *localPool) markGossiped(id ledger.Hash, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.byID[id]; h != nil {
		h.noteGossip(at)
	}
}

// notOfferedTo returns the transactions that e has not received, in submission order.
func (p *localPool) notOfferedTo(e *consensus.Engine) []ledger.Checked {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pick(func(h *poolEntry) bool { return h.engine != e }, p.limit)
}

// takeForGossip returns up to limit transactions that have not been gossiped since the given time,
// and marks them as gossiped.
func (p *localPool) takeForGossip(since time.Time, limit int) []ledger.Checked {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := p.pick(func(h *poolEntry) bool { return h.gossiped.Before(since) }, limit)
	for _, c := range out {
		p.byID[c.ID()].noteGossip(time.Now())
	}
	return out
}

// pick returns up to limit matching transactions in submission order. p.mu must be held.
func (p *localPool) pick(want func(*poolEntry) bool, limit int) []ledger.Checked {
	var picked []*poolEntry
	for _, h := range p.byID {
		if want(h) {
			picked = append(picked, h)
		}
	}
	slices.SortFunc(picked, func(a, b *poolEntry) int { return int(int64(a.serial) - int64(b.serial)) })
	out := make([]ledger.Checked, 0, min(len(picked), limit))
	for _, h := range picked[:min(len(picked), limit)] {
		out = append(out, h.tx)
	}
	return out
}

func (p *localPool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.byID)
}

func (p *localPool) notify() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}
