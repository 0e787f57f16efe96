package ledger

import (
	"bytes"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// checkQuorum returns a refusal unless a quorum of the set is among the approvals.
// Check has already verified the signatures. Duplicates and approvals by other keys are ignored.
func checkQuorum(set *ledgerv1.ValidatorSet, approvals []*ledgerv1.ValidatorSignature) *refusal {
	approvers := map[string]bool{}
	for _, s := range approvals {
		if light.Member(set, s.Validator) {
			approvers[string(s.Validator)] = true
		}
	}
	if want := light.Quorum(len(set.Validators)); len(approvers) < want {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_APPROVED, "%d of %d validators approve, want %d", len(approvers), len(set.Validators), want)
	}
	return nil
}

// changeValidators applies an approved change to the validator set. The new set certifies the
// blocks after this one.
func (d *draft) changeValidators(t *ledgerv1.ValidatorChange) *refusal {
	b, err := parseValidatorChange(t)
	if err != nil {
		return refuse(badEvidence, "%v", err) // Unreachable after Check.
	}
	current := d.tx.validators
	if b.Version != current.Version+1 {
		return refuse(wrongVersion, "version %d after %d", b.Version, current.Version)
	}
	if r := checkQuorum(current, t.Approvals); r != nil {
		return r
	}
	for _, key := range b.Remove {
		if !light.Member(current, key) {
			return refuse(forbidden, "%x is not a validator", key)
		}
	}
	for _, v := range b.Add {
		if r := d.checkCandidate(v.Key); r != nil {
			return r
		}
	}
	next := applyValidatorChange(current.Validators, b)
	if why := validatorSetProblem(next); why != "" {
		return refuse(outOfRange, "%s", why)
	}
	d.tx.validators = &ledgerv1.ValidatorSet{Version: b.Version, Validators: sortedByKey(next)}
	return nil
}

// checkCandidate returns a refusal if the key is tombstoned or has too little stake to become a
// validator.
func (d *draft) checkCandidate(key []byte) *refusal {
	if !d.exists(key) {
		if d.params.MinValidatorStake == 0 {
			return nil
		}
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE, "%x has no account", key)
	}
	switch a := d.account(key); {
	case a.Tombstoned:
		return refuse(forbidden, "%x has equivocated", key)
	case a.Stake < d.params.MinValidatorStake:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE, "stake of %x is %d, want %d", key, a.Stake, d.params.MinValidatorStake)
	}
	return nil
}

// applyValidatorChange returns present without the removed validators and with the added ones. An
// added validator replaces an existing one with the same key.
func applyValidatorChange(present []*ledgerv1.Validator, b *ledgerv1.ValidatorChangeBody) []*ledgerv1.Validator {
	gone := slices.Clone(b.Remove)
	for _, v := range b.Add {
		gone = append(gone, v.Key)
	}
	stay := slices.DeleteFunc(slices.Clone(present), func(v *ledgerv1.Validator) bool {
		return slices.ContainsFunc(gone, func(key []byte) bool { return bytes.Equal(key, v.Key) })
	})
	return append(stay, b.Add...)
}

// expel removes a key from the validator set immediately. It never removes the last validator,
// because that would halt the chain.
func (d *draft) expel(key []byte) {
	current := d.tx.validators
	if !light.Member(current, key) || len(current.Validators) == 1 {
		return
	}
	d.tx.validators = &ledgerv1.ValidatorSet{
		Version:    current.Version + 1,
		Validators: slices.DeleteFunc(slices.Clone(current.Validators), func(v *ledgerv1.Validator) bool { return bytes.Equal(v.Key, key) }),
	}
}
