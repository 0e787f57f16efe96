package wgsl

import (
	"bytes"
	"encoding/json"
)

// Section is the name of the custom section in which a kernel's WebAssembly module (see
// [Kernel.Twin]) carries its Plan as JSON. The section is part of the bytes that are hashed for the
// module's name.
const Section = "shardy_kernel"

// Buffer describes one binding of group 0.
type Buffer struct {
	Bytes uint32 `json:"bytes"`
	Write bool   `json:"write,omitempty"`
}

// Pass describes one dispatch. Its workgroups are independent, so a worker may split it into
// several smaller dispatches.
type Pass struct {
	Entry  string    `json:"entry"`
	Groups [3]uint32 `json:"groups"`
	Size   uint32    `json:"size"` // invocations per workgroup
	Cost   uint64    `json:"cost"` // total for all workgroups
}

// Plan contains everything that a worker needs to run a kernel on a GPU. The input fills the
// read-only buffers in order. The other buffers start as zeros, and the last one is the result. The
// uniform vec4<u32> at binding 0 of group 1 is added to the workgroup ids.
type Plan struct {
	Buffers []Buffer `json:"buffers"`
	Passes  []Pass   `json:"passes"`
	Cost    uint64   `json:"cost"`
	Shader  string   `json:"shader"`
	Source  string   `json:"source"` // the original source; not needed to run the kernel
}

// Plan returns the kernel's plan. Callers must not modify it.
func (k *Kernel) Plan() Plan { return k.plan }

func (k *Kernel) buildPlan(source string) Plan {
	plan := Plan{Shader: k.shader(), Source: source, Cost: k.code.run.cost + 2}
	for _, v := range k.buffers {
		plan.Buffers = append(plan.Buffers, Buffer{v.length * 4, v.writable})
	}
	for _, f := range k.passes {
		plan.Passes = append(plan.Passes, Pass{f.label(), f.groups, f.invocations(), times(f.cost, f.count())})
	}
	if plan.Cost > MaxCost {
		fail(k.passes[0].at, "the kernel may take %d operations, but a job is limited to %d: split it into smaller chunks", plan.Cost, uint64(MaxCost))
	}
	return plan
}

func (f *function) invocations() uint32 { return f.size[0] * f.size[1] * f.size[2] }

// count returns the number of workgroups that the entry point is dispatched with.
func (f *function) count() uint64 {
	return uint64(f.groups[0]) * uint64(f.groups[1]) * uint64(f.groups[2])
}

// encode returns the plan as deterministic JSON.
func (p Plan) encode() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(p); err != nil {
		panic(err) // every field of a Plan can be encoded
	}
	return bytes.TrimSpace(b.Bytes())
}
