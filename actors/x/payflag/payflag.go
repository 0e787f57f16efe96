// Package payflag defines the statements that the sender of a payment can add to its decision.
//
// Validators refuse a transaction with an unknown field, and validators that differ on which basis is
// payable compute different blocks. The flags are therefore the highest bits of policy_version, which
// the sender signs and no rule of the ledger reads.
package payflag

import ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"

// A Flag is a statement of the sender. Only the sender's event log shows whether it is true.
type Flag uint64

const (
	// Sampled qualifies Decision.referee: the sender accepts the result as part of a pipeline that its
	// referee has sampled, and does not claim to have computed this job. A slash never has this flag.
	Sampled Flag = 1 << 63
	// Forfeit states that the agreeing results omit workers that were caught or banned.
	Forfeit Flag = 1 << 62
)

// In reports whether d has the flag.
func (f Flag) In(d *ledgerv1.Decision) bool { return d.GetPolicyVersion()&uint64(f) != 0 }

// Set adds the flag to d.
func (f Flag) Set(d *ledgerv1.Decision) { d.PolicyVersion |= uint64(f) }

// PolicyVersion returns the policy version of d without the flags.
func PolicyVersion(d *ledgerv1.Decision) uint64 {
	return d.GetPolicyVersion() &^ uint64(Sampled|Forfeit)
}
