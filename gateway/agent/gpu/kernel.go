package gpu

import (
	"encoding/json"
	"iter"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// Kernel describes how to run a module on a GPU: its shader, buffers and passes. Module validation
// stores this plan in a custom section of the module.
type Kernel struct {
	wgsl.Plan
	text []byte // the encoded plan, which identifies the kernel
}

// Read returns the kernel in a module. It returns nil if the module has no plan, or one that module
// validation would not have written.
func Read(module []byte) *Kernel { return parse(wgsl.PlanIn(module)) }

func parse(text []byte) *Kernel {
	k := &Kernel{text: text}
	if json.Unmarshal(text, &k.Plan) != nil || !k.withinLimits() {
		return nil
	}
	return k
}

const (
	maxGroups = 65535 // workgroups per dimension that every GPU supports
	maxSize   = 256   // invocations per workgroup that every GPU supports
)

// withinLimits reports whether the plan respects the limits on kernels. No other plan is passed to
// the driver.
func (k *Kernel) withinLimits() bool {
	if len(k.Buffers) == 0 || len(k.Buffers) > wgsl.MaxBuffers || len(k.Passes) == 0 ||
		len(k.Passes) > wgsl.MaxPasses ||
		k.Cost > wgsl.MaxCost || k.Shader == "" {
		return false
	}
	memory := 0
	for _, b := range k.Buffers {
		if b.Bytes == 0 || b.Bytes%4 != 0 || b.Bytes > wgsl.MaxBuffer {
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
	return memory <= wgsl.MaxMemory && result.Write && result.Bytes <= wgsl.MaxResult
}

// Input returns the size of the kernel's input in bytes.
func (k *Kernel) Input() (bytes int) {
	for _, b := range k.Buffers {
		if !b.Write {
			bytes += int(b.Bytes)
		}
	}
	return bytes
}

// Output returns the size of the kernel's output in bytes.
func (k *Kernel) Output() int { return int(k.Buffers[len(k.Buffers)-1].Bytes) }

// invocationSlowdown is roughly how many times slower a single invocation runs on a GPU than on a
// CPU. A GPU is fast only because it runs many in parallel.
const invocationSlowdown = 50

// Suits reports whether the kernel is likely to run faster on a GPU than on a CPU.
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

// box is a cuboid of workgroups within a pass, given by its origin and its size in each dimension.
type box struct{ at, size [3]uint32 }

// splitWorkgroups splits a grid of workgroups into consecutive boxes. capacity returns the limit on
// the number of workgroups in the next box.
func splitWorkgroups(groups [3]uint32, capacity func() float64) iter.Seq[box] {
	return func(yield func(box) bool) {
		for at := [3]uint32{}; at[2] < groups[2]; {
			size := nextBoxSize(at, groups, max(1, capacity()))
			if !yield(box{at: at, size: size}) {
				return
			}
			at[0] += size[0]
			if at[0] == groups[0] {
				at[0], at[1] = 0, at[1]+size[1]
			}
			if at[1] == groups[1] {
				at[1], at[2] = 0, at[2]+size[2]
			}
		}
	}
}

// nextBoxSize returns the size of the box that starts at the given position and contains at most n
// workgroups.
func nextBoxSize(at, groups [3]uint32, n float64) [3]uint32 {
	row := float64(groups[0])
	layer := float64(groups[0]) * float64(groups[1])
	switch {
	case at[0] == 0 && at[1] == 0 && n >= layer:
		return [3]uint32{groups[0], groups[1], uint32(min(float64(groups[2]-at[2]), n/layer))}
	case at[0] == 0 && n >= row:
		return [3]uint32{groups[0], uint32(min(float64(groups[1]-at[1]), n/row)), 1}
	}
	return [3]uint32{uint32(min(float64(groups[0]-at[0]), n)), 1, 1}
}
