package wgsl

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// module collects the parts of a WebAssembly module.
type module struct {
	signatures []wasmbin.Signature // of each function
	bodies     [][]byte
	data       []wasmbin.Segment
}

// add adds a function with body c and returns the cost of calling it. The arguments parameters and
// own are its numbers of i32 parameters and i32 locals. If scratch is set, the function also gets
// the scratch locals that built-ins and inlined calls need.
func (m *module) add(c *code, parameters int, results []byte, own int, scratch bool) uint64 {
	m.signatures = append(m.signatures, signature(parameters, results))
	m.bodies = append(m.bodies, m.body(c, own, scratch))
	return c.cost + 2 // one unit for the call and one for the final end
}

func signature(parameters int, results []byte) wasmbin.Signature {
	return wasmbin.Signature{Params: strings.Repeat(wasmbin.Types(wasmbin.I32), parameters), Results: string(results)}
}

// body returns an encoded function body: the local declarations followed by the code.
func (m *module) body(c *code, own int, scratch bool) []byte {
	locals := []wasmbin.Locals{{Count: uint32(own), Type: wasmbin.I32}}
	if scratch {
		locals[0].Count += scratchWords
		locals = append(locals, wasmbin.Locals{Count: 1, Type: wasmbin.V128})
		locals = append(locals, wasmbin.Locals{Count: inlinedValues, Type: wasmbin.I32})
	}
	return wasmbin.Asm(c.bytes).Body(locals...)
}

// encode returns the twin (the module that runs the kernel on a CPU) as a WebAssembly binary. If
// counted is set, the binary includes the global variable for fuel.
func (t *twin) encode(counted bool) []byte {
	m := &wasmbin.Module{Memory: wasmbin.FixedSize(uint32((uint64(t.top) + 0xffff) >> 16)), Data: t.data}
	for f, body := range t.bodies {
		m.AddFunction(t.signatures[f], body)
	}
	run := m.AddFunction(signature(2, []byte{wasmbin.I64}), t.body(&t.run, runLocals, false))
	m.SetExport("memory", wasmbin.MemoryKind, 0)
	m.SetExport("shardy_alloc", wasmbin.FunctionKind, run-1)
	m.SetExport("shardy_run", wasmbin.FunctionKind, run)
	if counted {
		m.SetExport(wasm.FuelGlobal, wasmbin.GlobalKind, m.AddVariable(wasmbin.I64))
	}
	return m.Encode()
}
