package node

import (
	"sync"

	"github.com/shardy-network/orchestrator/actors/ledger"
)

// maxBudgetSenders limits the senders tracked between two blocks. Only a sender that can pay a fee
// is tracked.
const maxBudgetSenders = 1 << 16

// feeBudget counts gossiped transactions against the fees that their senders can pay. A fee is
// charged only on execution, and State.Screen compares each transaction's fee with the sender's
// whole balance. Without this count, a sender that can pay one fee could fill every pool with
// thousands of transactions.
type feeBudget struct {
	mu       sync.Mutex
	height   uint64            // height of the state that the counts apply to
	reserved map[string]uint64 // transactions per sender seen at that height
}

// affordableFees returns the number of transaction fees that a sender can pay.
func affordableFees(s ledger.State, sender []byte) uint64 {
	fee := s.Params().Fee
	if fee == 0 {
		return 1 << 62
	}
	a, _ := s.Account(sender)
	return a.Balance / fee
}

// reserve counts a transaction. It returns false if the sender cannot pay its fee in addition to
// those already counted.
func (p *feeBudget) reserve(s ledger.State, c ledger.Checked) bool {
	sender := string(c.Body().Sender)
	limit := affordableFees(s, c.Body().Sender)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reserved == nil || p.height != s.Height() {
		p.height, p.reserved = s.Height(), map[string]uint64{}
	}
	n := p.reserved[sender]
	if n >= limit {
		return false
	}
	if n > 0 || len(p.reserved) < maxBudgetSenders {
		p.reserved[sender] = n + 1
	}
	return true
}
