package policy

import (
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Default returns the policy of a deployment that has not set its own. Each call returns a new
// value.
//
//	                            standard   stress   lite_test
//	redundancy                  2          1        1          replicas in the first wave
//	margin                      2          1        1          lead over the runner-up that decides the vote
//	max_replicas                7          1        1          results per round before the referee decides
//	max_attempts                5          5        5          deliveries per slot
//	ack_timeout                 5 s        5 s      5 s        from delivery to task_ack, plus transfer time
//	min_execution_timeout       10 s       10 s     10 s
//	max_execution_timeout       1 h        1 h      1 h
//	execution_slack             4          4        4          multiple of the predicted run time
//	require_attestation         yes        no       yes
//	referee                     no quorum  never    never
//
// The worker benchmark has these settings:
//
//	tier 1                      0.25 GFLOPS    64 MiB          as measured, not as claimed
//	tier 2                      2 GFLOPS       256 MiB
//	tier 3                      40 GFLOPS      2 GiB
//	proof_ttl                   24 h                           time until a worker is benchmarked again
//	max_chunk                   16 MiB
//	quarantine                  on                             see admission.QuarantineRules
//
// The other settings are:
//
//	reconnect_grace             15 s                           after an orchestrator restarts
//	max_fuel                    10^14                          per job; an hour on a fast core
//	max_input, max_output       3.5 GiB                        a job is also limited by its memory
//	ringer_per_million          10,000                         1 % of a worker's standard jobs
//	referee_cpu_ms_per_minute   15,000
//	tier1_standard              yes                            has no effect
//	no_worker_patience          30 s                           see NoWorkerTimeout
//
// Timeouts are doubled for the second attempt of a slot and quadrupled for later ones, so that slow
// machines delay a job but do not exhaust its attempts.
func Default() *eventv1.Policy {
	return &eventv1.Policy{
		Standard: newJobPolicy(2, 2, 7, true, eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM),
		Stress:   newJobPolicy(1, 1, 1, false, eventv1.RefereeMode_REFEREE_MODE_NEVER),
		LiteTest: newJobPolicy(1, 1, 1, true, eventv1.RefereeMode_REFEREE_MODE_NEVER),
		Admission: &eventv1.AdmissionPolicy{
			Tiers: []*eventv1.TierFloor{
				{Tier: 1, Mflops: 250, MemoryBytes: 64 << 20},
				{Tier: 2, Mflops: 2_000, MemoryBytes: 256 << 20},
				{Tier: 3, Mflops: 40_000, MemoryBytes: 2 << 30},
			},
			ProofTtlS:     24 * 3600,
			MaxChunkBytes: 16 << 20,
		},
		ReconnectGraceMs:      15_000,
		MaxFuel:               100_000_000_000_000,
		MaxInputBytes:         defaultContentBytes,
		MaxOutputBytes:        defaultContentBytes,
		RingerPerMillion:      10_000,
		RefereeCpuMsPerMinute: 15_000,
		Tier1Standard:         true,
		NoWorkerPatienceMs:    defaultNoWorkerTimeoutMs,
	}
}

const (
	defaultNoWorkerTimeoutMs = 30_000
	defaultContentBytes      = 3584 << 20
)

// NoWorkerTimeout returns how long a slot may wait while no connected worker is eligible for it, if
// its job already has results. After that the slot is abandoned and the referee decides the job.
func NoWorkerTimeout(p *eventv1.Policy) time.Duration {
	ms := p.GetNoWorkerPatienceMs()
	if ms == 0 {
		ms = defaultNoWorkerTimeoutMs
	}
	return time.Duration(ms) * time.Millisecond
}

func newJobPolicy(
	redundancy, margin, maxReplicas uint32, attested bool, referee eventv1.RefereeMode,
) *eventv1.JobPolicy {
	return &eventv1.JobPolicy{
		Redundancy: redundancy, Margin: margin, MaxReplicas: maxReplicas, MaxAttempts: 5,
		AckTimeoutMs: 5_000, MinExecutionTimeoutMs: 10_000, MaxExecutionTimeoutMs: 3600 * 1000, ExecutionSlack: 4,
		RequireAttestation: attested, Referee: referee,
	}
}
