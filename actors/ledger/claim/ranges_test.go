package claim

import (
	"crypto/sha256"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestRangeIsJudgedByTheVerdictOfTheSameRun(t *testing.T) {
	worker, sum := []byte("worker"), []byte("sum")
	page, err := proto.Marshal(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{
		{Job: "j", Checksum: sum, SubmittedUs: 1, Workers: [][]byte{worker}},
		{Job: "j", Checksum: sum, SubmittedUs: 2},
	}})
	if err != nil {
		t.Fatal(err)
	}
	hash := sha256.Sum256(page)
	hashes := [][]byte{hash[:]}
	root := seal.Root(hashes)
	c := &ledgerv1.Claim{Pages: []*ledgerv1.ProvenPage{ProvePage(hashes, 0, page)}}
	for run, want := range map[int64]error{1: ErrUnfounded, 2: nil, 3: ErrSettlement} {
		result := &workerv1.RecordedResult{Job: "j", Checksum: sum, Attested: true, SubmittedUs: run}
		receipt := &workerv1.ReceiptsBody{Worker: worker, Results: []*workerv1.RecordedResult{result}}
		err := judgeRange(c, &ledgerv1.RangeSettlement{Root: root[:], Pages: 1, Last: true}, receipt, &Verdict{Worker: worker, Job: "j"})
		if !errors.Is(err, want) {
			t.Errorf("run %d: %v, want %v", run, err, want)
		}
	}
}

// FuzzPage judges a range whose operator has committed to arbitrary bytes. An underpayment is proven only
// if the page promises more than the amount.
func FuzzPage(f *testing.F) {
	worker, sum := []byte("worker"), []byte("sum")
	for _, workers := range [][][]byte{nil, {worker}} {
		seed, err := proto.Marshal(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{{Job: "j", Checksum: sum, Price: 7, Workers: workers}}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed, uint64(6))
		f.Add(seed, uint64(7))
	}
	receipt := &workerv1.ReceiptsBody{Worker: worker, Results: []*workerv1.RecordedResult{{Job: "j", Checksum: sum, Attested: true}}}
	f.Fuzz(func(t *testing.T, page []byte, amount uint64) {
		hash := sha256.Sum256(page)
		hashes := [][]byte{hash[:]}
		root := seal.Root(hashes)
		part := &ledgerv1.RangeSettlement{Root: root[:], Pages: 1, Last: true, Payees: []*ledgerv1.Payee{{Worker: worker, Amount: amount}}}
		v := Verdict{Worker: worker, Job: "j"}
		err := judgeRange(&ledgerv1.Claim{Pages: []*ledgerv1.ProvenPage{ProvePage(hashes, 0, page)}}, part, receipt, &v)
		if err == nil && v.Owed > 0 && v.Owed <= amount {
			t.Errorf("%d of %d counts as an underpayment", amount, v.Owed)
		}
	})
}
