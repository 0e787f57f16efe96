package admission

import (
	"cmp"
	"math/bits"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Challenge sizes. There are only a few, because each size of memory needs its own module.
const (
	ComputeRounds = 3 // only the best round counts

	MinMemoryChallenge   = uint64(1) << 20
	FirstMemoryChallenge = uint64(64) << 20
	MaxMemoryChallenge   = uint64(256) << 20 // largest size in a Plan for claims below the highest tier
	TopMemoryChallenge   = uint64(1) << 30   // for claims of the highest tier
)

// computeSizes maps a minimum claimed speed, in milli-GFLOPS, to the work of a compute challenge,
// in FLOP. In the first two rows, a machine at the minimum takes about a tenth of a second. The
// last row covers all slower claims.
var computeSizes = [...]struct{ mflops, flop uint64 }{
	{40_000, 1 << 32},
	{2_000, 1 << 28},
	{0, 1 << 27},
}

// A challenge's deadline is a fixed part plus a multiple of the predicted run time, clamped to a
// range.
const (
	minDeadlineMs   = 5_000
	maxDeadlineMs   = 30_000
	fixedDeadlineMs = 2_000
	deadlineSlack   = 3 // multiple of the predicted run time that a deadline allows
)

// Challenge is one benchmark that tests a claim.
type Challenge struct {
	Kind       eventv1.ChallengeKind
	Size       uint64 // FLOP for a compute challenge, bytes for a memory challenge
	DeadlineMs uint32 // time from sending to receiving the answer, minus the round trip
}

// Plan returns the challenges for a claim, in order: compute challenges, of which the best counts,
// and then memory challenges of increasing size, which stop at the first failure. It returns nil if
// the claim or the policy is invalid.
//
// A slow answer to a compute challenge does not fail but only proves a lower speed, so its deadline
// allows for the slowest machine that could be admitted. The deadline of a memory challenge follows
// from the claimed speed.
func Plan(claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) []Challenge {
	if CheckProfile(claim) != nil || CheckPolicy(policy) != nil {
		return nil
	}
	plan := make([]Challenge, 0, ComputeRounds+3)
	flop := computeSize(claim.Mflops)
	for range ComputeRounds {
		plan = append(plan, Challenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, Size: flop,
			DeadlineMs: deadline(flop / max(policy.Tiers[0].Mflops, 1) / 1000),
		})
	}
	for _, size := range memorySizes(claim, policy) {
		plan = append(plan, Challenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Size: size,
			DeadlineMs: MemoryDeadlineMs(size, claim.Mflops),
		})
	}
	return plan
}

func computeSize(mflops uint64) uint64 {
	for _, s := range computeSizes {
		if mflops >= s.mflops {
			return s.flop
		}
	}
	return computeSizes[len(computeSizes)-1].flop
}

// memorySizes returns the sizes of the memory challenges for a claim. A claim below
// FirstMemoryChallenge is tested with the largest power of two that it covers.
func memorySizes(claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) []uint64 {
	bytes := claim.MaxAllocationBytes
	if bytes < FirstMemoryChallenge {
		size := uint64(1) << (bits.Len64(bytes) - 1)
		if size < MinMemoryChallenge {
			return nil
		}
		return []uint64{size}
	}
	sizes := []uint64{FirstMemoryChallenge}
	if bytes >= MaxMemoryChallenge {
		sizes = append(sizes, MaxMemoryChallenge)
	}
	top := policy.Tiers[len(policy.Tiers)-1]
	if top.MemoryBytes > MaxMemoryChallenge*MemoryBelief && bytes >= top.MemoryBytes && claim.Mflops >= top.Mflops &&
		bytes >= TopMemoryChallenge {
		sizes = append(sizes, TopMemoryChallenge)
	}
	return sizes
}

// largeMemorySizes are the sizes of the challenges that prove 1, 2 and 3.5 GiB; see [MemoryBelief].
var largeMemorySizes = [...]uint64{512 << 20, 1 << 30, 1792 << 20}

// PlanForMemory is like [Plan], and adds challenges up to the memory that some work needs, as far as the claim includes
// it. They take seconds, so workers receive them only where there is such work. Their sizes ascend, so that a worker
// which fails one has proven the smaller ones.
func PlanForMemory(claim *eventv1.Profile, policy *eventv1.AdmissionPolicy, needed uint64) []Challenge {
	plan := Plan(claim, policy)
	needed = min(needed, claim.GetMaxAllocationBytes())
	if len(plan) == 0 || needed <= MaxMemoryChallenge*MemoryBelief {
		return plan
	}
	for _, size := range largeMemorySizes {
		c := Challenge{Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Size: size, DeadlineMs: MemoryDeadlineMs(size, claim.Mflops)}
		if !slices.Contains(plan, c) {
			plan = append(plan, c)
		}
		if size*MemoryBelief >= needed {
			break
		}
	}
	slices.SortFunc(plan[ComputeRounds:], func(a, b Challenge) int { return cmp.Compare(a.Size, b.Size) })
	return plan
}

// MemoryDeadlineMs returns the time that a machine of the given speed has for a memory challenge.
func MemoryDeadlineMs(size, mflops uint64) uint32 { return deadline(size >> 20 * msPerMiB(mflops)) }

// msPerMiB returns the time that a machine of the claimed speed is expected to need to fill one
// MiB. A sandboxed 5 GFLOPS machine was measured at 1.5 to 3 ms per MiB. Machines below 2 GFLOPS
// are allowed four times as long.
func msPerMiB(mflops uint64) uint64 {
	if mflops >= 2_000 {
		return 4
	}
	return 16
}

func deadline(runMs uint64) uint32 {
	return uint32(min(max(runMs*deadlineSlack+fixedDeadlineMs, minDeadlineMs), maxDeadlineMs))
}
