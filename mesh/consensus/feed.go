package consensus

import "time"

// Adding a transaction to SmartBFT's pool ("offering" it) costs a validator as much as all the
// other work of ordering it, and only the leader needs it there immediately. A follower therefore
// offers only transactions that are still uncommitted after a delay. SmartBFT then forwards them to
// the leader and, if they stay uncommitted, requests a new leader. A validator that becomes the
// leader offers all its pending transactions.

// feedEvery returns the interval of feedLoop. At each tick, a follower adds to SmartBFT's pool the
// pending transactions that it accepted before the previous tick.
func (c Config) feedEvery() time.Duration { return max(c.Heartbeat/8, 2*c.BatchInterval) }

// isLeader reports whether this validator leads the last view that it knows to have started.
func (in *instance) isLeader() bool {
	return in.members.leader(in.view.Load()) == in.node
}

// viewStarted records that a view has started. SmartBFT calls it, so it must not call back into
// SmartBFT.
func (in *instance) viewStarted(view uint64) {
	in.view.Store(view)
	in.deciding.Store(0)
	in.sent.viewStarted(view)
	in.ingress.viewStarted(view)
	select {
	case in.viewChanged <- struct{}{}:
	default:
	}
}

// feedLoop does the instance's periodic work. It adds to SmartBFT's pool the pending transactions
// that Submit has not added, retransmits messages that may have been lost, and checks for a
// deadlock.
//
// Transactions numbered up to cutoff have been pending at least since the previous tick. Later ones
// may still be on their way into a block.
func (in *instance) feedLoop() {
	defer close(in.feedDone)
	ticker := time.NewTicker(in.engine.cfg.feedEvery())
	defer ticker.Stop()
	var offeredUpTo, cutoff, decision uint64
	for {
		select {
		case <-in.ctx.Done():
			return
		case <-in.viewChanged:
			if !in.isLeader() {
				continue
			}
			cutoff = in.engine.pending.last()
		case <-ticker.C:
			decision = in.checkProgress(decision)
			in.retransmit()
			in.offerAgain(offeredUpTo)
		}
		in.offerAll(in.engine.pending.between(offeredUpTo, cutoff))
		offeredUpTo, cutoff = cutoff, in.engine.pending.last()
	}
}

// maxReoffered bounds the number of transactions that offerAgain passes to SmartBFT per tick.
const maxReoffered = 256

// offerAgain retries adding the oldest pending transactions to SmartBFT's pool, because SmartBFT
// may not have been ready or its pool may have been full the first time. It considers those
// numbered up to offeredUpTo. SmartBFT ignores duplicates.
func (in *instance) offerAgain(offeredUpTo uint64) {
	waiting := in.engine.pending.between(0, offeredUpTo)
	in.offerAll(waiting[:min(len(waiting), maxReoffered)])
}

// offerAll adds txs to SmartBFT's pool, and returns early if the instance stops.
func (in *instance) offerAll(txs []pendingTx) {
	for _, tx := range txs {
		if in.ctx.Err() != nil {
			return
		}
		in.offer(tx.id, tx.tx)
	}
}
