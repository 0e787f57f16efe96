package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptBatch holds recorded results whose receipt has not been signed yet. It has one owner at a
// time.
type receiptBatch struct {
	buf  *buffer // encoded results; nil before the first
	size int     // bytes of buf in use
	n    int     // number of results, at most proof.MaxRecorded
}

const (
	initialBatchSize    = 1 << minClass // in bytes; enough for about a dozen results
	maxRecordedOverhead = 96            // upper bound in bytes for an encoded result, excluding its job ID
)

func (b *receiptBatch) add(r proof.Recorded) {
	need := b.size + len(r.Job) + maxRecordedOverhead
	switch {
	case b.buf == nil:
		b.buf = getBuffer(max(initialBatchSize, need))
	case need > len(b.buf.b):
		next := getBuffer(max(4*len(b.buf.b), need))
		copy(next.b, b.buf.b[:b.size])
		releaseBuffer(b.buf)
		b.buf = next
	}
	b.size = len(proof.AppendRecorded(b.buf.b[:b.size], r))
	b.n++
}

func (b *receiptBatch) free() {
	releaseBuffer(b.buf)
	b.buf = nil
}

// signReceipt returns the signed receipt for a batch and frees the batch.
func (g *Gateway) signReceipt(worker []byte, b *receiptBatch, at time.Time) *workerv1.FromOrchestrator {
	m := proof.SignRecorded(g.cfg.Key, worker, at.UnixMicro(), attest.AppendRestored(b.buf.b[:b.size], g.cfg.RestoredUs))
	b.free()
	g.count.receipts.Add(1)
	return &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Receipts{Receipts: m}}
}

// receiptQueue collects a session's recorded results, and signs and sends their receipts. It is safe for concurrent
// use.
type receiptQueue struct {
	*workerConn

	mu      sync.Mutex      // guards the fields below; may be acquired with the session's lock held
	started bool            // Welcome has been sent, which no receipt may precede
	stopped bool            // the session has ended
	batches []*receiptBatch // results are added to the last batch
	due     []*receiptBatch // earlier batches, which wait for sendDue
	timer   *time.Timer     // calls flush; nil until first needed
}

// start allows receipts to be sent, and sends those that are queued.
func (q *receiptQueue) start() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.started = true
	q.flushLocked()
}

// stop ends the sending of receipts. The queued results remain until take, save or signRemaining is called.
func (q *receiptQueue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.stopTimerLocked()
}

func (q *receiptQueue) stopTimerLocked() {
	if q.timer != nil {
		q.timer.Stop()
	}
}

// add queues a result. The queue MUST NOT have stopped. Unless a batch is full, the receipt waits for further results
// for Config.ReceiptInterval.
func (q *receiptQueue) add(r proof.Recorded) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := len(q.batches) == 0
	if first || q.batches[len(q.batches)-1].n >= proof.MaxRecorded {
		q.batches = append(q.batches, &receiptBatch{})
	}
	last := q.batches[len(q.batches)-1]
	last.add(r)
	switch {
	case last.n >= proof.MaxRecorded:
		q.flushLocked()
	case first && q.timer == nil:
		q.timer = time.AfterFunc(q.gw.cfg.ReceiptInterval, q.flush)
	case first:
		q.timer.Reset(q.gw.cfg.ReceiptInterval)
	}
}

// flush signs and sends the receipts for all queued results. It does nothing before start or after stop.
func (q *receiptQueue) flush() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushLocked()
}

// flushLocked is like flush. The caller holds mu.
func (q *receiptQueue) flushLocked() {
	if !q.started || q.stopped || len(q.batches) == 0 {
		return
	}
	q.stopTimerLocked()
	q.due = append(q.due, q.batches...)
	q.batches = nil
	// The caller may be an entity's goroutine, which signing must not delay. The gateway closes its pool only after
	// all sessions have ended, so the pool is open while the queue has not stopped.
	q.gw.pool.Go(q.sendDue)
}

// sendDue signs and sends the flushed batches. It holds mu throughout, so that a session that ends has either sent a
// receipt or still has its batch.
func (q *receiptQueue) sendDue() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return
	}
	for _, b := range q.due {
		q.sendLocked(q.gw.signReceipt(q.key[:], b, time.Now()))
	}
	q.due = nil
}

// inherit takes over the unsigned receipts of the worker's earlier session.
func (q *receiptQueue) inherit(batches []*receiptBatch) {
	if len(batches) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		q.gw.offlineReceipts.addBatches(q.key, batches, time.Now().Add(offlineReceiptTTL))
		return
	}
	q.batches = append(batches, q.batches...)
	q.flushLocked()
}

// take removes and returns the queued batches of a session that has ended.
func (q *receiptQueue) take() []*receiptBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	batches := append(q.due, q.batches...)
	q.due, q.batches = nil, nil
	return batches
}

// save keeps the queued batches of a session that has ended for the worker's next
// session.
func (q *receiptQueue) save() {
	q.gw.offlineReceipts.addBatches(q.key, q.take(), time.Now().Add(offlineReceiptTTL))
	q.gw.deliverOfflineReceipts(q.key)
}

// signRemaining signs the queued batches and returns them as encoded messages, to be sent before
// the connection closes.
func (q *receiptQueue) signRemaining() (encoded [][]byte) {
	for _, b := range q.take() {
		if m, err := wire.AppendFromOrchestrator(nil, q.gw.signReceipt(q.key[:], b, time.Now())); err == nil {
			encoded = append(encoded, m)
		}
	}
	return encoded
}

// queueReceipt queues a result for the worker's next receipt. s is the worker's session, or nil. The caller holds the
// worker's lock.
func (g *Gateway) queueReceipt(worker [32]byte, s *session, r proof.Recorded) {
	if s == nil {
		g.offlineReceipts.addResult(worker, r, time.Now().Add(offlineReceiptTTL))
		return
	}
	s.receipts.add(r)
}

// deliverOfflineReceipts passes a worker's entries in g.offlineReceipts to its current session, if
// it has one. A session collects these entries when it registers, so this covers those that are
// added later.
func (g *Gateway) deliverOfflineReceipts(worker [32]byte) {
	if now := g.workers.session(worker[:]); now != nil && !now.work.hasEnded() {
		now.receipts.inherit(g.offlineReceipts.remove(worker))
	}
}

// flushReceiptsIfLeavingLocked signs the receipts without delay if the worker is draining, and either has no tasks
// left or may move to another gateway at any moment. The caller holds the session's lock.
func (ws *workState) flushReceiptsIfLeavingLocked() {
	if ws.status.draining && (ws.tableLocked().Busy() == 0 || ws.gw.deps.Elsewhere != nil && ws.gw.draining.Load()) {
		ws.receipts.flush()
	}
}
