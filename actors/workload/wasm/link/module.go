package link

import (
	"bytes"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// asm is code that is being written.
type asm = wasmbin.Asm

// These are the lists of one type.
var (
	i32 = wasmbin.Types(wasmbin.I32)
	i64 = wasmbin.Types(wasmbin.I64)
)

// A module is a decoded program.
type module struct {
	*wasmbin.Module
	isGo      bool // Go has compiled it
	isLowered bool // it was compiled for a 64-bit memory
}

func parse(program []byte) module {
	m := wasmbin.Decode(program, wasmbin.Dialect{Exceptions: true, OtherImport: refuseOtherImport})
	return module{Module: m, isGo: m.CustomData("go:buildid") != nil, isLowered: m.CustomData(memory64.Section) != nil}
}

func refuseOtherImport(module, name string) {
	const advice = "build the program for WASI preview 1 (wasip1) and link it statically"
	wasmbin.Fail(ErrImport, "%s %s is not a function: %s", module, name, advice)
}

// IsProgram reports whether a module is a program that must be linked: it exports _start or has
// imports, and does not export shardy_run.
func IsProgram(b []byte) bool {
	if bytes.HasPrefix(b, []byte(wasmbin.ComponentHeader)) {
		return true // Link explains that components are not supported.
	}
	// The other sections are not decoded, because Link explains what is wrong with those too.
	yes, _ := wasmbin.Catch(func() (program bool) {
		for s := range wasmbin.Sections(b) {
			switch s.ID {
			case wasmbin.ImportSection:
				program = program || s.U32() > 0
			case wasmbin.ExportSection:
				for range s.U32() {
					e := wasmbin.Export{Name: s.Text(), Kind: s.Byte(), Index: s.U32()}
					if e.Name == "shardy_run" {
						return false
					}
					program = program || e.Name == "_start"
				}
			}
		}
		return program
	})
	return yes
}

// procedure returns the exported function with a name, which must have neither parameters nor results.
func (m module) procedure(name string) (index uint32, exists bool) {
	_, exists = m.Export(name)
	index, ok := m.ExportedFunction(name, wasmbin.Signature{})
	if exists && !ok {
		wasmbin.Fail(wasm.ErrExports, "%s must be a function without parameters and results", name)
	}
	return index, exists
}

func (m module) hasProcedure(name string) bool {
	_, exists := m.procedure(name)
	return exists
}

// encodeProgram returns the module with sorted exports. Of the custom sections, it keeps those that linking reads.
func (m module) encodeProgram() []byte {
	slices.SortFunc(m.Exports, func(a, b wasmbin.Export) int { return strings.Compare(a.Name, b.Name) })
	m.Custom = slices.DeleteFunc(m.Custom, func(c wasmbin.Custom) bool {
		return !slices.Contains([]string{wasmbin.NameSection, settingsSection, memory64.Section, memory64.PreemptibleSection}, c.Name)
	})
	return m.Encode()
}
