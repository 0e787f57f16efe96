package node

import (
	"sync"
	"time"
)

// stallHeartbeats is the age of a pending transaction, in heartbeats, from which the ledger counts as stalled. It
// outlasts the replacement of several leaders in a row, and is a minute by default.
const stallHeartbeats = 20

// progress tracks how long transactions have waited for a block. A ledger makes no empty blocks, so the age of the
// last block cannot tell a halted ledger from an idle one.
type progress struct {
	// These fields are owned by resubmitLoop. The engine also has the transactions of other nodes, whose ages are
	// unknown. They have waited at least since busySince, when the chain was already at busyHeight.
	busySince  time.Time
	busyHeight uint64
	warned     time.Time // time of the last warning; zero unless the ledger is stalled

	mu    sync.Mutex
	since time.Time // when the oldest pending transaction began to wait, or zero; guarded by mu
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

// watchProgress updates the age of the oldest pending transaction, and logs the beginning and the end of a stall. It
// repeats the warning whenever the stall has lasted five times the threshold longer.
func (n *Node) watchProgress() {
	p := &n.progress
	height := n.chain.Height()
	e := n.engine.Load()
	switch {
	case e == nil || e.Status().Pending == 0:
		p.busySince = time.Time{}
	case p.busySince.IsZero() || height != p.busyHeight:
		p.busySince = time.Now()
		p.busyHeight = height
	}
	since := earliest(n.pool.oldest(), p.busySince)
	p.mu.Lock()
	p.since = since
	p.mu.Unlock()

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
