package ledger

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const wrongVersion = ledgerv1.ReceiptCode_RECEIPT_CODE_WRONG_VERSION

var (
	errPayees = errors.New("the payees must have ascending keys, and an amount of at least 1 for each result")
	errPart   = errors.New("a part of a range must have a payee or a result, unless it is the last")
)

// Cursor returns the record of an orchestrator's last range settlement, or nil if it has made none.
func (s State) Cursor(orchestrator []byte) *ledgerv1.Cursor {
	return lookup[ledgerv1.Cursor](s, seal.CursorKey(orchestrator))
}

// Earnings returns the sum of an orchestrator's range settlements for a worker, or nil.
func (s State) Earnings(orchestrator, worker []byte) *ledgerv1.Earnings {
	return lookup[ledgerv1.Earnings](s, seal.EarningsKey(orchestrator, worker))
}

// Acknowledged reports whether the state has an entry for a job that workers of earlier releases
// accept as its settlement. Unlike Settled, it does not imply that the job was paid.
func (s State) Acknowledged(orchestrator []byte, job string) bool {
	return s.trie.Get(seal.SettledKey(orchestrator, job)) != nil
}

// Cost returns the balance that a range settlement would need in the next block, without the fee. It
// returns MaxSupply if no balance would suffice.
func (s State) Cost(r *ledgerv1.RangeSettlement) (total uint64) {
	for _, p := range r.GetPayees() {
		worker, _ := s.Account(p.Worker)
		earned, ok := rewardOf(s.params, worker, p.Amount)
		if !ok {
			return MaxSupply
		}
		total = min(total+earned, MaxSupply)
	}
	return total
}

// PartID returns the value that Cursor.part has after r.
func PartID(r *ledgerv1.RangeSettlement) Hash { return sha256.Sum256(encode(r)) }

// checkRangeShape validates the structure of a range settlement.
func checkRangeShape(r *ledgerv1.RangeSettlement) error {
	previous := r.GetAfterWorker()
	for _, p := range r.GetPayees() {
		if checkKey(p.Worker) != nil || bytes.Compare(previous, p.Worker) >= 0 || p.Results == 0 || p.Amount < p.Results {
			return errPayees
		}
		previous = p.Worker
	}
	empty := len(r.GetPayees()) == 0 && len(r.GetResults()) == 0 && !r.GetLast()
	return firstError(checkDigest(r.GetRoot()), errIf(empty, errPart), checkResolutionsShape(r.GetResults(), MaxPartBuckets))
}

func checkAcknowledgementShape(a *ledgerv1.Acknowledgement) (err error) {
	for _, j := range a.GetJobs() {
		err = firstError(err, checkKey(j.Worker), checkJobID(j.Job))
	}
	return err
}

// hasCursor reports whether a sender has settled a range. The ledger then refuses its payments in the forms of
// version 1 of the rules, which name no results and so could repeat those of a range.
func (d *draft) hasCursor(sender []byte) bool { return d.get(seal.CursorKey(sender)) != nil }

// settleRange pays one part of a range from the sender's balance, and advances its cursor.
func (d *draft) settleRange(sender []byte, r *ledgerv1.RangeSettlement) *refusal {
	payer := d.account(sender)
	if payer.Tombstoned {
		return refuse(forbidden, "the key has equivocated")
	}
	c := decode(d.get(seal.CursorKey(sender)), new(ledgerv1.Cursor))
	if refused := checkContinues(c, r, d.height); refused != nil {
		return refused
	}
	if refused := d.resolve(sender, r.Results); refused != nil {
		return refused
	}
	for _, p := range r.Payees {
		earned, ok := rewardOf(d.params, d.account(p.Worker), p.Amount)
		if !ok {
			return refuse(overflow, "reward of %x", p.Worker)
		}
		if payer.Balance < earned {
			return refuse(insufficientBalance, "the balance does not cover the reward of %x", p.Worker)
		}
		payer.Balance -= earned
		net := d.payWorker(sender, p.Worker, &d.tx.totals.balances, earned, p.Results)
		trieKey := seal.EarningsKey(sender, p.Worker)
		e := decode(d.get(trieKey), new(ledgerv1.Earnings))
		addSaturating(&e.Earned, net)
		if e.Earned > 0 { // The trie has no empty values.
			d.set(trieKey, encode(e))
		}
	}
	id := PartID(r)
	if r.Complete && !c.Complete {
		c.Complete = true
		c.CompleteUs = r.TimeUs
	}
	d.set(seal.CursorKey(sender), encode(&ledgerv1.Cursor{
		Orchestrator: sender, Sequence: r.Sequence, Height: d.height, TimeUs: r.TimeUs, Part: id[:], Complete: c.Complete, CompleteUs: c.CompleteUs,
		Origin: cmp.Or(r.Origin, c.Origin),
	}))
	return nil
}

// checkContinues returns a refusal unless r can follow c in the block at height.
func checkContinues(c *ledgerv1.Cursor, r *ledgerv1.RangeSettlement, height uint64) *refusal {
	switch {
	case r.PreviousHeight >= height: // A reader follows the parts from block to block.
		return refuse(wrongVersion, "a block has at most one part from each sender")
	case r.Sequence != c.Sequence+1:
		return refuse(wrongVersion, "part %d does not follow part %d", r.Sequence, c.Sequence)
	case r.PreviousHeight != c.Height || r.PreviousTimeUs != c.TimeUs:
		return refuse(wrongVersion, "the previous part is in block %d and has the time %d", c.Height, c.TimeUs)
	}
	return nil
}

// acknowledgement is the state entry of an acknowledged job. Earlier releases read it as a settlement
// whose block is unknown.
var acknowledgement = encode(&ledgerv1.Settled{Checksum: []byte{0}})

// acknowledge executes an Acknowledgement. The state has at most one acknowledged job for each pair of
// orchestrator and worker.
func (d *draft) acknowledge(sender []byte, a *ledgerv1.Acknowledgement) *refusal {
	for _, j := range a.Jobs {
		trieKey := seal.EarningsKey(sender, j.Worker)
		e := decode(d.get(trieKey), new(ledgerv1.Earnings))
		if e.Earned == e.AcknowledgedEarned {
			continue
		}
		previous := seal.SettledKey(sender, e.AcknowledgedJob)
		if bytes.Equal(d.get(previous), acknowledgement) {
			d.set(previous, nil)
		}
		if d.settled(sender, j.Job) == nil {
			d.set(seal.SettledKey(sender, j.Job), acknowledgement)
		}
		e.AcknowledgedJob = j.Job
		e.AcknowledgedEarned = e.Earned
		d.set(trieKey, encode(e))
	}
	return nil
}
