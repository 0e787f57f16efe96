package node

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
)

// stallHeartbeats is how long a transaction must wait without any block, in heartbeats, until the ledger counts as
// stalled. It outlasts the replacement of several leaders in a row, and is a minute by default.
const stallHeartbeats = 20

// progress tracks how long transactions have waited for a block. A ledger makes no empty blocks, so the age of the
// last block cannot tell a halted ledger from an idle one.
type progress struct {
	// These fields are owned by resubmitLoop. The engine also has the transactions of other nodes, whose ages are
	// unknown. They have waited at least since busySince, when the chain already had its present height.
	busySince time.Time
	height    uint64
	grown     time.Time // when the chain was first seen at height
	warned    time.Time // time of the last warning; zero unless the ledger is stalled

	mu    sync.Mutex
	since time.Time // when the oldest pending transaction began to wait, or zero; guarded by mu
	due   time.Time // since when a block has been due, or zero; guarded by mu
}

// update records the chain's height and the waiting transactions at the time now.
//
// engineBusy reports that a validator's engine has pending transactions. awaitRepeat reports that the node cannot tell
// a halted ledger from the loss of its gossip, so that it expects a block only after a repeat.
func (p *progress) update(now time.Time, height uint64, pool *localPool, engineBusy, awaitRepeat bool) {
	if height != p.height {
		p.height = height
		p.grown = now
		p.busySince = time.Time{}
	}
	switch {
	case !engineBusy:
		p.busySince = time.Time{}
	case p.busySince.IsZero():
		p.busySince = now
	}
	oldest, repeated := pool.oldest()
	since := earliest(oldest, p.busySince)
	due := since
	if awaitRepeat {
		due = repeated
	}
	if !due.IsZero() {
		due = latest(due, p.grown)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since = since
	p.due = due
}

// overdue reports whether a block has been due for the given duration at the time now.
func (p *progress) overdue(now time.Time, limit time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.due.IsZero() && now.Sub(p.due) >= limit
}

// age returns the age of the oldest pending transaction, or 0 if there is none.
func (p *progress) age() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since.IsZero() {
		return 0
	}
	return time.Since(p.since)
}

// earliest returns the earlier of two times. A zero time is ignored.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// latest returns the later of two times.
func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// reachesQuorum reports whether a follower is connected to enough validators for a block.
func (n *Node) reachesQuorum() bool {
	return n.mesh.Status().Reached >= light.Quorum(len(n.chain.Validators().GetValidators()))
}

// watchProgress updates the age of the oldest pending transaction, and logs the beginning and the end of a stall. It
// repeats the warning whenever the stall has lasted five times the threshold longer.
func (n *Node) watchProgress() {
	p := &n.progress
	e := n.engine.Load()
	isValidator := n.isValidator()
	engineBusy := isValidator && e != nil && e.Status().Pending > 0 // A removed validator's engine keeps its transactions.
	awaitRepeat := !isValidator && n.pool.size() > 0 && n.reachesQuorum()
	p.update(time.Now(), n.chain.Height(), n.pool, engineBusy, awaitRepeat)

	s := n.Status()
	switch {
	case s.Stalled && time.Since(p.warned) >= 5*stallHeartbeats*n.cfg.Heartbeat:
		p.warned = time.Now()
		n.log.Warn("the ledger has stalled: pending transactions get into no block; check that a quorum of validators runs and is connected",
			"oldest", s.PendingAge.Round(time.Second), "height", s.Height, "validators", s.Validators,
			"others_connected", n.mesh.Status().Reached)
	case !s.Stalled && !p.warned.IsZero():
		p.warned = time.Time{}
		n.log.Info("the ledger makes progress again", "height", s.Height)
	}
}
