package admission

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// MayPass reports whether a worker that was refused for this reason may pass the next test without having changed: a
// machine that has other work to do looks slower than it is. Whoever claims too little for every tier never passes.
func MayPass(reason eventv1.RejectionReason, claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) bool {
	switch reason {
	case eventv1.RejectionReason_REJECTION_REASON_NO_PROOF, eventv1.RejectionReason_REJECTION_REASON_CAPACITY,
		eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT, eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED,
		eventv1.RejectionReason_REJECTION_REASON_TOO_SLOW, eventv1.RejectionReason_REJECTION_REASON_TOO_LITTLE_MEMORY:
		return highestTier(proofOfClaim(claim, 0), policy) > 0
	}
	return false
}

// Short reports whether a worker was admitted to a lower tier than the one it claims to be fit for.
func Short(claim *eventv1.Profile, sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) bool {
	return highestTier(sure, policy) < highestTier(proofOfClaim(claim, sure.GetGpuMops()), policy)
}

// claimed is the proof of a claim that is true, with a graphics card of that speed: of that a claim says nothing.
func proofOfClaim(claim *eventv1.Profile, gpuMops uint64) *eventv1.Proven {
	return &eventv1.Proven{Mflops: claim.GetMflops(), MemoryBytes: claim.GetMaxAllocationBytes(), GpuMops: gpuMops}
}

// CardUnproven reports whether a worker claims a graphics card and has proven none.
func GPUUnproven(claim *eventv1.Profile, proven *eventv1.Proven) bool {
	return claim.GetGpu() != nil && proven.GetGpuMops() == 0
}

// Covers reports whether the proof makes a challenge needless: who is as fast as claimed cannot show more, and who has
// filled a memory need not fill it again.
func Covers(proven *eventv1.Proven, claim *eventv1.Profile, c Challenge) bool {
	if c.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE {
		return proven.GetMflops() > 0 && proven.GetMflops() >= claim.GetMflops()
	}
	return proven.GetMemoryBytes() >= c.Size
}
