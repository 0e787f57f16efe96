package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/proof"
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
func (g *Gateway) signReceipt(worker []byte, b *receiptBatch) *workerv1.FromOrchestrator {
	m := proof.SignRecorded(g.cfg.Key, worker, time.Now().UnixMicro(), b.buf.b[:b.size])
	b.free()
	g.count.receipts.Add(1)
	return &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Receipts{Receipts: m}}
}

// receiptQueue collects a session's recorded results until their receipts are signed. The session's mu guards all
// fields.
type receiptQueue struct {
	batches []*receiptBatch // results are added to the last batch
	timer   *time.Timer     // flushes the queue; nil until first needed
}

// receiptFlusher signs and sends the receipts of a receiptQueue.
type receiptFlusher interface{ flushReceipts() }

// add queues a result. It reports whether the result is the only one in the queue, and whether it has filled a batch.
func (q *receiptQueue) add(r proof.Recorded) (first, full bool) {
	if n := len(q.batches); n == 0 || q.batches[n-1].n >= proof.MaxRecorded {
		q.batches = append(q.batches, &receiptBatch{})
	}
	last := q.batches[len(q.batches)-1]
	last.add(r)
	return last.n == 1 && len(q.batches) == 1, last.n >= proof.MaxRecorded
}

// prepend puts the batches of an earlier session at the front of the queue.
func (q *receiptQueue) prepend(batches []*receiptBatch) { q.batches = append(batches, q.batches...) }

func (q *receiptQueue) empty() bool { return len(q.batches) == 0 }

// take empties the queue and returns its batches.
func (q *receiptQueue) take() []*receiptBatch {
	batches := q.batches
	q.batches = nil
	return batches
}

// startTimer arranges for f to flush the queue after d. The timer is reused, so f must be the same in every call.
func (q *receiptQueue) startTimer(d time.Duration, f receiptFlusher) {
	if q.timer == nil {
		q.timer = time.AfterFunc(d, f.flushReceipts)
		return
	}
	q.timer.Reset(d)
}

func (q *receiptQueue) stopTimer() {
	if q.timer != nil {
		q.timer.Stop()
	}
}

// addToReceipt queues a recorded result for the worker's next receipt. It reports false if the
// session has ended. It leaves the signing to another goroutine, because it is called on an
// entity's goroutine, which must not be delayed.
func (s *session) addToReceipt(r proof.Recorded) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	switch first, full := s.receipts.add(r); {
	case full || s.needsReceiptsNow():
		s.flushReceiptsLocked()
	case first:
		s.receipts.startTimer(s.gw.cfg.ReceiptInterval, s)
	}
	return true
}

// needsReceiptsNow reports whether receipts should be signed without delay, because the worker is
// draining and either has no tasks left or may move to another gateway at any moment. The caller
// holds mu.
func (s *session) needsReceiptsNow() bool {
	return s.status.draining && (s.tasks.len() == 0 || s.gw.deps.Elsewhere != nil && s.gw.draining.Load())
}

// flushReceipts signs and sends the receipts for all queued results, in the background.
func (s *session) flushReceipts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.flushReceiptsLocked()
	}
}

// flushReceiptsLocked is like flushReceipts. It does nothing before Welcome, which must be sent
// first. The caller holds mu and has checked that the session has not ended, which implies that the
// goroutine pool is still open.
func (s *session) flushReceiptsLocked() {
	if !s.welcomed || s.receipts.empty() {
		return
	}
	s.receipts.stopTimer()
	batches := s.receipts.take()
	s.gw.pool.Go(func() {
		for _, b := range batches {
			s.send(s.gw.signReceipt(s.key[:], b))
		}
	})
}

// inheritReceipts takes over the unsigned receipts of the worker's earlier session.
func (s *session) inheritReceipts(batches []*receiptBatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(batches) == 0:
		return
	case s.ended:
		s.gw.offlineReceipts.addBatches(s.key, batches, time.Now().Add(offlineReceiptTTL))
		return
	}
	s.receipts.prepend(batches)
	s.flushReceiptsLocked()
}

// takeUnsignedReceipts removes and returns the queued batches of a session that has ended.
func (s *session) takeUnsignedReceipts() []*receiptBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.receipts.take()
}

// saveUnsignedReceipts keeps the queued batches of a session that has ended for the worker's next
// session.
func (s *session) saveUnsignedReceipts() {
	s.gw.offlineReceipts.addBatches(s.key, s.takeUnsignedReceipts(), time.Now().Add(offlineReceiptTTL))
	s.gw.deliverOfflineReceipts(s.key)
}

// deliverOfflineReceipts passes a worker's entries in g.offlineReceipts to its current session, if
// it has one. A session collects these entries when it registers, so this covers those that are
// added later.
func (g *Gateway) deliverOfflineReceipts(worker [32]byte) {
	if now := g.sessions.get(worker[:]); now != nil && !now.hasEnded() {
		now.inheritReceipts(g.offlineReceipts.remove(worker))
	}
}

// finalReceipts signs the queued batches and returns them as encoded messages, to be sent before
// the connection closes.
func (s *session) finalReceipts() (encoded [][]byte) {
	for _, b := range s.takeUnsignedReceipts() {
		if m, err := wire.AppendFromOrchestrator(nil, s.gw.signReceipt(s.key[:], b)); err == nil {
			encoded = append(encoded, m)
		}
	}
	return encoded
}
