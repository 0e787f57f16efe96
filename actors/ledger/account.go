package ledger

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	insufficientBalance = ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE
	overflow            = ledgerv1.ReceiptCode_RECEIPT_CODE_OVERFLOW
	forbidden           = ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_ALLOWED
	outOfRange          = ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE
)

// jailed reports whether the account is barred from earning the stake bonus and from slashing
// others. An account stays jailed after JailedUntil has passed, until it sends an Unjail action. A
// tombstoned account, one that was banned for equivocation, is jailed permanently.
func jailed(a *ledgerv1.Account) bool { return a.JailedUntil != 0 || a.Tombstoned }

func (d *draft) transfer(sender []byte, t *ledgerv1.Transfer) *refusal {
	from := d.account(sender)
	if from.Balance < t.Amount {
		return refuse(insufficientBalance, "balance is %d", from.Balance)
	}
	if !move(&from.Balance, &d.account(t.To).Balance, t.Amount) {
		return refuse(overflow, "balance of the receiver")
	}
	return nil
}

func (d *draft) stakeSet(sender []byte, t *ledgerv1.StakeSet) *refusal {
	a := d.account(sender)
	switch {
	case a.Tombstoned:
		return refuse(forbidden, "the key has equivocated")
	case a.Stake >= t.Stake:
		return nil // The stake is already high enough.
	case a.Balance < t.Stake-a.Stake:
		return refuse(insufficientBalance, "balance is %d, %d are missing in the stake", a.Balance, t.Stake-a.Stake)
	}
	more := t.Stake - a.Stake
	if !move(&a.Balance, &a.Stake, more) || !move(&d.tx.totals.balances, &d.tx.totals.stakes, more) {
		return refuse(overflow, "stake")
	}
	return nil
}

func (d *draft) unstake(sender []byte, t *ledgerv1.Unstake) *refusal {
	a := d.account(sender)
	if a.Stake < t.Amount {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE, "stake is %d", a.Stake)
	}
	if light.Member(d.tx.validators, sender) && a.Stake-t.Amount < d.params.MinValidatorStake {
		return refuse(forbidden, "a validator keeps a stake of %d", d.params.MinValidatorStake)
	}
	release := heightAfter(d.height, d.params.UnbondingBlocks)
	n := len(a.Unbonding)
	switch {
	case n > 0 && a.Unbonding[n-1].Release == release: // Merge with the entry created in this block.
		a.Unbonding[n-1] = &ledgerv1.Unbonding{Amount: a.Unbonding[n-1].Amount + t.Amount, Release: release}
	case n >= MaxUnbonding:
		return refuse(outOfRange, "%d parts of the stake are unbonding", n)
	default:
		a.Unbonding = append(a.Unbonding, &ledgerv1.Unbonding{Amount: t.Amount, Release: release})
		d.schedule(release, &ledgerv1.Due{Kind: &ledgerv1.Due_Release{Release: sender}})
	}
	a.Stake -= t.Amount
	return nil
}

// release moves unstaked amounts whose waiting period has ended from the account's Unbonding list
// to its balance.
func (d *draft) release(key []byte) {
	a := d.account(key)
	a.Unbonding = slices.DeleteFunc(a.Unbonding, func(u *ledgerv1.Unbonding) bool {
		return u.Release <= d.height && move(&d.tx.totals.stakes, &d.tx.totals.balances, u.Amount) && credit(a, u.Amount)
	})
}

// credit adds amount to the account's balance and always returns true. The balance cannot overflow,
// because the total supply is at most MaxSupply.
func credit(a *ledgerv1.Account, amount uint64) bool {
	a.Balance += amount
	return true
}

func (d *draft) unjail(sender []byte) *refusal {
	a := d.account(sender)
	switch {
	case a.JailedUntil == 0:
		return refuse(forbidden, "the key is not in jail")
	case d.height < a.JailedUntil:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_JAILED, "until %d", a.JailedUntil)
	}
	a.JailedUntil = 0
	return nil
}

// atRisk returns the amount that can be slashed from an account: its stake plus the unstaked
// amounts that have not been released yet.
func atRisk(a *ledgerv1.Account) uint64 {
	all := a.Stake
	for _, u := range a.Unbonding {
		all += u.Amount
	}
	return all
}

// deductStake deducts amount from the account's stake and then from its unbonding entries, newest
// first. amount must not exceed atRisk(a).
func deductStake(a *ledgerv1.Account, amount uint64) {
	from := min(a.Stake, amount)
	a.Stake -= from
	amount -= from
	for i := len(a.Unbonding) - 1; i >= 0 && amount > 0; i-- {
		u := a.Unbonding[i]
		from := min(u.Amount, amount)
		amount -= from
		a.Unbonding[i] = &ledgerv1.Unbonding{Amount: u.Amount - from, Release: u.Release}
	}
	a.Unbonding = slices.DeleteFunc(a.Unbonding, func(u *ledgerv1.Unbonding) bool { return u.Amount == 0 })
}
