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
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
)

const (
	maxStages  = 16      // per pipeline
	maxWeights = 1 << 30 // bytes of weights per network; planning takes several times as much memory on this machine

	defaultJobMemory = 512 << 20 // a worker's default memory limit; larger networks are split into stages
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
	whole, err := n.planOptions().Prepare(n.model)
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
		in, _ := s.sampleBytes()
		if needs := s.settings(in).Memory; needs > n.jobMemory {
			return &memoryError{needs, needs - min(needs, 2*uint64(len(p.Bytes)))}
		}
		stages = append(stages, s)
		all.Steps, all.Operations, all.Work = all.Steps+p.Steps, all.Operations+p.Operations, all.Work+p.Work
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

// fuel estimates the fuel for one sample. Measured networks use 80 to 100% of the estimate.
func (s *stage) fuel() uint64 {
	return uint64(s.plan.Operations + s.plan.Operations/4 + 30*s.plan.Work + 100_000)
}

// samplesPerChunk returns the largest number of samples per chunk that stays within the limits of
// every stage.
func (n *Network) samplesPerChunk() (int, error) {
	limit := workcmd.MaxInput
	for _, s := range n.stages {
		in, out := s.sampleBytes()
		if in > workcmd.MaxInput || out > min(in+maxOutputGrowth, workcmd.MaxInput) {
			return 0, core.Exitf(core.ExitRefused, "%s: a sample has %s of input and %s of output, but a job's input is limited to %s, and its output may be at most %s larger than its input",
				n.file, core.FormatBytes(uint64(in)), core.FormatBytes(uint64(out)), core.FormatBytes(workcmd.MaxInput), core.FormatBytes(maxOutputGrowth))
		}
		limit = min(limit, int(chunkFuel/s.fuel()), chunkBytes/max(in, 1), chunkBytes/max(out, 1))
		if out > in {
			limit = min(limit, maxOutputGrowth/(out-in))
		}
		limit = min(limit, 1+int((n.jobMemory-s.settings(in).Memory)/uint64(2*max(in, 1))))
	}
	return max(limit, 1), nil
}

// settings returns the link settings of the stage's program for chunks of the given size in bytes.
// They set the program's memory. If the encoded plan, which includes the weights, is too large to
// embed in the program, they also declare it as a file that all chunks share.
func (s *stage) settings(chunk int) link.Settings {
	set := link.Settings{Memory: s.memory + uint64(chunk+min(chunk+maxOutputGrowth, workcmd.MaxInput)) + 1<<20}
	if large := len(s.plan.Bytes); large > kernel.MaxInside {
		set.Files = []link.File{{Name: kernel.File, Shared: uint32(large)}}
		set.Memory += uint64(large) // the plan is in memory twice: as a file, and as the working copy
	}
	return set
}

// stageWork returns the module and limits of each stage, for chunks with the given number of
// samples. Limits that were set by flags apply to every stage.
func (n *Network) stageWork(samples int, f *workcmd.RunFlags) (all []workcmd.StageWork, err error) {
	changed := f.Changed
	if changed == nil {
		changed = func(string) bool { return false }
	}
	for _, s := range n.stages {
		in, _ := s.sampleBytes()
		set := s.settings(in * samples)
		w := workcmd.StageWork{Fuel: f.Fuel, Memory: f.WorkFlags.Memory}
		if w.Module, err = link.Bind(s.program, set); err != nil {
			return nil, core.Exitf(core.ExitRefused, "%s: %w", n.file, &memoryError{needs: set.Memory})
		}
		if len(set.Files) > 0 {
			w.Shared = slices.Collect(slices.Chunk(s.plan.Bytes, workcmd.PartBytes))
		}
		if !changed("fuel") {
			w.Fuel = 1_000_000_000 + 4*uint64(samples)*s.fuel()
		}
		if !changed("min-memory") && set.Memory > 64<<20 {
			w.Memory = set.Memory
		}
		all = append(all, w)
	}
	return all, nil
}
