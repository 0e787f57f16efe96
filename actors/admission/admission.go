// Package admission decides how much work a worker can be given, based on benchmarks. A worker
// claims a performance profile. This package plans the challenges that test the claim and computes
// the tier that the measured results (the proof) reach. A claim alone never reaches a tier, and
// every rejection has a typed reason.
//
// The package measures nothing itself: the worker gateway times the challenges and the worker
// entity stores the proof. A proof cannot distinguish a fast machine from a slow one that forwards
// its challenges to a fast machine. That is detected later, when its tasks run slowly (see
// actors/worker).
//
// A worker that has not proven its claims is tested again, after a delay that starts at two seconds and doubles. So
// that tests do not crowd out work, the gateway also leaves a rest between them, which it checks before each challenge:
//
//	waiting work                                                   least rest
//	only jobs that need a higher tier, more memory or the GPU      none
//	only jobs that the worker can take, or tasks on all its cores  19 times the last test, and at least a minute
//	both kinds, or none                                            3 times the last test
//
// The subpackages challenge and puzzle have the benchmarks. The admission of modules is in actors/workload.
package admission

import (
	"errors"
	"fmt"
	"unicode/utf8"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Tier is a class of proven performance. Tiers start at 1; 0 means that the worker is not admitted.
type Tier uint32

// Limits on a claimed profile. No real machine exceeds them.
const (
	MaxMFlops          = 1_000_000_000 // in milli-GFLOPS, which makes one PFLOPS
	MaxAllocationBytes = uint64(1) << 50
	MaxCores           = 65_536
	MaxText            = 64 // length of each text field, in bytes
)

// MaxTiers is the maximum number of tiers in a policy.
const MaxTiers = 8

// MemoryBelief is the factor by which a worker's memory claim may exceed its proven memory once it
// has passed a challenge of [MaxMemoryChallenge] bytes. Larger claims are not tested in full
// because that would occupy the worker and its memory for too long.
const MemoryBelief = 2

// ErrPolicy is returned for an admission policy that has no tiers, has too many, or whose tiers are
// not ascending.
var ErrPolicy = errors.New("admission policy is out of bounds")

// Rejection explains why a worker is not admitted. The worker entity writes Detail into
// AdmissionRejected events and compares it with earlier ones, so the wording of the details in this
// package must not change.
type Rejection struct {
	Reason eventv1.RejectionReason
	Detail string
}

// Error returns the detail of the rejection.
func (r *Rejection) Error() string { return "not admitted: " + r.Detail }

func reject(reason eventv1.RejectionReason, format string, args ...any) error {
	return &Rejection{reason, fmt.Sprintf(format, args...)}
}

// PassesAdmission returns the tier that a claim and its proof reach at time atUs, in microseconds.
// The error is a *[Rejection] or wraps [ErrPolicy].
func PassesAdmission(claim *eventv1.Profile, proven *eventv1.Proven, policy *eventv1.AdmissionPolicy, atUs int64) (Tier, error) {
	if err := CheckPolicy(policy); err != nil {
		return 0, err
	}
	if err := CheckProfile(claim); err != nil {
		return 0, err
	}
	if proven.GetMflops() == 0 || proven.GetMemoryBytes() == 0 {
		return 0, reject(eventv1.RejectionReason_REJECTION_REASON_NO_PROOF, "the claim is not proven: challenges are missing")
	}
	if atUs >= proven.ExpiresUs {
		return 0, reject(eventv1.RejectionReason_REJECTION_REASON_NO_PROOF, "the proof has expired")
	}
	sure := Sure(claim, proven)
	if tier := highestTier(sure, policy); tier > 0 {
		return tier, nil
	}
	lowest := policy.Tiers[0]
	if sure.Mflops < lowest.Mflops {
		return 0, reject(eventv1.RejectionReason_REJECTION_REASON_TOO_SLOW,
			"%d milli-GFLOPS proven, tier %d needs %d", sure.Mflops, lowest.Tier, lowest.Mflops)
	}
	return 0, reject(eventv1.RejectionReason_REJECTION_REASON_TOO_LITTLE_MEMORY,
		"%d bytes proven, tier %d needs %d", sure.MemoryBytes, lowest.Tier, lowest.MemoryBytes)
}

// highestTier returns the highest tier whose minimums p meets, or 0.
func highestTier(p *eventv1.Proven, policy *eventv1.AdmissionPolicy) (tier Tier) {
	for _, minimums := range policy.GetTiers() {
		if p.GetMflops() >= minimums.Mflops && p.GetMemoryBytes() >= minimums.MemoryBytes && p.GetGpuMops() >= minimums.GpuMops {
			tier = Tier(minimums.Tier)
		}
	}
	return tier
}

// Sure returns the performance that a worker can be relied on to have: its benchmark results,
// capped by its claim. Memory is the proven amount, or [MemoryBelief] times that amount if at least
// [MaxMemoryChallenge] bytes were proven. GPU speed counts only while the claim includes a GPU.
func Sure(claim *eventv1.Profile, proven *eventv1.Proven) *eventv1.Proven {
	memory := proven.GetMemoryBytes()
	if memory >= MaxMemoryChallenge && memory <= MaxAllocationBytes {
		memory *= MemoryBelief
	}
	var gpuMops uint64
	if claim.GetGpu() != nil {
		gpuMops = proven.GetGpuMops()
	}
	return &eventv1.Proven{
		Mflops:      min(proven.GetMflops(), claim.GetMflops()),
		MemoryBytes: min(memory, claim.GetMaxAllocationBytes()),
		FuelPerMs:   proven.GetFuelPerMs(),
		ExpiresUs:   proven.GetExpiresUs(),
		GpuMops:     gpuMops,
	}
}

// CheckProfile rejects a profile with values that no real machine has. The error is a *[Rejection].
func CheckProfile(p *eventv1.Profile) error {
	const invalid = eventv1.RejectionReason_REJECTION_REASON_PROFILE_INVALID
	switch {
	case p == nil:
		return reject(invalid, "profile: missing")
	case p.Mflops == 0 || p.Mflops > MaxMFlops:
		return reject(invalid, "profile: mflops %d: want 1 to %d", p.Mflops, uint64(MaxMFlops))
	case p.MaxAllocationBytes == 0 || p.MaxAllocationBytes > MaxAllocationBytes:
		return reject(invalid, "profile: max_allocation_bytes %d: want 1 to %d", p.MaxAllocationBytes, MaxAllocationBytes)
	case p.ChunkBytes > MaxAllocationBytes:
		return reject(invalid, "profile: chunk_bytes %d: want at most %d", p.ChunkBytes, MaxAllocationBytes)
	case p.Cores > MaxCores:
		return reject(invalid, "profile: cores %d: want at most %d", p.Cores, MaxCores)
	}
	for _, text := range [...]struct{ name, value string }{
		{"arch", p.Arch},
		{"os", p.Os},
		{"engine", p.Engine},
		{"agent", p.Agent},
		{"gpu.vendor", p.Gpu.GetVendor()},
		{"gpu.architecture", p.Gpu.GetArchitecture()},
		{"gpu.description", p.Gpu.GetDescription()},
	} {
		if len(text.value) > MaxText || !utf8.ValidString(text.value) {
			return reject(invalid, "profile: %s: want at most %d bytes of UTF-8", text.name, MaxText)
		}
	}
	return nil
}

// CheckPolicy checks that a policy has 1 to [MaxTiers] tiers, that their numbers ascend from at
// least 1, and that no tier has a lower minimum than the previous one. The first tier must not
// require a GPU, so that no worker is rejected for lacking one.
func CheckPolicy(p *eventv1.AdmissionPolicy) error {
	if n := len(p.GetTiers()); n == 0 || n > MaxTiers {
		return fmt.Errorf("%w: %d tiers, want 1 to %d", ErrPolicy, n, MaxTiers)
	}
	previous := &eventv1.TierFloor{}
	for _, tier := range p.Tiers {
		if tier == nil || tier.Tier <= previous.Tier || tier.Mflops < previous.Mflops || tier.MemoryBytes < previous.MemoryBytes ||
			tier.GpuMops < previous.GpuMops || tier == p.Tiers[0] && tier.GpuMops > 0 {
			return fmt.Errorf("%w: tier %d is not above tier %d", ErrPolicy, tier.GetTier(), previous.Tier)
		}
		previous = tier
	}
	return nil
}
