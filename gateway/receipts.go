package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// batch is results that were recorded and whose receipt is still to be signed. It has one owner.
type receiptBatch struct {
	buf  *buffer // encoded results; nil: none yet
	size int     // bytes of buf that are in use
	n    int     // results, at most proof.MaxRecorded
}

const (
	initialBatchSize    = 1 << minClass // bytes: a dozen results
	maxRecordedOverhead = 96            // of an encoded result, without its job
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

// receipt signs a batch, which is gone afterwards.
func (g *Gateway) signReceipt(worker []byte, b *receiptBatch) *workerv1.FromOrchestrator {
	m := proof.SignRecorded(g.cfg.Key, worker, time.Now().UnixMicro(), b.buf.b[:b.size])
	b.free()
	g.count.receipts.Add(1)
	return &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Receipts{Receipts: m}}
}

// owe notes a recorded result for the worker's next receipt. It reports false when the session has ended. It signs
// nothing itself: its caller is an entity's goroutine.
func (s *session) addToReceipt(r proof.Recorded) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	if n := len(s.owed); n == 0 || s.owed[n-1].n >= proof.MaxRecorded {
		s.owed = append(s.owed, &receiptBatch{})
	}
	last := s.owed[len(s.owed)-1]
	last.add(r)
	switch {
	case last.n >= proof.MaxRecorded || s.needsReceiptsNow():
		s.flushReceiptsLocked()
	case last.n == 1 && len(s.owed) == 1:
		s.remind()
	}
	return true
}

// leaving says that nothing more will come from a worker that drains, or that it may go to another door at any moment. The
// caller holds mu.
func (s *session) needsReceiptsNow() bool {
	return s.drained && (len(s.tasks)+len(s.settling) == 0 || s.gw.deps.Elsewhere != nil && s.gw.draining.Load())
}

// remind has the receipts signed in a while. The caller holds mu.
func (s *session) remind() {
	if s.due == nil {
		s.due = time.AfterFunc(s.gw.cfg.ReceiptInterval, s.flushReceipts)
		return
	}
	s.due.Reset(s.gw.cfg.ReceiptInterval)
}

// settleUp has receipts signed for all that is owed.
func (s *session) flushReceipts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		s.flushReceiptsLocked()
	}
}

// sign hands what is owed to a goroutine that signs it. Before the worker is welcome nothing else may be said to it, so
// it waits. The caller holds mu, and the session has not ended: so the crew has not either.
func (s *session) flushReceiptsLocked() {
	if !s.welcomed || len(s.owed) == 0 {
		return
	}
	if s.due != nil {
		s.due.Stop()
	}
	owed := s.owed
	s.owed = nil
	s.gw.pool.Go(func() {
		for _, b := range owed {
			s.send(s.gw.signReceipt(s.key[:], b))
		}
	})
}

// inherit takes over what another session owed the worker.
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
	s.owed = append(batches, s.owed...)
	s.flushReceiptsLocked()
}

// unpaid takes what an ended session still owes.
func (s *session) takeUnsignedReceipts() []*receiptBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	owed := s.owed
	s.owed = nil
	return owed
}

// keepOwed keeps what an ended session still owes for the next one of its worker.
func (s *session) saveUnsignedReceipts() {
	s.gw.offlineReceipts.addBatches(s.key, s.takeUnsignedReceipts(), time.Now().Add(offlineReceiptTTL))
	s.gw.deliverOfflineReceipts(s.key)
}

// handOver gives a worker that is back what came into its arrears after it had looked there.
func (g *Gateway) deliverOfflineReceipts(worker [32]byte) {
	if now := g.sessions.get(worker[:]); now != nil && !now.hasEnded() {
		now.inheritReceipts(g.offlineReceipts.remove(worker))
	}
}

// lastReceipts are the receipts that go out with the last words.
func (s *session) finalReceipts() (encoded [][]byte) {
	for _, b := range s.takeUnsignedReceipts() {
		if m, err := wire.AppendFromOrchestrator(nil, s.gw.signReceipt(s.key[:], b)); err == nil {
			encoded = append(encoded, m)
		}
	}
	return encoded
}

// arrears keeps what is owed to workers whose socket is gone, for those that come back soon.
type offlineReceipts struct {
	mu   sync.Mutex
	m    map[[32]byte]*offlineBatches // guarded by mu
	size int                          // bytes of the buffers in m; guarded by mu
}

type offlineBatches struct {
	batches []*receiptBatch
	until   time.Time
}

const (
	// maxArrears is how many bytes of results are kept for workers that are away.
	maxOfflineReceiptBytes = 16 * mebibyte
	// arrearsGrace is for how long.
	offlineReceiptTTL = time.Minute
)

func (o *offlineReceipts) addBatches(worker [32]byte, batches []*receiptBatch, until time.Time) {
	if len(batches) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range batches {
		if o.size+len(b.buf.b) > maxOfflineReceiptBytes {
			b.free()
			continue
		}
		o.size += len(b.buf.b)
		x := o.entryLocked(worker)
		x.batches, x.until = append(x.batches, b), until
	}
}

// add notes a result that was recorded while its worker was away.
func (o *offlineReceipts) addResult(worker [32]byte, r proof.Recorded, until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.size > maxOfflineReceiptBytes {
		return
	}
	x := o.entryLocked(worker)
	if n := len(x.batches); n == 0 || x.batches[n-1].n >= proof.MaxRecorded {
		x.batches = append(x.batches, &receiptBatch{buf: getBuffer(initialBatchSize)})
		o.size += initialBatchSize
	}
	last := x.batches[len(x.batches)-1]
	before := len(last.buf.b)
	last.add(r)
	o.size += len(last.buf.b) - before
	x.until = until
}

// of is a worker's. The caller holds mu.
func (o *offlineReceipts) entryLocked(worker [32]byte) *offlineBatches {
	if o.m == nil {
		o.m = make(map[[32]byte]*offlineBatches)
	}
	if o.m[worker] == nil {
		o.m[worker] = &offlineBatches{}
	}
	return o.m[worker]
}

func (o *offlineReceipts) remove(worker [32]byte) []*receiptBatch {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.removeLocked(worker)
}

// remove takes a worker's out. The caller holds mu.
func (o *offlineReceipts) removeLocked(worker [32]byte) []*receiptBatch {
	x := o.m[worker]
	if x == nil {
		return nil
	}
	delete(o.m, worker)
	for _, b := range x.batches {
		o.size -= len(b.buf.b)
	}
	return x.batches
}

// forget drops what nobody has come for.
func (o *offlineReceipts) expire(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for worker, x := range o.m {
		if now.After(x.until) {
			for _, b := range o.removeLocked(worker) {
				b.free()
			}
		}
	}
}
