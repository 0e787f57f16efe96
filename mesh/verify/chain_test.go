package verify

import (
	"testing"

	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// BenchmarkVerify measures the verification of blocks that have twenty transfers each, on a chain
// with four validators.
func BenchmarkVerify(b *testing.B) {
	m := chaintest.New(b, 4, 2)
	root, err := ParseGenesis(m.Genesis)
	if err != nil {
		b.Fatal(err)
	}
	m.Grow(50, 20)
	checks := make([]*operatorv1.GetBlockResponse, len(m.Blocks))
	for i, block := range m.Blocks {
		checks[i] = &operatorv1.GetBlockResponse{Block: block, Receipts: m.Receipts[i]}
	}
	for b.Loop() {
		e := &executingVerifier{state: root.State}
		for i, res := range checks {
			if _, err := e.block(uint64(i)+1, res); err != nil {
				b.Fatal(err)
			}
		}
	}
	b.ReportMetric(float64(b.N*len(checks)*20)/b.Elapsed().Seconds(), "transactions/s")
}
