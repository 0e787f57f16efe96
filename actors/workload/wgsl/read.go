package wgsl

import (
	"bytes"
	"encoding/json"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// PlanIn returns the JSON [Plan] that is embedded in a module, or nil if the module has none and so
// was not compiled from a kernel.
func PlanIn(module []byte) []byte {
	plan, _ := wasmbin.Catch(func() []byte {
		for s := range wasmbin.Sections(module) {
			if s.Name == Section {
				return s.Rest()
			}
		}
		return nil
	})
	return plan
}

// Of returns the kernel that module was compiled from. It compiles the source in the module's plan
// again, and returns nil unless that reproduces module exactly (see [Kernel.Twin]).
func Of(module []byte) *Kernel {
	var plan Plan
	if json.Unmarshal(PlanIn(module), &plan) != nil {
		return nil
	}
	k, err := Parse([]byte(plan.Source))
	if err != nil {
		return nil
	}
	if _, twin, _ := k.Twin(); !bytes.Equal(twin, module) {
		return nil
	}
	return k
}
