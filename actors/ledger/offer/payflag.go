package offer

import ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"

// This file defines the statements that the sender of a payment can add to its decision.
//
// Validators refuse a transaction with an unknown field, and validators that differ on which basis is
// payable compute different blocks. The flags are therefore the highest bits of policy_version, which
// the sender signs and no rule of the ledger reads.

// A PaymentFlag is a statement of the sender. Only the sender's event log shows whether it is true.
type PaymentFlag uint64

const (
	// Sampled qualifies Decision.referee: the sender accepts the result as part of a pipeline that its
	// referee has sampled, and does not claim to have computed this job. A slash never has this flag.
	Sampled PaymentFlag = 1 << 63
	// Forfeit states that the agreeing results omit workers that were caught or banned.
	Forfeit PaymentFlag = 1 << 62
	// restored states that the other bits are the time of a restore. See RestoredUs.
	restored PaymentFlag = 1 << 61

	allFlags = Sampled | Forfeit | restored
)

// In reports whether d has the flag.
func (f PaymentFlag) In(d *ledgerv1.Decision) bool { return d.GetPolicyVersion()&uint64(f) != 0 }

// Set adds the flag to d.
func (f PaymentFlag) Set(d *ledgerv1.Decision) { d.PolicyVersion |= uint64(f) }

// PolicyVersion returns the policy version of d without the flags.
func PolicyVersion(d *ledgerv1.Decision) uint64 {
	if restored.In(d) {
		return 0
	}
	return d.GetPolicyVersion() &^ uint64(allFlags)
}

// RestoredUs returns the time in Unix microseconds at which the sender's log was last restored from a
// backup before the verdict, or 0.
func RestoredUs(d *ledgerv1.Decision) int64 {
	if !restored.In(d) {
		return 0
	}
	return int64(d.PolicyVersion &^ uint64(allFlags))
}

// SetRestoredUs sets the time that RestoredUs returns. The decision MUST have no policy version.
func SetRestoredUs(d *ledgerv1.Decision, us int64) {
	if us > 0 {
		d.PolicyVersion |= uint64(restored) | uint64(us)&^uint64(allFlags)
	}
}
