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
	in.deciding.end()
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
	heartbeat := time.NewTicker(in.engine.cfg.Heartbeat)
	defer heartbeat.Stop()
	var offeredUpTo, cutoff, overdueUpTo uint64
	for {
		select {
		case <-in.ctx.Done():
			return
		case <-in.viewChanged:
			if !in.isLeader() {
				continue
			}
			cutoff = in.engine.pending.last()
		case <-heartbeat.C:
			in.checkAbort()
			in.forwardAgain(overdueUpTo)
			overdueUpTo = offeredUpTo
			continue
		case <-ticker.C:
			in.checkProgress(&in.deciding)
			in.retransmit()
			in.offerAgain(offeredUpTo)
		}
		in.offerAll(in.engine.pending.between(offeredUpTo, cutoff))
		offeredUpTo, cutoff = cutoff, in.engine.pending.last()
	}
}

// maxRetried bounds the number of transactions in one call of offerAgain or forwardAgain.
const maxRetried = 256

// oldestPending returns at most maxRetried of the pending transactions numbered up to last.
func (in *instance) oldestPending(last uint64) []pendingTx {
	waiting := in.engine.pending.between(0, last)
	return waiting[:min(len(waiting), maxRetried)]
}

// forwardAgain sends the leader the oldest pending transactions numbered up to overdueUpTo, until
// they fill a block. SmartBFT forwards a transaction only once, and the leader loses it if the
// frame is dropped or its instance restarts. If no other validator has the transaction, nobody
// joins this one's request for a new leader, so it would stay pending for ever.
func (in *instance) forwardAgain(overdueUpTo uint64) {
	leader := in.members.leader(in.view.Load())
	if leader == in.node {
		return
	}
	sent := 0
	for _, tx := range in.oldestPending(overdueUpTo) {
		in.SendTransaction(leader, tx.tx)
		sent += len(tx.tx)
		if sent >= in.engine.cfg.BatchBytes {
			return
		}
	}
}

// offerAgain retries adding the oldest pending transactions to SmartBFT's pool, because SmartBFT
// may not have been ready or its pool may have been full the first time. It considers those
// numbered up to offeredUpTo. SmartBFT ignores duplicates.
func (in *instance) offerAgain(offeredUpTo uint64) {
	in.offerAll(in.oldestPending(offeredUpTo))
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
