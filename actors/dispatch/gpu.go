package dispatch

// A GPU raises its worker's weight only for kernels. See classify.go.

const (
	// gpuMopsPerCore is the measured speed at which a GPU counts as one core.
	gpuMopsPerCore = 2000
	// maxGPUDoublings limits the factor by which a GPU multiplies the weight of its worker.
	maxGPUDoublings = 12
)

// gpuDoublings returns the binary logarithm of the factor by which a worker's GPU is faster than all of its cores.
func gpuDoublings(w Worker) uint8 {
	speedup := w.GPUMops / gpuMopsPerCore / uint64(w.claimedCores())
	return min(sizeClassFloor(speedup/2), maxGPUDoublings)
}

// factor returns the multiplier of a bucket's weights for the queue's jobs.
func (q *queue) factor(p *bucket) int64 {
	if q.need.kernel {
		return 1 << p.cap.gpu
	}
	return 1
}
