package toolchain

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// This file prepares a linked program for the threads of the sysroot; see scheduler.h there.

// threadFlags make the compiler assume that there are other threads. It then guards the initialisation of static variables,
// keeps thread-local ones apart, and adds no stores that would race. Without a red zone, a function that is interrupted has no
// variables below the stack pointer.
var threadFlags = []string{"-matomics", "-mbulk-memory", "-Xclang", "-disable-red-zone"}

// localsExport is the variable in threads.c that receives the address and the size of the thread-local variables.
const localsExport = "__shardy_locals"

// prepareThreads corrects the addresses of the thread-local variables. If the program can create a thread, it also describes
// them and the functions that may be interrupted. library is the path of the C library.
func prepareThreads(l linked, library string) {
	description, _ := takeAddress(l.Module, localsExport)
	start := rebaseLocals(l.Module)
	if !slices.ContainsFunc(l.Imports, memory64.IsSwitch) {
		return
	}
	if n := slices.IndexFunc(l.Data, func(s wasmbin.Segment) bool { return s.Address == start }); n >= 0 && description != 0 {
		words := binary.LittleEndian.AppendUint32(nil, start)
		words = binary.LittleEndian.AppendUint32(words, uint32(len(l.Data[n].Bytes)))
		l.Data = append(l.Data, wasmbin.Segment{Address: description, Bytes: words})
	}

	origins := functionOrigins(l.layout)
	if len(origins) != len(l.Functions) {
		wasmbin.Fail(wasmbin.ErrMalformed, "the linker's map lists %d of %d functions", len(origins), len(l.Functions))
	}
	preemptible := make([]byte, len(origins)/8+1)
	for f, origin := range origins {
		if !strings.HasPrefix(origin, library+"(") {
			preemptible[f/8] |= 1 << (f % 8)
		}
	}
	l.Custom = append(l.Custom, wasmbin.Custom{Name: memory64.PreemptibleSection, Data: preemptible})
}

// rebaseLocals returns the address of the thread-local variables, or 0 if there are none. The code adds the global __tls_base
// to their offsets, but without a shared memory, version 19 of the linker writes their whole addresses instead. The global thus
// becomes the distance from the main thread's variables to those of the current thread.
func rebaseLocals(m *wasmbin.Module) (start uint32) {
	for index, name := range m.GlobalNames() {
		if name == "__tls_base" {
			start = addressIn(m.Globals[index])
			m.Globals[index].Init = wasmbin.Asm{}.I64(0)
			m.Globals[index].Mutable = slices.ContainsFunc(m.Imports, memory64.IsSwitch)
		}
	}
	return start
}

// functionOrigins returns the input section of each function in the linker's map, such as "lib.a(f.o):(f)". Each line has three
// numbers and then a name, whose indentation tells output sections, input sections and symbols apart.
func functionOrigins(layout string) (origins []string) {
	const indent = "        "
	inCode := false
	for line := range strings.Lines(layout) {
		name := strings.TrimSuffix(line, "\n")
		for range 3 {
			_, name, _ = strings.Cut(strings.TrimLeft(name, " "), " ")
		}
		switch origin, isInner := strings.CutPrefix(name, indent); {
		case !isInner:
			inCode = name == "CODE"
		case inCode && !strings.HasPrefix(origin, indent):
			origins = append(origins, origin)
		}
	}
	return origins
}
