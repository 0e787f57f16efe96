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
	maxStages  = 16      // of a pipeline
	maxWeights = 1 << 30 // of a network, in bytes: planning takes some times as much here

	defaultJobMemory = 512 << 20 // of a worker that was told nothing else: larger networks are cut
)

// stage is a part of a network that a job has room for: mostly all of it.
type stage struct {
	plan    *plan.Plan
	program []byte
	memory  uint64 // that the program needs, without chunk and output
}

// makePlan plans the network and makes programs of it, or keeps why not. It is cut where a job has no room for it.
func (n *Network) makePlan(pixels *plan.Pixels) {
	n.plan, n.stages, n.pixels = nil, nil, pixels
	whole, err := plan.Prepare(n.model, n.sizes, pixels)
	if n.planErr = err; err != nil {
		return
	}
	if n.requestedStages > 0 {
		n.planErr = n.splitStages(whole, n.requestedStages)
		return
	}
	count := 1
	if all := 2 * whole.WeightBytes(); all > n.jobMemory { // in two places of the memory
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

// tooTight refuses a stage that a job has no memory for.
type memoryError struct{ needs, withoutWeights uint64 } // without its weights

func (e *memoryError) Error() string {
	return fmt.Sprintf("a sample needs %s of memory, a job has %s", core.FormatBytes(e.needs), core.FormatBytes(defaultJobMemory))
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

// cutText says where the network is cut.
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
	return text.String() + " a sample between them"
}

// sampleBytes is how much the workers get for a sample, and how much they give.
func (s *stage) sampleBytes() (in, out int) {
	for _, p := range s.plan.Inputs {
		in += p.Bytes()
	}
	for _, p := range s.plan.Outputs {
		out += p.Bytes()
	}
	return in, out
}

// fuel estimates what a sample uses. Measured networks use 0.8 to 1 of it.
func (s *stage) fuel() uint64 {
	return uint64(s.plan.Operations + s.plan.Operations/4 + 30*s.plan.Work + 100_000)
}

// perChunk is how many samples go together, through all stages.
func (n *Network) samplesPerChunk() (int, error) {
	limit := workcmd.MaxInput
	for _, s := range n.stages {
		in, out := s.sampleBytes()
		if in > workcmd.MaxInput || out > min(in+maxOutputGrowth, workcmd.MaxInput) {
			return 0, core.Exitf(core.ExitRefused, "%s: a sample takes %s and gives %s: a job takes at most %s, and gives at most %s more than it takes",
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

// settings are those of the program for chunks of a size: its memory, and its plan if that is a file beside it.
func (s *stage) settings(chunk int) link.Settings {
	set := link.Settings{Memory: s.memory + uint64(chunk+min(chunk+maxOutputGrowth, workcmd.MaxInput)) + 1<<20}
	if large := len(s.plan.Bytes); large > kernel.MaxInside {
		set.Files = []link.File{{Name: kernel.File, Shared: uint32(large)}}
		set.Memory += uint64(large) // it is there twice: as a file, and where it is worked off
	}
	return set
}

// works returns them for chunks of some samples. What the flags say counts for every stage.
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
