package inference

import (
	"cmp"
	"fmt"
	"path/filepath"
	"runtime"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A job's fuel limit is fuelMargin times the estimate for its samples, plus startFuel for loading
// the weights. Steps along very short axes use up to five times their estimate.
const (
	fuelMargin = 8
	startFuel  = 1_000_000_000
)

// A workload is the samples of a run, cut into chunks.
type workload struct {
	network  *Network
	samples  *dataset.Samples // as the stages take them
	given    *dataset.Samples // as the user gave them; they differ from samples if the network has a fixed batch
	costOf   costFunc
	chunks   []chunk
	capacity capacity
	omitted  []int // the samples that are not computed, in ascending order
}

// newWorkload cuts the samples into chunks. perChunk is the value of --chunk-samples.
func (n *Network) newWorkload(s *dataset.Samples, c capacity, perChunk int) (w *workload, err error) {
	w = &workload{network: n, samples: n.stageSamples(s), given: s, costOf: n.sampleCosts(), capacity: c}
	s = w.samples
	limits := n.chunkLimits(c, s.Count, w.costOf, cmp.Or(perChunk, s.MaxPerChunk))
	w.chunks, err = n.cut(s.Count, w.costOf, limits)
	return w, err
}

// batch returns the modules and chunks of the pipeline. It also sets the fuel and memory limits in
// f, unless their flags were given.
func (w *workload) batch(f *submit.Request) (b submit.Batch, err error) {
	n, s := w.network, w.samples
	b = n.newBatch(f)
	largest := make([]cost, len(n.stages))
	for _, c := range w.chunks {
		b.Sizes, b.Names = append(b.Sizes, w.size(c)), append(b.Names, w.name(c))
		for i, x := range c.costs {
			largest[i] = largest[i].max(x)
		}
	}
	b.Load = func(i int) ([]byte, error) { return w.read(w.chunks[i]) }
	if len(w.chunks) == s.Count {
		b.SizeAdvice = ", because a chunk cannot be smaller than one sample"
	}
	if first := w.members(w.chunks[0])[0]; w.costOf(first)[0].in <= submit.MaxCanary {
		b.Canary, err = s.Read(first, 1)
		if err != nil {
			return b, err
		}
	}
	works, err := n.stageWork(largest, w.capacity, f)
	if err != nil {
		return b, err
	}
	setStages(&b, f, works)
	return b, nil
}

// setStages gives the modules of the stages to b, and the limits of the first to f.
func setStages(b *submit.Batch, f *submit.Request, works []submit.StageWork) {
	first := works[0]
	b.Module = first.Module
	b.SharedData = first.Shared
	f.Fuel = first.Fuel
	f.Memory = first.Memory
	b.LaterStages = works[1:]
}

func (w *workload) name(c chunk) string {
	if w.network.batchSize > 0 {
		return w.network.nameBatches(w.given, c.first, c.count)
	}
	return sampleRange(w.samples, c.first, c.count)
}

// newBatch returns a batch without a module and without chunks.
func (n *Network) newBatch(f *submit.Request) submit.Batch {
	return submit.Batch{
		Title:      cmp.Or(f.Name, filepath.Base(n.file)),
		File:       n.file,
		SizeAdvice: " unless you set a lower --chunk-samples",
	}
}

// sampleRange names the chunk that has up to n samples from first on.
func sampleRange(s *dataset.Samples, first, n int) string {
	if last := min(first+n, s.Count) - 1; last > first {
		return fmt.Sprintf("%s to %s", s.Name(first), s.Name(last))
	}
	return s.Name(first)
}

// stageWork returns the module and limits of each stage, for chunks of at most the given cost in
// that stage. Limits that were set by flags apply to every stage.
func (n *Network) stageWork(largest []cost, c capacity, f *submit.Request) (all []submit.StageWork, err error) {
	for i, s := range n.stages {
		set := s.settings(largest[i], n.jobMemory)
		w := submit.StageWork{Fuel: f.Fuel, Memory: f.Memory}
		w.Module, w.Shared, err = n.program(s)
		if err == nil {
			w.Module, err = link.Bind(w.Module, set)
		}
		if err != nil {
			return nil, submit.Refusedf("%s: %w", n.file, err)
		}
		if !f.IsGiven("fuel") {
			w.Fuel = min(startFuel+fuelMargin*largest[i].fuel, c.job.fuel)
		}
		if !f.IsGiven("min-memory") && set.Memory > minWorkerMemory {
			w.Memory = set.Memory
		}
		all = append(all, w)
	}
	return all, nil
}

// program returns a stage's program and shared data. The parts of the latter are encoded one at a time,
// while they are uploaded.
func (n *Network) program(s stage) (program []byte, shared submit.Chunks, err error) {
	if !s.isShared() {
		encoded, err := n.readPlan(s, 0, interpreter.MaxInside)
		if err == nil {
			program, _, err = s.plan.Kind.Program(encoded, s.plan.MemoryBytes)
		}
		return program, shared, err
	}
	for rest := s.plan.Size(); rest > 0; rest -= submit.PartBytes {
		shared.Sizes = append(shared.Sizes, int(min(rest, submit.PartBytes)))
	}
	shared.Load = func(i int) ([]byte, error) {
		runtime.GC() // The copies of earlier parts would otherwise double the heap.
		return n.readPlan(s, int64(i)*submit.PartBytes, submit.PartBytes)
	}
	program, _ = s.plan.Kind.Shared(s.plan.MemoryBytes)
	return program, shared, nil
}

// readPlan returns up to limit bytes of a stage's encoded plan.
func (n *Network) readPlan(s stage, offset, limit int64) ([]byte, error) {
	part := make([]byte, min(limit, s.plan.Size()-offset))
	return part, n.local.Files.ReadPart(s.plan, part, offset)
}
