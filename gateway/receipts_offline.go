package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

// offlineReceipts keeps the unsigned receipts of disconnected workers for a short time, in case
// they reconnect. Workers that send no ReceiptRequest have no other way to get them.
type offlineReceipts struct {
	mu   sync.Mutex
	m    map[[32]byte]*offlineBatches // guarded by mu
	size int                          // total size of the buffers in m, in bytes; guarded by mu
}

type offlineBatches struct {
	batches []*receiptBatch
	until   time.Time
}

const (
	// maxOfflineReceiptBytes limits the memory for the receipts of all disconnected workers.
	maxOfflineReceiptBytes = 16 * mebibyte
	// offlineReceiptTTL is how long those receipts are kept.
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
		x.batches = append(x.batches, b)
		x.until = until
	}
}

// addResult adds a result that was recorded while its worker was disconnected.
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

// entryLocked returns a worker's entry, creating it if necessary. The caller holds mu.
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

// removeLocked removes and returns a worker's batches. The caller holds mu.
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

// expire frees the batches of workers that did not reconnect in time.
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
