package gateway

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The receipts of disconnected workers have a size limit, are accounted correctly, and eventually
// expire.
func TestOfflineReceiptsAreBounded(t *testing.T) {
	t.Parallel()
	var a offlineReceipts
	now := time.Now()
	worker := func(n int) [32]byte { return [32]byte{byte(n), byte(n >> 8), byte(n >> 16)} }
	long := proof.Recorded{Job: string(make([]byte, 200))}
	for n := range 100 { // Each worker gets several batches.
		for range proof.MaxRecorded + 1 {
			a.addResult(worker(n), long, now.Add(time.Duration(n)*time.Second))
		}
	}
	for n := range maxOfflineReceiptBytes / initialBatchSize {
		b := &receiptBatch{}
		b.add(proof.Recorded{Job: "job"})
		a.addBatches(worker(1000+n), []*receiptBatch{b}, now)
	}
	if a.size > maxOfflineReceiptBytes+initialBatchSize<<6 {
		t.Fatalf("%d bytes are kept, limit %d", a.size, maxOfflineReceiptBytes)
	}
	batches := a.remove(worker(99))
	if len(batches) != 2 || batches[0].n != proof.MaxRecorded || batches[1].n != 1 || a.remove(worker(99)) != nil {
		t.Fatalf("got %d batches, want a full one and one with a single result", len(batches))
	}
	a.expire(now.Add(50*time.Second + time.Millisecond))
	if len(a.m) != 48 || a.m[worker(51)] == nil || a.m[worker(50)] != nil {
		t.Fatalf("%d workers remain, want workers 51 to 98", len(a.m))
	}
	a.expire(now.Add(time.Hour))
	if len(a.m) != 0 || a.size != 0 {
		t.Fatalf("%d workers and %d bytes are left", len(a.m), a.size)
	}
}

// BenchmarkReceipt measures the gateway's cost of a receipt per result.
func BenchmarkReceipt(b *testing.B) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		b.Fatal(err)
	}
	d := &Gateway{cfg: Config{Key: key}}
	worker := make([]byte, 32)
	b.ReportAllocs()
	for b.Loop() {
		var x receiptBatch
		for n := range uint64(proof.MaxRecorded) {
			x.add(proof.Recorded{
				Job: "01234567890123456789012345", Token: n << 40, Attested: true,
				Checksum: proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, n, [32]byte{}),
			})
		}
		d.signReceipt(worker, &x, time.Now())
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/proof.MaxRecorded, "ns/result")
}
