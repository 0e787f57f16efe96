package claim

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// MaxPageBytes limits the size of an encoded VerdictPage.
const MaxPageBytes = 1 << 20

// DecodePage decodes a page of verdicts.
func DecodePage(encoded []byte) (*ledgerv1.VerdictPage, error) {
	page := new(ledgerv1.VerdictPage)
	if len(encoded) > MaxPageBytes || proto.Unmarshal(encoded, page) != nil {
		return nil, fmt.Errorf("%w: a page of verdicts is too large or cannot be decoded", ErrMalformed)
	}
	return page, nil
}

// ProvePage returns a page with its inclusion proof, given the hashes of all pages of its range.
func ProvePage(hashes [][]byte, index int, page []byte) *ledgerv1.ProvenPage {
	return &ledgerv1.ProvenPage{Index: uint32(index), Page: page, Path: seal.Path(hashes, index)}
}

// decisionOf returns the parts of a decision that a range's verdict states.
func decisionOf(v *ledgerv1.Verdict) *ledgerv1.Decision {
	d := &ledgerv1.Decision{Job: v.Job, Checksum: v.Checksum, FirstSlot: v.FirstSlot}
	for _, worker := range v.Workers {
		d.Agreeing = append(d.Agreeing, &ledgerv1.Result{Worker: worker, Slot: v.FirstSlot})
	}
	if v.Forfeit {
		offer.Forfeit.Set(d)
	}
	offer.SetRestoredUs(d, v.RestoredUs)
	offer.SetSubmittedUs(d, v.SubmittedUs)
	return d
}

// SameRunInRange is like SameRun for a verdict in a range.
func SameRunInRange(receipt *workerv1.ReceiptsBody, r *workerv1.RecordedResult, v *ledgerv1.Verdict, blockUs int64) bool {
	return SameRun(receipt, r, decisionOf(v), blockUs)
}

// Owed returns the sum of the prices that a page promises a worker, or ledger.MaxSupply if that is less.
func Owed(page *ledgerv1.VerdictPage, worker []byte) (sum uint64) {
	for _, v := range page.Verdicts {
		if slices.ContainsFunc(v.Workers, func(key []byte) bool { return bytes.Equal(key, worker) }) {
			sum = min(sum+min(v.Price, ledger.MaxSupply), ledger.MaxSupply)
		}
	}
	return sum
}

// PayeeOf returns the entry of a worker in a part of a range, or nil. It also reports whether the
// worker's key is among those that the part covers.
func PayeeOf(part *ledgerv1.RangeSettlement, worker []byte) (p *ledgerv1.Payee, covered bool) {
	i, found := slices.BinarySearchFunc(part.Payees, worker, func(p *ledgerv1.Payee, key []byte) int { return bytes.Compare(p.Worker, key) })
	if found {
		return part.Payees[i], true
	}
	return nil, bytes.Compare(worker, part.AfterWorker) > 0 && (part.Last || i < len(part.Payees))
}

// judgeRange verifies the claim's pages, and completes v if they prove that the worker was left out of
// its job, or that the range pays it less than its verdicts promise.
func judgeRange(c *ledgerv1.Claim, part *ledgerv1.RangeSettlement, receipt *workerv1.ReceiptsBody, v *Verdict) error {
	var own *ledgerv1.Verdict
	var owed uint64
	result := receipt.Results[c.Result]
	decides := func(x *ledgerv1.Verdict) bool { return x.Job == v.Job && SameRunInRange(receipt, result, x, v.TimeUs) }
	for i, p := range c.Pages {
		if i > 0 && p.Index <= c.Pages[i-1].Index {
			return fmt.Errorf("%w: the pages are not in ascending order", ErrMalformed)
		}
		hash := sha256.Sum256(p.Page)
		if err := verifyMerklePath(p.Path, part.Pages, p.Index, part.Root, hash[:]); err != nil {
			return fmt.Errorf("page %d of the verdicts: %w", p.Index, err)
		}
		page, err := DecodePage(p.Page)
		if err != nil {
			return err
		}
		owed = min(owed+Owed(page, v.Worker), ledger.MaxSupply)
		if at := slices.IndexFunc(page.Verdicts, decides); at >= 0 && own == nil {
			own = page.Verdicts[at]
		}
	}
	if own == nil {
		return fmt.Errorf("%w: the pages have no verdict for this run of job %q", ErrSettlement, v.Job)
	}
	v.Price = own.Price
	v.Paid = own.Workers
	outcome := JudgeVerdict(receipt, result, own)
	payee, covered := PayeeOf(part, v.Worker)
	switch {
	case outcome == LeftOut:
		return nil
	case outcome == Paid && covered && owed > payee.GetAmount():
		v.Owed = owed
		v.Received = payee.GetAmount()
		return nil
	}
	return fmt.Errorf("%w: its result is %s", ErrUnfounded, outcome)
}

// JudgeVerdict is like JudgeReceipt for a verdict in a range. Paid means only that the verdict names the
// worker, so the caller MUST also compare Owed with the range's payee.
func JudgeVerdict(receipt *workerv1.ReceiptsBody, r *workerv1.RecordedResult, v *ledgerv1.Verdict) Fate {
	outcome := JudgeReceipt(receipt, r, decisionOf(v))
	if outcome == LeftOut && v.PartlyPaid {
		return Restored
	}
	return outcome
}
