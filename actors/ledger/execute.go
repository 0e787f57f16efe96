package ledger

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// marker is the value of state entries for which only the presence of the key matters.
var marker = []byte{1}

// refusal is the reason why an action failed. It leaves the package only as a Receipt.
type refusal struct {
	code   ledgerv1.ReceiptCode
	detail string
}

// refuse returns a refusal with a formatted detail. The detail is stored in the receipt, and receipts are hashed into the block
// header, so changing the wording of any call would fork existing chains.
func refuse(code ledgerv1.ReceiptCode, format string, args ...any) *refusal {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// Execute executes the block at height and returns the new state and one receipt per transaction,
// in order. A failed transaction is reported in its receipt. Execute returns an error only for an
// invalid block: one with the wrong height, with transactions that were not checked for this chain
// or that the rules do not admit, or over the block limits.
func (s State) Execute(height uint64, txs []Checked) (State, []*ledgerv1.Receipt, error) {
	if height != s.height+1 || height > MaxHeight {
		return State{}, nil, fmt.Errorf("%w: height %d after %d", ErrBlock, height, s.height)
	}
	if err := s.checkBlockLimits(txs); err != nil {
		return State{}, nil, err
	}
	d := newDraft(s, height)
	d.recordRules()
	d.runDueTasks()
	receipts := make([]*ledgerv1.Receipt, len(txs))
	for i, t := range txs {
		receipts[i] = d.executeTransaction(t)
	}
	next, err := d.finish()
	return next, receipts, err
}

// checkBlockLimits returns an error if txs exceed the limits of a block, were not checked for
// this chain or are not admitted by its rules.
func (s State) checkBlockLimits(txs []Checked) error {
	if len(txs) > MaxBlockTransactions {
		return fmt.Errorf("%w: %d transactions, limit %d", ErrBlock, len(txs), MaxBlockTransactions)
	}
	size := 0
	for i, t := range txs {
		if t.body == nil || t.body.ChainId != s.chain {
			return fmt.Errorf("%w: transaction %d was not checked for chain %s", ErrBlock, i, s.chain)
		}
		if err := s.Admits(t); err != nil {
			return fmt.Errorf("%w: transaction %d: %w", ErrBlock, i, err)
		}
		size += len(t.encoded)
	}
	if size > MaxBlockBytes {
		return fmt.Errorf("%w: %d bytes of transactions, limit %d", ErrBlock, size, MaxBlockBytes)
	}
	return nil
}

// Screen returns the code with which the next block would reject the transaction before running its
// actions, or RECEIPT_CODE_OK. A transaction is rejected if it is a replay, has expired or expires
// too far in the future, or if its sender cannot pay the fee. Screen is meant for selecting
// transactions; a block that contains a rejected one is still valid, unless Admits rejects it too.
func (s State) Screen(c Checked) ledgerv1.ReceiptCode {
	if s.Admits(c) != nil {
		return forbidden
	}
	if r := screen(c, s.height+1, s.params.WindowBlocks, s.Executed(c.id)); r != nil {
		return r.code
	}
	if a, _ := s.Account(c.body.Sender); a.Balance < s.params.Fee {
		return ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE
	}
	return ledgerv1.ReceiptCode_RECEIPT_CODE_OK
}

func screen(c Checked, height, window uint64, executed bool) *refusal {
	switch {
	case executed:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED, "it was in a block before")
	case c.body.ValidUntil < height:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED, "it was valid until %d", c.body.ValidUntil)
	case c.body.ValidUntil > height+window:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE, "valid until %d is more than %d blocks away", c.body.ValidUntil, window)
	}
	return nil
}

// executeTransaction executes one transaction. Its actions take effect atomically. Even if one
// fails, the fee is charged and the transaction is recorded as executed, so that it cannot be
// replayed.
func (d *draft) executeTransaction(c Checked) *ledgerv1.Receipt {
	trieKey := seal.TransactionKey(c.id)
	if r := screen(c, d.height, d.params.WindowBlocks, d.get(trieKey) != nil); r != nil {
		return receipt(c, 0, r)
	}
	d.set(trieKey, marker)
	d.schedule(heightAfter(c.body.ValidUntil, 1), &ledgerv1.Due{Kind: &ledgerv1.Due_Forget{Forget: trieKey[:]}})
	if !d.chargeFee(c.body.Sender) {
		d.commitTx()
		return receipt(c, 0, refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE, "the fee is %d", d.params.Fee))
	}
	d.commitTx()
	for i, a := range c.body.Actions {
		if r := d.executeAction(c.body.Sender, a); r != nil {
			d.rollbackTx()
			return receipt(c, i, r)
		}
	}
	d.commitTx()
	return receipt(c, 0, nil)
}

// chargeFee deducts the fee, or the sender's whole balance if that is less, and reports whether the
// fee was paid in full.
func (d *draft) chargeFee(sender []byte) bool {
	if d.params.Fee == 0 {
		return true
	}
	if !d.exists(sender) {
		return false
	}
	a := d.account(sender)
	fee := min(d.params.Fee, a.Balance)
	a.Balance -= fee
	move(&d.tx.totals.balances, &d.tx.totals.treasury, fee)
	return fee == d.params.Fee
}

func receipt(c Checked, action int, r *refusal) *ledgerv1.Receipt {
	out := &ledgerv1.Receipt{Transaction: c.id[:], Code: ledgerv1.ReceiptCode_RECEIPT_CODE_OK}
	if r != nil {
		out.Code, out.Action, out.Detail = r.code, uint32(action), r.detail
	}
	return out
}

// executeAction executes one action and returns a refusal if it fails.
func (d *draft) executeAction(sender []byte, a *ledgerv1.Action) *refusal {
	switch k := a.Kind.(type) {
	case *ledgerv1.Action_Transfer:
		return d.transfer(sender, k.Transfer)
	case *ledgerv1.Action_StakeSet:
		return d.stakeSet(sender, k.StakeSet)
	case *ledgerv1.Action_Unstake:
		return d.unstake(sender, k.Unstake)
	case *ledgerv1.Action_Unjail:
		return d.unjail(sender)
	case *ledgerv1.Action_JobEscrow:
		return d.escrow(sender, k.JobEscrow)
	case *ledgerv1.Action_TaskVerified:
		return d.settle(sender, k.TaskVerified)
	case *ledgerv1.Action_Refund:
		return d.refund(sender, k.Refund)
	case *ledgerv1.Action_ConsensusMismatch:
		return d.slash(sender, k.ConsensusMismatch.Decision)
	case *ledgerv1.Action_Equivocation:
		return d.equivocation(k.Equivocation)
	case *ledgerv1.Action_LogAnchor:
		return d.anchor(sender, k.LogAnchor)
	case *ledgerv1.Action_ValidatorSet:
		return d.changeValidators(k.ValidatorSet)
	case *ledgerv1.Action_VoidSlash:
		return d.void(k.VoidSlash)
	case *ledgerv1.Action_RangeSettlement:
		return d.settleRange(sender, k.RangeSettlement)
	case *ledgerv1.Action_Acknowledgement:
		return d.acknowledge(sender, k.Acknowledgement)
	case *ledgerv1.Action_RulesChange:
		return d.changeRules(k.RulesChange)
	}
	return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_ALLOWED, "no such action") // Unreachable after Check.
}
