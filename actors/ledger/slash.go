package ledger

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// minMargin is the number of workers by which the agreeing group must outnumber the largest group
// with another result before any worker is slashed.
const minMargin = 2

// slash penalises the contradicted workers of a decision that the sender has already settled.
func (d *draft) slash(sender []byte, dec *ledgerv1.Decision) *refusal {
	if r := d.checkMaySlash(sender); r != nil {
		return r
	}
	if r := d.checkSlashEvidence(sender, dec); r != nil {
		return r
	}
	beneficiaries := make([][]byte, len(dec.Agreeing))
	for i, r := range dec.Agreeing {
		beneficiaries[i] = r.Worker
	}
	slices.SortFunc(beneficiaries, bytes.Compare)
	// Compute all penalties from the totals before this slash, so that the order of the results
	// does not matter.
	inWindow, all := d.tx.totals.inWindow, d.tx.totals.stakes
	for _, r := range dec.Contradicted {
		evidenceKeys := []Hash{seal.EvidenceKey(attestationID(dec.Job, r)), seal.EvidenceKey(judgementID(sender, r.Worker, dec.Job))}
		if d.get(evidenceKeys[0]) != nil || d.get(evidenceKeys[1]) != nil {
			return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN, "result of %x for job %s", r.Worker, dec.Job)
		}
		d.set(evidenceKeys[0], marker)
		d.set(evidenceKeys[1], marker)
		d.schedule(heightAfter(d.height, d.params.EvidenceBlocks+1), &ledgerv1.Due{Kind: &ledgerv1.Due_Forget{Forget: evidenceKeys[1][:]}})
		d.freeze(sender, r.Worker, dec.Job, beneficiaries, penaltyOf(d.params, d.params.SlashWrongPpm, inWindow, all))
	}
	return nil
}

// checkMaySlash returns a refusal unless the sender is a validator that is neither jailed nor
// tombstoned.
func (d *draft) checkMaySlash(sender []byte) *refusal {
	switch a := d.account(sender); {
	case !light.Member(d.tx.validators, sender):
		return refuse(forbidden, "only a validator slashes")
	case a.Tombstoned:
		return refuse(forbidden, "the key has equivocated")
	case a.JailedUntil != 0:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_JAILED, "until %d at least", a.JailedUntil)
	}
	return nil
}

// checkSlashEvidence returns a refusal unless the decision proves that the contradicted workers
// were wrong.
func (d *draft) checkSlashEvidence(sender []byte, dec *ledgerv1.Decision) *refusal {
	settled := d.settled(sender, dec.Job)
	if settled == nil {
		return refuse(badEvidence, "the sender has not settled job %s", dec.Job)
	}
	switch {
	case !bytes.Equal(settled.Checksum, dec.Checksum):
		return refuse(badEvidence, "job %s was settled with another checksum", dec.Job)
	case d.height-settled.Height > d.params.EvidenceBlocks:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_OLD_EVIDENCE, "job %s was settled at %d", dec.Job, settled.Height)
	case !dec.Referee && !d.params.SlashOnQuorum:
		return refuse(badEvidence, "the referee has not confirmed the result")
	}
	if r := checkAgreeing(dec); r != nil {
		return r
	}
	groups := map[Hash]int{}
	largest := 0
	for i, r := range dec.Contradicted {
		sum := checksum(r)
		switch {
		case bytes.Equal(sum[:], dec.Checksum):
			return refuse(badEvidence, "contradicted result %d agrees", i)
		case containsWorker(dec.Contradicted[:i], r.Worker) || containsWorker(dec.Agreeing, r.Worker):
			return refuse(badEvidence, "worker %x is there twice", r.Worker)
		}
		groups[sum]++
		largest = max(largest, groups[sum])
	}
	if margin := len(dec.Agreeing) - largest; margin < minMargin {
		return refuse(badEvidence, "a margin of %d, want %d", margin, minMargin)
	}
	return nil
}

// penaltyOf returns a function that computes an account's penalty at the base rate basicPpm.
// inWindow is the amount slashed in the last CorrelationBlocks blocks, and all is the total stake.
func penaltyOf(p *ledgerv1.Params, basicPpm, inWindow, all uint64) func(*ledgerv1.Account) uint64 {
	return func(a *ledgerv1.Account) uint64 {
		return penalty(atRisk(a), basicPpm, p.CorrelationFactor, inWindow, all)
	}
}

// freeze deducts a penalty from the worker's stake and holds it until the appeal period ends. It
// also lowers the worker's reputation, and jails the worker if that falls below the threshold.
func (d *draft) freeze(orchestrator, worker []byte, job string, beneficiaries [][]byte, cost func(*ledgerv1.Account) uint64) {
	a := d.account(worker)
	p := &ledgerv1.Penalty{Amount: cost(a), Due: heightAfter(d.height, d.params.AppealBlocks), Beneficiaries: beneficiaries}
	deductStake(a, p.Amount)
	move(&d.tx.totals.stakes, &d.tx.totals.penalties, p.Amount)
	d.addToSlashWindow(p.Amount)
	addSaturating(&a.Contradicted, 1)
	addSaturating(&a.Slashed, p.Amount)
	before := a.ReputationPpm
	a.ReputationPpm = nextReputation(before, false)
	p.ReputationLost = before - a.ReputationPpm
	if a.ReputationPpm < d.params.ReputationJailPpm && !a.Tombstoned {
		a.JailedUntil = max(a.JailedUntil, heightAfter(d.height, d.params.JailBlocks))
		p.JailedUntil = a.JailedUntil
	}
	d.set(seal.PenaltyKey(orchestrator, worker, job), encode(p))
	d.schedule(p.Due, &ledgerv1.Due{Kind: &ledgerv1.Due_Penalty{
		Penalty: &ledgerv1.DuePenalty{Orchestrator: orchestrator, Worker: worker, Job: job},
	}})
}

// addToSlashWindow adds amount to the total of recent slashes for the next CorrelationBlocks
// blocks. That total raises the rate of later penalties; see penalty.
func (d *draft) addToSlashWindow(amount uint64) {
	if amount == 0 {
		return
	}
	addSaturating(&d.tx.totals.inWindow, amount)
	d.schedule(heightAfter(d.height, d.params.CorrelationBlocks), &ledgerv1.Due{Kind: &ledgerv1.Due_Unslash{Unslash: amount}})
}

// distributePenalty pays out a penalty whose appeal period has ended. It splits half of the amount
// equally among the workers whose result was correct, and burns the rest.
func (d *draft) distributePenalty(orchestrator, worker []byte, job string) {
	trieKey := seal.PenaltyKey(orchestrator, worker, job)
	v := d.get(trieKey)
	if v == nil {
		return // The penalty was voided.
	}
	p := decode(v, new(ledgerv1.Penalty))
	if p.Due > d.height {
		return
	}
	if n := uint64(len(p.Beneficiaries)); n > 0 {
		share := p.Amount / 2 / n
		for _, key := range p.Beneficiaries {
			if share > 0 && move(&d.tx.totals.penalties, &d.tx.totals.balances, share) {
				a := d.account(key)
				credit(a, share)
				addSaturating(&a.Earned, share)
				p.Amount -= share
			}
		}
	}
	move(&d.tx.totals.penalties, &d.tx.totals.burned, p.Amount)
	d.set(trieKey, nil)
}

// void cancels a penalty that is still open to appeal, if a quorum of validators approves. It
// returns the amount to the worker's stake and reverses the slash's effects on reputation,
// statistics and jail.
func (d *draft) void(t *ledgerv1.SlashVoid) *refusal {
	if r := checkQuorum(d.tx.validators, t.Approvals); r != nil {
		return r
	}
	b, err := parseSlashVoid(t)
	if err != nil {
		return refuse(badEvidence, "%v", err) // Unreachable after Check.
	}
	trieKey := seal.PenaltyKey(b.Orchestrator, b.Worker, b.Job)
	v := d.get(trieKey)
	if v == nil {
		return refuse(forbidden, "no such penalty is frozen")
	}
	p, a := decode(v, new(ledgerv1.Penalty)), d.account(b.Worker)
	if !move(&d.tx.totals.penalties, &d.tx.totals.stakes, p.Amount) {
		return refuse(overflow, "stakes")
	}
	a.Stake += p.Amount
	a.Slashed -= min(p.Amount, a.Slashed)
	a.Contradicted -= min(1, a.Contradicted)
	a.ReputationPpm = min(a.ReputationPpm+p.ReputationLost, million)
	if p.JailedUntil != 0 && p.JailedUntil == a.JailedUntil {
		a.JailedUntil = 0
	}
	d.set(trieKey, nil)
	return nil
}

// attestationID identifies one signed result. An attestation carries no height and could be
// resubmitted indefinitely, so the state entry that marks this ID as slashed is never deleted.
func attestationID(job string, r *ledgerv1.Result) Hash {
	b := append([]byte("shardy/judged/v1\x00"), r.Worker...)
	b = binary.BigEndian.AppendUint32(b, r.Slot)
	b = binary.BigEndian.AppendUint64(b, r.Token)
	return sha256.Sum256(append(b, job...))
}

// judgementID identifies an orchestrator's slash of one worker for one job.
func judgementID(orchestrator, worker []byte, job string) Hash {
	b := append([]byte("shardy/judgement/v1\x00"), orchestrator...)
	b = append(b, worker...)
	return sha256.Sum256(append(b, job...))
}
