package node

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxWaitingBytes bounds the encoded transactions that wait.
const maxWaitingBytes = 128 << 20

// waiting are the transactions that were submitted here and are in no block yet.
type localPool struct {
	limit int
	self  string        // key that has no limit of its own
	wake  chan struct{} // there may be somebody new to offer to; holds one

	mu      sync.Mutex
	byID    map[ledger.Hash]*poolEntry
	senders map[string]int
	bytes   int
	serial  uint64
}

type poolEntry struct {
	tx       ledger.Checked
	serial   uint64            // order of submission
	engine   *consensus.Engine // that has it
	gossiped time.Time         // to the others, last
}

func newLocalPool(limit int, self string) *localPool {
	return &localPool{
		limit: limit, self: self, wake: make(chan struct{}, 1), byID: map[ledger.Hash]*poolEntry{}, senders: map[string]int{},
	}
}

// add reports whether the transaction is new. Its sender can pay for so many.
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
	p.byID[c.ID()] = &poolEntry{tx: c, serial: p.serial}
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

// remove must be called with the lock held.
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

// sweep drops what is in a block or can be in none any more, of one sender or, if none is named, of all.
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
		}
	}
}

// given notes which engine has a transaction.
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
		h.gossiped = at
	}
}

// without returns what an engine has not got, in the order in which it was submitted.
func (p *localPool) notOfferedTo(e *consensus.Engine) []ledger.Checked {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pick(func(h *poolEntry) bool { return h.engine != e }, p.limit)
}

// unsaid returns some of what was said to nobody since a moment, and notes it as said.
func (p *localPool) takeForGossip(since time.Time, limit int) []ledger.Checked {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := p.pick(func(h *poolEntry) bool { return h.gossiped.Before(since) }, limit)
	for _, c := range out {
		p.byID[c.ID()].gossiped = time.Now()
	}
	return out
}

// pick must be called with the lock held.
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
