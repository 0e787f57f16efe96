package mesh

import (
	"testing"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
)

// BenchmarkBatch measures the overhead for a message of 32 transactions, excluding
// CheckTransaction: decoding, duplicate detection and queueing.
func BenchmarkBatch(b *testing.B) {
	c, err := configOf(0, &fakeChain{}).withDefaults()
	if err != nil {
		b.Fatal(err)
	}
	c.Ports.CheckTransaction = func([]byte) error { return nil }
	k := newGossipChecks(c, "self", nil)
	check := k.queued(k.checkTransactions)
	var txs [][]byte
	for i := range 32 {
		txs = append(txs, transaction(b, 50, i))
	}
	data := encoded(b, batchOf(txs...))
	for b.Loop() {
		m := &pubsub.Message{Message: &pb.Message{Topic: new(TransactionsTopic), Data: data}, ReceivedFrom: "other"}
		if k.decode(b.Context(), "other", m) != pubsub.ValidationAccept || check(b.Context(), "other", m) != pubsub.ValidationAccept {
			b.Fatal("refused")
		}
		k.forget(m)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/32, "ns/tx")
}
