package examples

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestKernelsMatchModules checks that each kernel produces the output of the corresponding module
// within its program's fuel limit.
func TestKernelsMatchModules(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	box := newSandbox(t)
	for _, name := range Kernels() {
		k, err := wgsl.Parse(Module(name))
		if err != nil {
			t.Fatal(err)
		}
		p := New(name, true)
		if k.Cost() > p.Fuel() {
			t.Errorf("%s: cost %d exceeds the fuel limit %d", name, k.Cost(), p.Fuel())
		}
		form, err := link.Prepare(Module(name), false)
		if err != nil {
			t.Fatal(err)
		}
		moduleName := wasm.Name(form.Metered)
		if err := box.Load(t.Context(), moduleName, form.Metered); err != nil {
			t.Fatal(err)
		}
		var outputs [][]byte
		for _, chunk := range p.Chunks() {
			r, err := box.Run(t.Context(), sandbox.Task{Module: moduleName, Input: chunk, FuelLimit: p.Fuel()})
			if err != nil || r.Status != sandbox.OK {
				t.Fatalf("%s: %v %s %s", name, err, r.Status, r.Detail)
			}
			outputs = append(outputs, r.Output)
		}
		assembled, err := p.Assemble(outputs)
		if err != nil {
			t.Fatal(err)
		}
		if want, err := Reference(name, true); err != nil || Digest(assembled) != want {
			t.Errorf("%s: output differs from the reference (error: %v)", name, err)
		}
		if slices.Contains(Names(), name) {
			t.Errorf("%s is the name of both a kernel and a module", name)
		}
	}
}
