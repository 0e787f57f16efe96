package consensus

import (
	"context"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/cputime"
)

// BenchmarkFourValidators measures the cost of ordering. Signed transactions of 105 bytes are
// submitted to every validator, as gossip would do. The four validators run in one process,
// communicate in memory and write blocks to disk. It reports CPU time per transaction and
// validator, excluding the creation of the transactions.
func BenchmarkFourValidators(b *testing.B) { benchmark(b, 4, signed) }

// BenchmarkOneValidator is like BenchmarkFourValidators with a single validator.
func BenchmarkOneValidator(b *testing.B) { benchmark(b, 1, signed) }

// BenchmarkFourValidatorsUnsigned skips the verification of transaction signatures, which is most
// of the cost.
func BenchmarkFourValidatorsUnsigned(b *testing.B) { benchmark(b, 4, unsigned) }

var benchmarkKey = testKey(100)

func signed(i int) []byte { return signedTx(i, benchmarkKey) }

func unsigned(i int) []byte {
	tx := signedTx(i, benchmarkKey)
	tx[0] = 't'
	return tx
}

func benchmark(b *testing.B, n int, makeTx func(int) []byte) {
	const batch = 2000
	net := newNetworkIn(b, b.TempDir(), n, func(c *Config) { c.BatchInterval = 50 * time.Millisecond })
	defer net.close()
	nodes := net.startAll()
	ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
	defer cancel()
	i := 0
	var used time.Duration
	began := time.Now()
	for b.Loop() {
		txs := make([][]byte, batch)
		for j := range txs {
			txs[j] = makeTx(i)
			i++
		}
		before := cputime.Used()
		done := make(chan error, n)
		for _, node := range nodes {
			go func() {
				for _, tx := range txs {
					if err := node.engine.Submit(ctx, tx); err != nil {
						done <- err
						return
					}
				}
				last := string(txs[batch-1])
				done <- node.ledger.await(ctx, func() bool { return node.ledger.count[last] > 0 })
			}()
		}
		for range nodes {
			if err := <-done; err != nil {
				b.Fatal(err)
			}
		}
		used += cputime.Used() - before
	}
	b.ReportMetric(float64(used.Microseconds())/float64(i)/float64(n), "cpu-us/tx/node")
	b.ReportMetric(float64(i)/time.Since(began).Seconds(), "tx/s")
}
