package offer

import ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"

// This file defines the statements that the sender of a payment can add to its decision.
//
// Validators refuse a transaction with an unknown field, and validators that differ on which basis is
// payable compute different blocks. The flags are therefore the highest bits of policy_version, which
// the sender signs and no rule of the ledger reads. The same is true of log_size, which has the run.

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

// These are the parts of a Decision.log_size that states a run.
const (
	runStated     = 1 << 55
	nominal       = 1 << 54 // see MarkRepeatable
	submittedBits = nominal - 1
)

// In reports whether d has the flag.
func (f PaymentFlag) In(d *ledgerv1.Decision) bool {
	if f == Forfeit && d.GetLogSize()&nominal != 0 {
		return false
	}
	return d.GetPolicyVersion()&uint64(f) != 0
}

// Set adds the flag to d.
func (f PaymentFlag) Set(d *ledgerv1.Decision) {
	d.PolicyVersion |= uint64(f)
	if f == Forfeit {
		d.LogSize &^= nominal
	}
}

// SubmittedUs returns the time in Unix microseconds at which the decided job was submitted, or 0 if d does not state it.
func SubmittedUs(d *ledgerv1.Decision) int64 {
	if d.GetLogSize()&runStated == 0 {
		return 0
	}
	return int64(d.LogSize & submittedBits)
}

// SetSubmittedUs sets the time that SubmittedUs returns. The decision MUST have no log size.
func SetSubmittedUs(d *ledgerv1.Decision, us int64) {
	if us > 0 {
		d.LogSize |= runStated | uint64(us)&submittedBits
	}
}

// MarkRepeatable is for a payment whose job ID may have another run. Earlier releases would compare it with the receipts of
// that run, but they accuse nobody after a forfeit. It therefore sets that flag in a way that In does not report.
func MarkRepeatable(d *ledgerv1.Decision) {
	if !Forfeit.In(d) {
		d.PolicyVersion |= uint64(Forfeit)
		d.LogSize |= runStated | nominal
	}
}

// LogSize returns the log size of d, or 0 if the field states a run.
func LogSize(d *ledgerv1.Decision) uint64 {
	if d.GetLogSize()&runStated != 0 {
		return 0
	}
	return d.GetLogSize()
}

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
