// Package policy defines the policy of a deployment: its defaults, its limits, and how it is
// resolved for a single job.
//
// The package does not depend on a running system. A job stores the policy that was resolved when
// it was submitted, so a policy change never affects existing jobs.
package policy

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is returned for a policy that is out of bounds. The wrapping error names the field.
var ErrInvalid = errors.New("policy is out of bounds")

// No deployment can exceed these limits. They keep the state of a job small and prevent sums of
// durations from overflowing.
const (
	MaxReplicas   = 15
	MaxAttempts   = 100
	MaxTimeoutMs  = 7 * 24 * 3600 * 1000 // a week
	MaxSlack      = 1000
	MaxTiers      = 3
	MaxFuel       = uint64(1) << 60
	MaxInputBytes = uint64(1) << 40
	MaxGraceMs    = 3600 * 1000
)

// CheckJob returns an error if a job policy is out of bounds or inconsistent.
func CheckJob(p *eventv1.JobPolicy) error {
	switch {
	case p == nil:
		return invalid("missing")
	case p.Redundancy < 1 || p.Redundancy > p.MaxReplicas:
		return invalid("redundancy %d: want 1 to max_replicas", p.Redundancy)
	case p.MaxReplicas > MaxReplicas:
		return invalid("max_replicas %d: want at most %d", p.MaxReplicas, MaxReplicas)
	case p.Margin < 1 || p.Margin > p.MaxReplicas:
		return invalid("margin %d: want 1 to max_replicas", p.Margin)
	case p.MaxAttempts < 1 || p.MaxAttempts > MaxAttempts:
		return invalid("max_attempts %d: want 1 to %d", p.MaxAttempts, MaxAttempts)
	case p.MaxWrongPerMillion > PerMillion:
		return invalid("max_wrong_per_million %d: want at most %d", p.MaxWrongPerMillion, PerMillion)
	case p.MaxWrongPerMillion > 0 && p.Referee == eventv1.RefereeMode_REFEREE_MODE_NEVER:
		return invalid("max_wrong_per_million requires a referee mode other than never")
	case p.KnownAlone && (p.MaxWrongPerMillion == 0 || !p.InTurn):
		return invalid("known_alone requires max_wrong_per_million and in_turn")
	case p.Value > allowance.MaxValue:
		return invalid("value %d: want at most %d", p.Value, allowance.MaxValue)
	case p.AckTimeoutMs < 1 || p.AckTimeoutMs > MaxTimeoutMs:
		return invalid("ack_timeout_ms %d: want 1 to %d", p.AckTimeoutMs, MaxTimeoutMs)
	case p.MinExecutionTimeoutMs < 1 || p.MinExecutionTimeoutMs > p.MaxExecutionTimeoutMs:
		return invalid("min_execution_timeout_ms %d: want 1 to max_execution_timeout_ms", p.MinExecutionTimeoutMs)
	case p.MaxExecutionTimeoutMs > MaxTimeoutMs:
		return invalid("max_execution_timeout_ms %d: want at most %d", p.MaxExecutionTimeoutMs, MaxTimeoutMs)
	case p.ExecutionSlack < 1 || p.ExecutionSlack > MaxSlack:
		return invalid("execution_slack %d: want 1 to %d", p.ExecutionSlack, MaxSlack)
	case eventv1.RefereeMode_name[int32(p.Referee)] == "":
		return invalid("referee %d: unknown mode", p.Referee)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
