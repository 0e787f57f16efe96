package admission

import (
	"cmp"
	"math/bits"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Parameters for computing a worker's chunk size.
const (
	chunkTargetMs  = 3_000 // target run time of a chunk
	flopPerByte    = 1_000 // work per input byte of a typical job
	MinChunkBytes  = 64 << 10
	MostChunkBytes = 16 << 20 // upper limit if the policy sets none
)

// MaxInput returns the size of the largest input that a worker is offered: the least of half of its
// proven memory, the policy's maximum and the worker's own limit, rounded down to a power of two.
func MaxInput(claim *eventv1.Profile, sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) uint64 {
	n := min(max(sure.GetMemoryBytes()/2, MinChunkBytes), cmp.Or(policy.GetMaxChunkBytes(), MostChunkBytes))
	if own := claim.GetMaxChunkBytes(); own > 0 {
		n = min(n, own)
	}
	return uint64(1) << (bits.Len64(n) - 1)
}

// ChunkBytes is the predecessor of [MaxInput] in rules versions 1 to 3. The size is about three
// seconds of work at the proven speed, capped at half of the proven memory and at the policy's
// maximum, and rounded down to a power of two. It is at least [MinChunkBytes].
func ChunkBytes(sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) uint64 {
	limit := policy.GetMaxChunkBytes()
	if limit == 0 {
		limit = MostChunkBytes
	}
	perMs := min(sure.GetMflops(), MaxMFlops) * 1000 / flopPerByte // one milli-GFLOPS is one FLOP per microsecond
	n := max(min(perMs*chunkTargetMs, sure.GetMemoryBytes()/2, limit), MinChunkBytes)
	return uint64(1) << (bits.Len64(n) - 1)
}
