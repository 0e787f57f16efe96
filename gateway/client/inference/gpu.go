package inference

import (
	"cmp"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/inference/shader"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

const (
	gpuChunkBytes  = 8 << 20   // of input or output; a GPU needs large chunks to be busy
	gpuChunkMemory = 128 << 20 // bytes of GPU memory for the tensors of one chunk, excluding weights
	// Weights of at least this many bytes are sent once, as shared data. Smaller weights are
	// included in every chunk.
	minSharedWeightBytes = 64 << 10
)

// gpuKernel is a network compiled to a kernel for a fixed number of samples per chunk.
type gpuKernel struct {
	*shader.Kernel
	parsed *wgsl.Kernel
}

// listing returns the network's planned steps and buffers, from which compileKernel generates a GPU
// kernel.
func (n *Network) listing() (*plan.Listing, error) {
	if n.planErr != nil {
		return nil, n.planErr
	}
	defer n.local.Close()
	return n.planOptions().List(n.model)
}

func compileKernel(l *plan.Listing, samples int) (k gpuKernel, err error) {
	k.Kernel, err = shader.Write(l, samples)
	if err != nil {
		return k, err
	}
	k.parsed, err = wgsl.Parse(k.Text)
	if err != nil {
		if e, ok := errors.AsType[*wgsl.Error](err); ok {
			err = errors.New("the network is too large for a kernel: " + e.Text)
		}
	}
	return k, err
}

// checkGPUSupport returns the reason why the network cannot run on a GPU, or nil if it can.
func (n *Network) checkGPUSupport() error {
	l, err := n.listing()
	if err == nil {
		_, err = compileKernel(l, 1)
	}
	return err
}

// gpuBatch is like [Network.batch], but compiles the network to a GPU kernel. A kernel's chunks
// have a fixed size, so the last chunk is padded with zeros. padded is the number of samples
// including that padding.
func (n *Network) gpuBatch(
	s *dataset.Samples, c capacity, perChunk int, f *submit.Request,
) (b submit.Batch, padded int, err error) {
	l, err := n.listing()
	if err != nil {
		return b, 0, n.gpuUnsupportedError(err)
	}
	k, err := compileKernel(l, 1)
	if err != nil {
		return b, 0, n.gpuUnsupportedError(err)
	}
	in, out := n.stages[0].sampleBytes()
	limit := c.job
	if perChunk == 0 {
		perChunk = cmp.Or(s.MaxPerChunk, s.Count)
		limit = cost{
			in:   min(limit.in, c.workerInput, gpuChunkBytes),
			out:  min(limit.out, gpuChunkBytes),
			fuel: min(limit.fuel, chunkFuel),
		}
	}
	perChunk = min(perChunk, s.Count, int(limit.fuel/k.parsed.Cost()),
		(int(limit.in)-min(len(k.Weights), minSharedWeightBytes))/max(in, 1),
		int(limit.out)/max(out, 1), gpuChunkMemory/max(int(k.parsed.Memory())-len(k.Weights), 1))
	perChunk = max(perChunk, 1)
	if perChunk > 1 {
		if k, err = compileKernel(l, perChunk); err != nil {
			return b, 0, n.gpuUnsupportedError(err)
		}
	}
	chunks := (s.Count + perChunk - 1) / perChunk
	if chunks > submit.MaxChunks {
		return b, 0, tooManyChunks(s.Count)
	}
	b = n.newBatch(f)
	b.Module = k.Text
	head, size := k.Weights, k.parsed.Input()
	if len(head) >= minSharedWeightBytes {
		b.SharedData.InMemory = slices.Collect(slices.Chunk(head, submit.PartBytes))
		head, size = nil, size-len(head)
	}
	for i := range chunks {
		b.Sizes, b.Names = append(b.Sizes, size), append(b.Names, sampleRange(s, i*perChunk, perChunk))
	}
	b.Load = func(i int) ([]byte, error) {
		data, err := s.Read(i*perChunk, min(perChunk, s.Count-i*perChunk))
		chunk := make([]byte, size)
		copy(chunk[copy(chunk, head):], data)
		return chunk, err
	}
	if k.parsed.Input() <= submit.MaxCanary {
		b.Canary, err = b.Load(0)
		if err != nil {
			return b, 0, err
		}
	}
	if !f.IsGiven("fuel") {
		f.Fuel = k.parsed.Cost()
	}
	if memory := k.parsed.Memory(); memory > minWorkerMemory && !f.IsGiven("min-memory") {
		f.Memory = memory
	}
	return b, chunks * perChunk, nil
}

func (n *Network) gpuUnsupportedError(err error) error {
	return submit.Refusedf("%s cannot run on a GPU; omit --card: %w", n.file, err)
}
