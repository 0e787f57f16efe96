package toolchain

import (
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// shortenRuntimeNames removes the templates' arguments and the parameters from the names of the functions in Fortran's runtime.
// They would make up half of a small program, and tell nothing in a stack trace.
func shortenRuntimeNames(m *wasmbin.Module) {
	const functionNames = 1 // the identifier of the subsection
	names := m.FunctionNames()
	list := wasmbin.Asm{}.U32(uint32(len(names)))
	changed := false
	for _, index := range slices.Sorted(maps.Keys(names)) {
		name := names[index]
		if _, own, ok := strings.Cut(name, "Fortran::"); ok && strings.ContainsAny(own, "<(") {
			name = "Fortran::" + own[:strings.IndexAny(own, "<(")]
			changed = true
		}
		list = list.U32(index).U32(uint32(len(name))).Op([]byte(name)...)
	}
	if !changed {
		return
	}
	var section wasmbin.Asm
	for r := (wasmbin.Reader{Data: m.CustomData(wasmbin.NameSection)}); !r.Done(); {
		id := r.Byte()
		content := r.Bytes(r.U32())
		if id == functionNames {
			content = list
		}
		section = section.Op(id).U32(uint32(len(content))).Op(content...)
	}
	m.Custom[slices.IndexFunc(m.Custom, func(c wasmbin.Custom) bool { return c.Name == wasmbin.NameSection })].Data = section
}
