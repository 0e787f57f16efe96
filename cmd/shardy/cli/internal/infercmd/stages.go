package infercmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/network/kernel"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

const (
	maxStages  = 16      // per pipeline
	maxWeights = 1 << 30 // bytes of weights per network; planning takes several times as much memory on this machine

	defaultJobMemory = 512 << 20 // a worker's default memory limit; larger networks are split into stages
	defaultMaxOutput = 16 << 20  // a job's output limit in bytes, unless --max-output raises it
	minWorkerMemory  = 64 << 20  // every worker has this much
	workerMaxOutput  = 64 << 20  // the highest --max-output that a worker accepts by default
)

// A stage is a part of a network that fits in a job's memory. Most networks have only one.
type stage struct {
	plan    *plan.Plan
	program []byte
	memory  uint64 // bytes that the program needs, excluding its input and output
}

// makePlan plans the network and compiles one program per stage. It splits the network if it does
// not fit in a job's memory. On failure it sets n.planErr.
func (n *Network) makePlan(pixels *plan.Pixels) {
	n.plan, n.stages, n.pixels = nil, nil, pixels
	defer n.local.Close()
	whole, err := n.prepare()
	if n.planErr = err; err != nil {
		return
	}
	if n.requestedStages > 0 {
		n.planErr = n.splitStages(whole, n.requestedStages)
		return
	}
	count := 1
	if all := 2 * whole.WeightBytes(); all > n.jobMemory { // a job holds two copies of the weights
		count += int(all / n.jobMemory)
	}
	var first error
	for ; count <= maxStages; count++ {
		if n.planErr = n.splitStages(whole, count); n.planErr == nil {
			return
		}
		if first == nil {
			first = n.planErr
		}
		if memErr, ok := errors.AsType[*memoryError](n.planErr); !ok || memErr.withoutWeights > n.jobMemory {
			break // smaller stages would not help
		}
	}
	n.planErr = first
}

func (n *Network) prepare() (*plan.Network, error) {
	if n.variants != nil {
		return n.planOptions().PrepareVariants(n.model, n.variants)
	}
	return n.planOptions().Prepare(n.model)
}

// planOptions returns the options for planning the network. Close n.local after planning.
func (n *Network) planOptions() plan.Options {
	return plan.Options{Sizes: n.sizes, Pixels: n.pixels, Evaluate: n.local.Evaluate}
}

// A memoryError reports that a stage does not fit in a job's memory.
type memoryError struct{ needs, withoutWeights uint64 } // the stage's memory in bytes, with and without its weights

func (e *memoryError) Error() string {
	return fmt.Sprintf("a sample needs %s of memory, but a job has only %s", core.FormatBytes(e.needs), core.FormatBytes(defaultJobMemory))
}

func (n *Network) splitStages(whole *plan.Network, count int) error {
	plans, err := whole.Stages(count)
	if err != nil {
		return err
	}
	var stages []stage
	all := &plan.Plan{Inputs: plans[0].Inputs, Outputs: plans[count-1].Outputs}
	for _, p := range plans {
		s := stage{plan: p}
		if len(p.Bytes) > kernel.MaxPlan {
			return &memoryError{needs: 2 * uint64(len(p.Bytes))}
		}
		if s.program, s.memory, err = kernel.Program(p.Bytes, p.MemoryBytes); err != nil {
			return err
		}
		if needs := s.jobMemory(s.cost()); needs > n.jobMemory {
			return &memoryError{needs, needs - min(needs, 2*uint64(len(p.Bytes)))}
		}
		stages = append(stages, s)
		all.Steps, all.Operations, all.Work = all.Steps+p.Steps, all.Operations+p.Operations, all.Work+p.Work
	}
	if n.batchSize > 0 {
		if err := unbatch(all, n.batchSize); err != nil {
			return err
		}
	}
	n.plan, n.stages = all, stages
	return nil
}

// formatStages describes the stages: their number, the size of their weights, and the data passed
// between them.
func (n *Network) formatStages() string {
	var text strings.Builder
	text.WriteString(fmt.Sprintf("%d, with", len(n.stages)))
	for i, s := range n.stages {
		if i > 0 {
			text.WriteString(",")
		}
		text.WriteString(" " + core.FormatBytes(uint64(len(s.plan.Bytes))))
	}
	text.WriteString(" of weights;")
	for i, s := range n.stages[1:] {
		if i > 0 {
			text.WriteString(",")
		}
		in, _ := s.sampleBytes()
		text.WriteString(" " + core.FormatBytes(uint64(in)))
	}
	return text.String() + " per sample passed between them"
}

// sampleBytes returns the sizes of the stage's input and output for one sample.
func (s *stage) sampleBytes() (in, out int) {
	for _, p := range s.plan.Inputs {
		in += p.Bytes()
	}
	for _, p := range s.plan.Outputs {
		out += p.Bytes()
	}
	return in, out
}

// cost returns the cost of one sample. TestFamilies compares the estimated fuel with the actual.
func (s *stage) cost() cost {
	in, out := s.sampleBytes()
	return cost{uint64(in), uint64(out), s.plan.Fuel()}
}

// jobMemory returns the bytes of memory that a job of the stage needs for a chunk.
func (s *stage) jobMemory(c cost) uint64 {
	// The WASI host always reserves space for an output of about the chunk's size. A larger output
	// needs spare space to grow in.
	reserved := min(c.in+4<<20, 16<<20)
	memory := s.memory + c.in + max(reserved, c.out+c.out/4) + 1<<20
	if len(s.plan.Bytes) > kernel.MaxInside {
		memory += uint64(len(s.plan.Bytes)) // the plan is in memory twice: as a file, and as the working copy
	}
	return memory
}

// settings returns the link settings of the stage's program for chunks of at most the given cost,
// which must fit in maxMemory. If the encoded plan, which includes the weights, is too large to embed
// in the program, they declare it as a file that all chunks share.
func (s *stage) settings(c cost, maxMemory uint64) link.Settings {
	// The memory is part of the module. Rounding it up gives runs with different inputs the same module,
	// which workers have already compiled, and whose verified chunks can be reused.
	// It must not exclude the smallest workers, however.
	if s.jobMemory(c) <= minWorkerMemory {
		maxMemory = min(maxMemory, minWorkerMemory)
	}
	const step = 1 << 20
	c.in, c.out = max((c.in+step-1)/step*step, chunkInput), max((c.out+step-1)/step*step, chunkOutput)
	if slices.ContainsFunc(s.plan.Outputs, func(p plan.Port) bool { return p.Variable }) {
		c.out = max(c.out, defaultMaxOutput) // The size of such an output is only an estimate.
	}
	set := link.Settings{Memory: min(s.jobMemory(c), maxMemory)}
	if size := len(s.plan.Bytes); size > kernel.MaxInside {
		set.Files = []link.File{{Name: kernel.File, Shared: uint32(size)}}
	}
	return set
}
