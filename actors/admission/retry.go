package admission

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// MayPass reports whether a worker that was rejected for this reason might pass another benchmark
// without any change, since a busy machine appears slower than it is. A worker whose claim is too
// low for every tier can never pass.
func MayPass(reason eventv1.RejectionReason, claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) bool {
	switch reason {
	case eventv1.RejectionReason_REJECTION_REASON_NO_PROOF, eventv1.RejectionReason_REJECTION_REASON_CAPACITY,
		eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT, eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED,
		eventv1.RejectionReason_REJECTION_REASON_TOO_SLOW, eventv1.RejectionReason_REJECTION_REASON_TOO_LITTLE_MEMORY:
		return highestTier(proofOfClaim(claim, 0), policy) > 0
	}
	return false
}

// Short reports whether the worker's confirmed performance (see [Sure]) reaches a lower tier than
// its claim would.
func Short(claim *eventv1.Profile, sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) bool {
	return highestTier(sure, policy) < highestTier(proofOfClaim(claim, sure.GetGpuMops()), policy)
}

// proofOfClaim returns the proof that a truthful claim would produce. The GPU speed is a parameter
// because a claim does not state one.
func proofOfClaim(claim *eventv1.Profile, gpuMops uint64) *eventv1.Proven {
	return &eventv1.Proven{Mflops: claim.GetMflops(), MemoryBytes: claim.GetMaxAllocationBytes(), GpuMops: gpuMops}
}

// GPUUnproven reports whether a worker claims a GPU but has not yet passed a GPU challenge.
func GPUUnproven(claim *eventv1.Profile, proven *eventv1.Proven) bool {
	return claim.GetGpu() != nil && proven.GetGpuMops() == 0
}

// Covers reports whether the worker's earlier benchmark results make a challenge unnecessary. A
// compute challenge is unnecessary once the claimed speed is proven, and a memory challenge once at
// least its size is proven.
func Covers(proven *eventv1.Proven, claim *eventv1.Profile, c Challenge) bool {
	if c.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE {
		return proven.GetMflops() > 0 && proven.GetMflops() >= claim.GetMflops()
	}
	return proven.GetMemoryBytes() >= c.Size
}
