package ledger

import (
	"fmt"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// million is 100 % in parts per million.
const million = 1_000_000

// Upper bounds for parameters that have no natural limit.
const (
	maxBlocks         = 1 << 32
	maxBonus          = 9 * million // caps a reward at ten times the base price
	maxFactor         = 1000
	microUnitsPerUnit = million
)

// DefaultParams returns parameters for a chain that produces at most one block per second and whose
// operators know each other.
func DefaultParams() *ledgerv1.Params {
	return &ledgerv1.Params{
		// A transaction may be valid for 600 blocks, which is ten minutes at one block per second.
		// That outlasts a leader change and a restart, and is short enough that the state need not
		// remember many transactions to reject replays.
		WindowBlocks: 600,
		// Unstaked money is locked for one week. That is longer than evidence is valid, so stake
		// cannot be withdrawn before a fault is reported.
		UnbondingBlocks: 604_800,
		EvidenceBlocks:  259_200, // three days, to cover a weekend
		ClaimBlocks:     3_600,   // one hour in which a job can still be settled after its refund was requested
		AppealBlocks:    86_400,  // one day for validators to void a slash before the money is distributed
		JailBlocks:      86_400,  // one day without the stake bonus, enough to repair a broken machine

		// The penalty for a wrong result is only 1 % of the stake, because a single one may be due
		// to faulty memory. CorrelationFactor raises the rate if there are many.
		SlashWrongPpm:        10_000,
		SlashEquivocationPpm: 50_000, // 5 %, because signing conflicting statements is not an accident
		// As in Ethereum, the penalty rate reaches 100 % once a third of all stake was slashed
		// within CorrelationBlocks.
		CorrelationFactor: 3,
		CorrelationBlocks: 86_400, // one day, because colluders act at about the same time

		// The stake bonus at most doubles the base price, which limits the advantage of wealth.
		StakeBonusPpm: million,
		// This stake earns half of the maximum bonus. Each further unit of stake adds less.
		StakeHalf:   1_000 * microUnitsPerUnit,
		TreasuryPpm: 20_000, // 2 % for shared costs
		Fee:         100,    // 0.0001 units, for the cost of storing a transaction
		// A slash requires that the referee has confirmed the verdict, so that two dishonest
		// workers cannot get an honest one slashed.
		SlashOnQuorum: false,

		MinValidatorStake: 10_000 * microUnitsPerUnit, // large enough for the equivocation penalty to be a deterrent
		// A worker at FirstReputation is jailed after about 22 consecutive wrong results.
		ReputationJailPpm: 250_000,
	}
}

// ValidateParams returns an error that wraps ErrParams if the package's guarantees would not hold
// under p.
func ValidateParams(p *ledgerv1.Params) error {
	if p == nil {
		return fmt.Errorf("%w: parameters are missing", ErrParams)
	}
	blocks := []struct {
		name string
		n    uint64
	}{
		{"window_blocks", p.WindowBlocks},
		{"unbonding_blocks", p.UnbondingBlocks},
		{"evidence_blocks", p.EvidenceBlocks},
		{"claim_blocks", p.ClaimBlocks},
		{"appeal_blocks", p.AppealBlocks},
		{"jail_blocks", p.JailBlocks},
		{"correlation_blocks", p.CorrelationBlocks},
	}
	for _, b := range blocks {
		if b.n < 1 || b.n > maxBlocks {
			return fmt.Errorf("%w: %s is %d, want 1 to %d", ErrParams, b.name, b.n, uint64(maxBlocks))
		}
	}
	limits := []struct {
		name      string
		n, limits uint64
	}{
		{"slash_wrong_ppm", p.SlashWrongPpm, million},
		{"slash_equivocation_ppm", p.SlashEquivocationPpm, million},
		{"treasury_ppm", p.TreasuryPpm, million},
		{"reputation_jail_ppm", p.ReputationJailPpm, million},
		{"stake_bonus_ppm", p.StakeBonusPpm, maxBonus},
		{"correlation_factor", p.CorrelationFactor, maxFactor},
		{"stake_half", p.StakeHalf, MaxSupply},
		{"min_validator_stake", p.MinValidatorStake, MaxSupply},
		{"fee", p.Fee, MaxSupply},
	}
	for _, m := range limits {
		if m.n > m.limits {
			return fmt.Errorf("%w: %s is %d, want %d at most", ErrParams, m.name, m.n, m.limits)
		}
	}
	switch {
	case p.UnbondingBlocks <= p.EvidenceBlocks:
		return fmt.Errorf("%w: unbonding_blocks must exceed evidence_blocks, or stake could be withdrawn while evidence against it is valid", ErrParams)
	case p.ClaimBlocks >= p.EvidenceBlocks:
		return fmt.Errorf("%w: claim_blocks must be less than evidence_blocks, or a settlement would expire before the job's refund is due", ErrParams)
	case p.StakeBonusPpm > 0 && p.StakeHalf == 0:
		return fmt.Errorf("%w: stake_half must be positive when stake_bonus_ppm is set", ErrParams)
	}
	return nil
}
