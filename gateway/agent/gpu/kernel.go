package gpu

import (
	"encoding/json"
	"iter"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
)

// Kernel is a module that a card can compute: its plan, as admission wrote it into the module.
type Kernel struct {
	kernel.Plan
	text []byte // the plan as it was read: the same for the same kernel
}

// Read finds the kernel in a module. It returns nil for any other module, and for a plan that admission would not have written.
func Read(module []byte) *Kernel { return parse(kernel.PlanIn(module)) }

func parse(text []byte) *Kernel {
	k := &Kernel{text: text}
	if json.Unmarshal(text, &k.Plan) != nil || !k.withinLimits() {
		return nil
	}
	return k
}

const (
	maxGroups = 65535 // in each direction: what every card has
	maxSize   = 256   // invocations of a workgroup: likewise
)

// bounded tells whether a plan keeps to the bounds of kernels: the driver is given nothing else.
func (k *Kernel) withinLimits() bool {
	if len(k.Buffers) == 0 || len(k.Buffers) > kernel.MaxBuffers || len(k.Passes) == 0 || len(k.Passes) > kernel.MaxPasses ||
		k.Cost > kernel.MaxCost || k.Shader == "" {
		return false
	}
	memory := 0
	for _, b := range k.Buffers {
		if b.Bytes == 0 || b.Bytes%4 != 0 || b.Bytes > kernel.MaxBuffer {
			return false
		}
		memory += int(b.Bytes)
	}
	for _, p := range k.Passes {
		for _, n := range p.Groups {
			if n == 0 || n > maxGroups {
				return false
			}
		}
		if p.Entry == "" || p.Size == 0 || p.Size > maxSize || p.Cost > k.Cost {
			return false
		}
	}
	result := k.Buffers[len(k.Buffers)-1]
	return memory <= kernel.MaxMemory && result.Write && result.Bytes <= kernel.MaxResult
}

// Input is how many bytes the kernel takes.
func (k *Kernel) Input() (bytes int) {
	for _, b := range k.Buffers {
		if !b.Write {
			bytes += int(b.Bytes)
		}
	}
	return bytes
}

// Output is how many bytes the kernel returns.
func (k *Kernel) Output() int { return int(k.Buffers[len(k.Buffers)-1].Bytes) }

// slowness is about how many times as long as a processor a card takes for one invocation alone. It is fast because it computes
// many at once.
const invocationSlowdown = 50

// Suits tells whether a card is likely to compute the kernel faster than a processor.
func (k *Kernel) Suits() bool {
	sum := 0.0
	for _, p := range k.Passes {
		sum += invocationSlowdown * float64(p.Cost) / (groupCount(p.Groups) * float64(p.Size))
	}
	return sum < float64(k.Cost)
}

func groupCount(groups [3]uint32) float64 {
	return float64(groups[0]) * float64(groups[1]) * float64(groups[2])
}

// box is some of a pass's workgroups: where they begin, and how many they are in each direction.
type box struct{ at, size [3]uint32 }

// pieces cuts workgroups into boxes that follow each other; room says how many fit into the next one.
func splitWorkgroups(groups [3]uint32, capacity func() float64) iter.Seq[box] {
	return func(yield func(box) bool) {
		for at := [3]uint32{}; at[2] < groups[2]; {
			size := nextBoxSize(at, groups, max(1, capacity()))
			if !yield(box{at, size}) {
				return
			}
			if at[0] += size[0]; at[0] == groups[0] {
				at[0], at[1] = 0, at[1]+size[1]
			}
			if at[1] == groups[1] {
				at[1], at[2] = 0, at[2]+size[2]
			}
		}
	}
}

// cut returns how many workgroups go next, from a place on: at most n, and a box.
func nextBoxSize(at, groups [3]uint32, n float64) [3]uint32 {
	row, layer := float64(groups[0]), float64(groups[0])*float64(groups[1])
	switch {
	case at[0] == 0 && at[1] == 0 && n >= layer:
		return [3]uint32{groups[0], groups[1], uint32(min(float64(groups[2]-at[2]), n/layer))}
	case at[0] == 0 && n >= row:
		return [3]uint32{groups[0], uint32(min(float64(groups[1]-at[1]), n/row)), 1}
	}
	return [3]uint32{uint32(min(float64(groups[0]-at[0]), n)), 1, 1}
}
