package ledger

import (
	"bytes"
	"iter"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const badEvidence = ledgerv1.ReceiptCode_RECEIPT_CODE_BAD_EVIDENCE

func (d *draft) escrow(sender []byte, e *ledgerv1.JobEscrow) *refusal {
	trieKey := seal.EscrowKey(sender, e.Job)
	a := d.account(sender)
	switch {
	case d.settled(sender, e.Job) != nil:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED, "job %s", e.Job)
	case !e.Listed && d.hasCursor(sender):
		return refuse(wrongVersion, "a sender that pays for ranges must list its escrows")
	case d.get(trieKey) != nil:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_ESCROW_EXISTS, "job %s", e.Job)
	case a.Balance < e.Amount:
		return refuse(insufficientBalance, "balance is %d", a.Balance)
	case !move(&d.tx.totals.balances, &d.tx.totals.escrows, e.Amount):
		return refuse(overflow, "escrows")
	}
	a.Balance -= e.Amount
	locked := &ledgerv1.Escrow{Amount: e.Amount, Opened: d.height}
	if e.Listed {
		locked.Owner = sender
		locked.Job = e.Job
	}
	d.set(trieKey, encode(locked))
	return nil
}

// ListedEscrows yields the jobs for which owner has an escrow that was opened with JobEscrow.listed. It
// scans the whole state.
func (s State) ListedEscrows(owner []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for trieKey, v := range s.trie.All(Hash{}) {
			if !bytes.Contains(v, owner) {
				continue
			}
			job := decode(v, new(ledgerv1.Escrow)).Job
			if seal.EscrowKey(owner, job) == trieKey && !yield(job) {
				return
			}
		}
	}
}

// settled returns the record of the sender's settlement of a job, or nil.
func (d *draft) settled(sender []byte, job string) *ledgerv1.Settled {
	return decodeSettled(d.get(seal.SettledKey(sender, job)))
}

// decodeSettled returns nil for an absent entry and for an acknowledgement.
func decodeSettled(value []byte) *ledgerv1.Settled {
	if value == nil || bytes.Equal(value, acknowledgement) {
		return nil
	}
	return decode(value, new(ledgerv1.Settled))
}

func (d *draft) refund(sender []byte, r *ledgerv1.Refund) *refusal {
	trieKey := seal.EscrowKey(sender, r.Job)
	v := d.get(trieKey)
	if v == nil {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_NO_ESCROW, "job %s", r.Job)
	}
	e := decode(v, new(ledgerv1.Escrow))
	if e.RefundAt != 0 {
		return refuse(forbidden, "the refund is due at %d", e.RefundAt)
	}
	e.RefundAt = heightAfter(d.height, d.params.ClaimBlocks)
	d.set(trieKey, encode(e))
	d.schedule(e.RefundAt, &ledgerv1.Due{Kind: &ledgerv1.Due_Refund{Refund: &ledgerv1.DueRefund{Owner: sender, Job: r.Job}}})
	return nil
}

// completeRefund returns an escrow to its owner, unless the job was settled after the refund was
// requested.
func (d *draft) completeRefund(owner []byte, job string) {
	trieKey := seal.EscrowKey(owner, job)
	v := d.get(trieKey)
	if v == nil {
		return
	}
	e := decode(v, new(ledgerv1.Escrow))
	if e.RefundAt == 0 || e.RefundAt > d.height || !move(&d.tx.totals.escrows, &d.tx.totals.balances, e.Amount) {
		return
	}
	credit(d.account(owner), e.Amount)
	d.set(trieKey, nil)
}

// settle pays the agreeing workers of a decision from the sender's escrow for the job, and returns
// the remainder to the sender.
func (d *draft) settle(sender []byte, t *ledgerv1.Settlement) *refusal {
	job := t.Decision.Job
	if d.account(sender).Tombstoned {
		return refuse(forbidden, "the key has equivocated")
	}
	if d.settled(sender, job) != nil {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED, "job %s", job)
	}
	if len(t.Results) == 0 && d.hasCursor(sender) {
		return refuse(wrongVersion, "a sender that pays for ranges must name the results of a job")
	}
	if r := d.resolve(sender, t.Results); r != nil {
		return r
	}
	v := d.get(seal.EscrowKey(sender, job))
	if v == nil {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_NO_ESCROW, "job %s", job)
	}
	if r := checkPayable(t.Decision); r != nil {
		return r
	}
	rewards, total, r := d.rewards(t)
	if r != nil {
		return r
	}
	e := decode(v, new(ledgerv1.Escrow))
	if total > e.Amount {
		return refuse(insufficientBalance, "%d to pay, %d in escrow", total, e.Amount)
	}
	for i, result := range t.Decision.Agreeing {
		d.payWorker(sender, result.Worker, &d.tx.totals.escrows, rewards[i], 1)
	}
	move(&d.tx.totals.escrows, &d.tx.totals.balances, e.Amount-total)
	credit(d.account(sender), e.Amount-total)
	d.set(seal.EscrowKey(sender, job), nil)
	settled := seal.SettledKey(sender, job)
	d.set(settled, encode(&ledgerv1.Settled{Checksum: t.Decision.Checksum, Height: d.height, Resolved: len(t.Results) > 0}))
	d.schedule(heightAfter(d.height, d.params.EvidenceBlocks+1), &ledgerv1.Due{Kind: &ledgerv1.Due_Forget{Forget: settled[:]}})
	return nil
}

// checkPayable returns a refusal unless the decision is a quorum or referee verdict that its
// agreeing results support.
func checkPayable(dec *ledgerv1.Decision) *refusal {
	if r := checkAgreeing(dec); r != nil {
		return r
	}
	switch dec.Basis {
	case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
		if len(dec.Agreeing) < 2 {
			return refuse(badEvidence, "a quorum of one")
		}
	case eventv1.VerdictBasis_VERDICT_BASIS_REFEREE:
		if !dec.Referee {
			return refuse(badEvidence, "the sender does not say that it was the referee")
		}
	default:
		return refuse(forbidden, "verdicts of basis %d are not paid", dec.Basis)
	}
	return nil
}

// checkAgreeing returns a refusal unless the agreeing results all have the decision's checksum and
// come from distinct workers.
func checkAgreeing(dec *ledgerv1.Decision) *refusal {
	for i, r := range dec.Agreeing {
		if sum := checksum(r); !bytes.Equal(sum[:], dec.Checksum) {
			return refuse(badEvidence, "agreeing result %d has another checksum", i)
		}
		if containsWorker(dec.Agreeing[:i], r.Worker) {
			return refuse(badEvidence, "agreeing worker %x is there twice", r.Worker)
		}
	}
	return nil
}

func containsWorker(results []*ledgerv1.Result, worker []byte) bool {
	for _, r := range results {
		if bytes.Equal(r.Worker, worker) {
			return true
		}
	}
	return false
}

// rewards returns the reward of each agreeing worker and the sum of the rewards.
func (d *draft) rewards(t *ledgerv1.Settlement) (each []uint64, total uint64, refused *refusal) {
	each = make([]uint64, len(t.Decision.Agreeing))
	for i, r := range t.Decision.Agreeing {
		earned, ok := rewardOf(d.params, d.account(r.Worker), t.Price)
		if !ok {
			return nil, 0, refuse(overflow, "reward of %x", r.Worker)
		}
		if total += earned; total > MaxSupply {
			return nil, 0, refuse(overflow, "sum of the rewards")
		}
		each[i] = earned
	}
	return each, total, nil
}

// rewardOf returns price with the bonus for the worker's stake. It returns false if that exceeds
// MaxSupply.
func rewardOf(p *ledgerv1.Params, worker *ledgerv1.Account, price uint64) (uint64, bool) {
	bonus := p.StakeBonusPpm
	if jailed(worker) {
		bonus = 0
	}
	earned, ok := reward(price, worker.Stake, bonus, p.StakeHalf)
	return earned, ok && earned <= MaxSupply
}

// payWorker pays the reward for some results, less the treasury's share, and returns the amount that
// the worker gets. The total at from MUST cover the reward.
func (d *draft) payWorker(sender, worker []byte, from *uint64, reward, results uint64) (net uint64) {
	a := d.account(worker)
	cut := applyPPM(reward, d.params.TreasuryPpm)
	net = reward - cut
	move(from, &d.tx.totals.treasury, cut)
	move(from, &d.tx.totals.balances, net)
	credit(a, net)
	addSaturating(&a.Earned, net)
	addSaturating(&a.Settled, results)
	if light.Member(d.tx.validators, sender) {
		a.ReputationPpm = raiseReputation(a.ReputationPpm, results)
	}
	return net
}
