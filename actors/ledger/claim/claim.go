// Package claim verifies a worker's claim that an orchestrator left it unpaid: the orchestrator
// signed a receipt for the worker's result, and then settled the job on the ledger with that same
// result but without the worker. If the job was settled in a range, the claim has the page of verdicts
// that omits the worker, or pages that promise the worker more than the range pays it.
//
// A claim passes only if one key signed both the receipt and the settlement, and the settlement
// succeeded in a block certified by a quorum of validators that derive from the genesis. No claim
// passes against an orchestrator that pays every worker whose attested result agrees with the
// verdict. Verification needs only the claim and the genesis.
//
// There are five limits. A claim proves nothing if the receipt and the settlement are signed by
// different keys, as happens when an operator runs several processes with a key each. Results from
// before a requeue do not count, and the orchestrator itself states where the requeue happened
// (Decision.first_slot), and whether workers have forfeited their pay; a false statement can be
// detected in its log, but not here. A quorum of validators, including former validators, can
// certify a fabricated block. A receipt proves nothing against a settlement from the other side of a
// restore, and the orchestrator itself states the time of its last restore in both. Nor does it prove
// anything against the settlement of another run with the same job ID; see [SameRun].
package claim

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Errors returned for claims that prove nothing.
var (
	ErrMalformed  = errors.New("malformed claim")
	ErrReceipt    = errors.New("the receipt is not signed by the orchestrator")
	ErrSettlement = errors.New("the transaction is not that orchestrator's settlement of the receipt's job")
	ErrBlock      = errors.New("the block does not belong to this ledger")
	ErrInclusion  = errors.New("the transaction is not in the block")
	ErrFailed     = errors.New("the transaction failed")
	ErrUnfounded  = errors.New("the worker was not left out")
)

// Fate is the outcome of a settlement for a result that the same orchestrator recorded for the same
// job.
type Fate uint8

const (
	// Paid means that the settlement pays the worker.
	Paid Fate = iota
	// LeftOut means that the job was settled with the same result as the worker's, but the
	// settlement does not pay the worker. The worker was cheated.
	LeftOut
	// Contradicted means that the verdict was for a different result.
	Contradicted
	// Unattested means that the worker's result had no attestation (signature), so the ledger
	// cannot pay for it.
	Unattested
	// EarlierRound means that, according to the orchestrator, the job was requeued after the
	// result.
	EarlierRound
	// Crowded means that the settlement already pays the maximum number of workers,
	// ledger.MaxResults.
	Crowded
	// Forfeited means that, according to the orchestrator, the worker was caught or banned during the
	// job's pipeline, and gets no pay for it.
	Forfeited
	// Restored means that, according to the orchestrator, its log was restored from a backup between the
	// result and the verdict, or another transaction has paid a part of the job. The result may have been
	// lost, or paid by that transaction.
	Restored
)

var fateNames = [...]string{"paid", "left out", "contradicted", "unattested", "of an earlier round", "crowded out", "forfeited", "from across a restore"}

// String returns the outcome in words.
func (f Fate) String() string {
	if int(f) < len(fateNames) {
		return fateNames[f]
	}
	return "unknown"
}

// Judge returns the outcome of the settled decision d for a worker's recorded result r. Both MUST
// belong to the same job and orchestrator, and to the same run; see [SameRun].
func Judge(worker []byte, r *workerv1.RecordedResult, d *ledgerv1.Decision) Fate {
	requeued := r.GetSlot() < d.GetFirstSlot()
	for _, paid := range d.GetAgreeing() {
		if bytes.Equal(paid.GetWorker(), worker) {
			return Paid
		}
		if paid.GetSlot() < d.GetFirstSlot() {
			requeued = false // The decision pays a result from before its own first slot, so FirstSlot is not credible.
		}
	}
	switch {
	case !bytes.Equal(r.GetChecksum(), d.GetChecksum()):
		return Contradicted
	case !r.GetAttested():
		return Unattested
	case requeued:
		return EarlierRound
	case len(d.GetAgreeing()) >= ledger.MaxResults:
		return Crowded
	case offer.Forfeit.In(d):
		return Forfeited
	}
	return LeftOut
}

// JudgeReceipt is like Judge for a result in a receipt, and also considers restores.
func JudgeReceipt(receipt *workerv1.ReceiptsBody, r *workerv1.RecordedResult, d *ledgerv1.Decision) Fate {
	outcome := Judge(receipt.GetWorker(), r, d)
	omitted := outcome != Paid && outcome != Contradicted && outcome != Unattested
	if omitted && receipt.GetRestoredUs() != offer.RestoredUs(d) {
		return Restored
	}
	return outcome
}

// maxClockSkewUs is the largest assumed difference between the clock of an orchestrator and the time of a block.
const maxClockSkewUs = int64(time.Hour / time.Microsecond)

// SameRun reports whether a recorded result can be compared with the decision for its job ID in a block with the given time.
//
// A request that is repeated after its job was dropped from the log runs again with the same job ID. Receipts and decisions
// therefore state when the job was submitted. A false statement gains the orchestrator nothing that it would not gain by
// never settling the job: the result stays unpaid for everyone to see, and the log shows whether the job was dropped.
func SameRun(receipt *workerv1.ReceiptsBody, r *workerv1.RecordedResult, d *ledgerv1.Decision, blockUs int64) bool {
	recorded, decided := r.GetSubmittedUs(), offer.SubmittedUs(d)
	switch {
	case recorded != 0 && decided != 0:
		return recorded == decided
	case receipt.GetRestoredUs() != offer.RestoredUs(d): // A lost job may have been submitted again; see Restored.
		return true
	case recorded == 0: // The receipt is from an earlier release.
		return decided <= receipt.GetAtUs()
	}
	// The decision is. Its job has stayed in the log for as long as the ledger remembered it.
	return recorded <= blockUs+maxClockSkewUs
}

// Verdict holds the facts that a verified claim proves.
type Verdict struct {
	Chain        string
	Orchestrator []byte // public key that recorded the result and settled the job
	Worker       []byte // public key of the unpaid worker
	Job          string
	Slot         uint32
	Token        uint64
	Checksum     []byte // checksum of the result, equal to that of the verdict
	RecordedUs   int64  // when the receipt was signed, in Unix microseconds
	Transaction  ledger.Hash
	Block        ledger.Hash // hash of the block's header
	Height       uint64
	TimeUs       int64    // time of the block, in Unix microseconds
	Price        uint64   // base price per replica, before the stake bonus
	Paid         [][]byte // public keys of the workers that were paid
	// If Owed is not 0, the verdicts of a range promise the worker at least that much, but the range
	// pays it only Received. Both are before the stake bonus.
	Owed, Received uint64
}

// String describes the proven facts in one sentence.
func (v Verdict) String() string {
	if v.Owed > 0 {
		return fmt.Sprintf("the verdicts of orchestrator %x promise worker %x at least %d micro-units, but its settlement in block %d pays %d",
			v.Orchestrator, v.Worker, v.Owed, v.Height, v.Received)
	}
	return fmt.Sprintf("orchestrator %x recorded the result %x of worker %x for job %s, and settled the job with it in block %d without that worker",
		v.Orchestrator, v.Checksum, v.Worker, v.Job, v.Height)
}
