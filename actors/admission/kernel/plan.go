package kernel

import (
	"bytes"
	"encoding/json"
)

// Section is the custom section of a twin that holds its plan as JSON. The module's name covers it like the code.
const Section = "shardy_kernel"

// Buffer is one binding of group 0.
type Buffer struct {
	Bytes uint32 `json:"bytes"`
	Write bool   `json:"write,omitempty"`
}

// Pass is one dispatch. Its workgroups are independent, so that it can be cut between any two of them.
type Pass struct {
	Entry  string    `json:"entry"`
	Groups [3]uint32 `json:"groups"`
	Size   uint32    `json:"size"` // invocations of a workgroup
	Cost   uint64    `json:"cost"` // of all workgroups
}

// Plan is all that a worker with a graphics card needs. The input fills the buffers that are not written, in their order; the
// others begin as zeros, and the last one is the result. The uniform vec4<u32> at binding 0 of group 1 is added to the ids of
// workgroups.
type Plan struct {
	Buffers []Buffer `json:"buffers"`
	Passes  []Pass   `json:"passes"`
	Cost    uint64   `json:"cost"`
	Shader  string   `json:"shader"`
	Source  string   `json:"source"` // the text that the kernel was made of; no card needs it
}

// Plan returns the plan. Callers must not change it.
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
		fail(k.passes[0].at, "the kernel may take %d operations, and a job has %d: split it into smaller chunks", plan.Cost, uint64(MaxCost))
	}
	return plan
}

func (f *function) invocations() uint32 { return f.size[0] * f.size[1] * f.size[2] }

// count is the number of workgroups.
func (f *function) count() uint64 {
	return uint64(f.groups[0]) * uint64(f.groups[1]) * uint64(f.groups[2])
}

// encode writes the plan into bytes that are always the same.
func (p Plan) encode() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(p); err != nil {
		panic(err) // there is nothing in it that JSON does not know
	}
	return bytes.TrimSpace(b.Bytes())
}
