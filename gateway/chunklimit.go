package gateway

import (
	"math/bits"

	"github.com/shardy-network/orchestrator/actors/admission"
)

// maxInputSeconds is how long an input above admission.MostChunkBytes may take to reach a worker.
const maxInputSeconds = 60

// chunkLimit returns the largest input for a worker that was admitted for inputs of the given size,
// and whose link carries rate bytes per second. A slow link never lowers it below
// admission.MostChunkBytes, so that an ordinary chunk finds a worker in any fleet. A rate of 0 is
// unknown and sets no limit, because only inputs measure it.
func chunkLimit(admitted, rate uint64) uint64 {
	if rate == 0 || rate >= admitted {
		return admitted
	}
	// The measured rate varies, and each change of the limit is sent to the dispatcher. Rounding down to a power of
	// two makes such changes rare.
	carried := uint64(1) << (bits.Len64(rate*maxInputSeconds) - 1)
	return min(admitted, max(carried, admission.MostChunkBytes))
}

// updateChunkLimit tells the dispatcher if the measured bandwidth has changed the worker's largest
// input.
func (ws *workState) updateChunkLimit() {
	rate := ws.linkRate()
	if rate == 0 || ws.blocks { // A download in blocks neither delays other tasks' inputs nor starts again.
		return
	}
	ws.updateStatus(func(w *workStatus) {
		if n := chunkLimit(w.admittedChunk, rate); n != w.worker.ChunkBytes {
			w.worker.ChunkBytes = n
			w.published.worker = false
		}
	})
}
