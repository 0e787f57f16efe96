package wasm

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"

const maxExportName = 256 // in bytes

// dialect is that of job modules.
var dialect = wasmbin.Dialect{OtherImport: refuseImport}

func refuseImport(module, name string) {
	wasmbin.Fail(ErrImports, "the module imports %.100q from %.100q", name, module)
}

// decode reads a job module without its custom sections, and applies the rules that concern no instruction. It also
// accepts the output of Rewrite.
func decode(b []byte, limits Limits) *wasmbin.Module {
	if len(b) > limits.ModuleBytes {
		wasmbin.Fail(ErrTooLarge, "module size of %d bytes exceeds the limit of %d", len(b), limits.ModuleBytes)
	}
	m := wasmbin.Decode(b, dialect)
	m.Custom = nil
	if len(m.Imports) > 0 {
		refuseImport(m.Imports[0].Module, m.Imports[0].Name)
	}
	if m.Start != nil {
		wasmbin.Fail(ErrStart, "")
	}
	checkCounts(m, limits)
	checkMemory(m, limits)
	checkTables(m, limits)
	return m
}

func checkCount(kind error, count, limit int, noun string) {
	if count > limit {
		wasmbin.Fail(kind, "%d %s exceed the limit of %d", count, noun, limit)
	}
}

func checkCounts(m *wasmbin.Module, limits Limits) {
	checkCount(ErrComplex, len(m.Types), limits.Types, "types")
	checkCount(ErrComplex, len(m.Functions), limits.Functions, "functions")
	checkCount(ErrTable, len(m.Tables), limits.Tables, "tables")
	checkCount(ErrComplex, len(m.Globals), limits.Globals, "globals")
	checkCount(ErrComplex, len(m.Exports), limits.Exports, "exports")
	checkCount(ErrComplex, len(m.Elements), limits.Segments, "element segments")
	checkCount(ErrComplex, len(m.Data), limits.Segments, "data segments")
	for _, s := range m.Types {
		checkCount(ErrComplex, max(len(s.Params), len(s.Results)), limits.Locals, "values")
	}
	for _, e := range m.Exports {
		checkCount(ErrMalformed, len(e.Name), maxExportName, "bytes in an export's name")
	}
	for _, f := range m.Functions {
		if size := len(f.Body); size > limits.BodyBytes {
			wasmbin.FailAt(f.At, ErrComplex, "function size of %d bytes exceeds the limit of %d", size, limits.BodyBytes)
		}
	}
}

// checkMemory includes the bounds of active segments, as does checkTables, so that instantiation cannot fail.
func checkMemory(m *wasmbin.Module, limits Limits) {
	switch size := m.Memory; {
	case size == nil:
		wasmbin.Fail(ErrMemory, "the module declares no memory")
	case !size.Bounded:
		wasmbin.Fail(ErrMemory, "the memory has no maximum size")
	case !size.IsFixed():
		wasmbin.Fail(ErrMemory, "the memory has a minimum of %d pages but a maximum of %d", size.Min, size.Max)
	case size.Max > limits.MemoryPages:
		wasmbin.Fail(ErrTooLarge, "memory size of %d pages exceeds the limit of %d", size.Max, limits.MemoryPages)
	}
	for _, s := range m.Data {
		if !s.Passive && s.End() > uint64(m.Memory.Max)<<16 {
			wasmbin.Fail(ErrSegment, "data segment covers addresses %d to %d", s.Address, s.End())
		}
	}
}

func checkTables(m *wasmbin.Module, limits Limits) {
	for _, t := range m.Tables {
		if t.Min > limits.TableElements {
			wasmbin.Fail(ErrTable, "%d table elements exceed the limit of %d", t.Min, limits.TableElements)
		}
	}
	for _, e := range m.Elements {
		checkCount(ErrComplex, len(e.Functions), int(limits.TableElements), "elements")
		if end := uint64(e.Offset) + uint64(len(e.Functions)); e.IsActive() && end > uint64(m.Tables[e.Table].Min) {
			wasmbin.Fail(ErrSegment, "element segment covers indices %d to %d", e.Offset, end)
		}
	}
}

// checkInterface checks that the module has the three exports of version 1 of the job interface.
func checkInterface(m *wasmbin.Module) {
	i32, i64 := wasmbin.Types(wasmbin.I32), wasmbin.Types(wasmbin.I64)
	if e, ok := m.Export("memory"); !ok || e.Kind != wasmbin.MemoryKind {
		wasmbin.Fail(ErrExports, `the module must export its memory as "memory"`)
	}
	if _, ok := m.ExportedFunction("shardy_alloc", wasmbin.Signature{Params: i32, Results: i32}); !ok {
		wasmbin.Fail(ErrExports, "the module must export the function shardy_alloc(i32) -> i32")
	}
	if _, ok := m.ExportedFunction("shardy_run", wasmbin.Signature{Params: i32 + i32, Results: i64}); !ok {
		wasmbin.Fail(ErrExports, "the module must export the function shardy_run(i32, i32) -> i64")
	}
}

func exportedFunctions(m *wasmbin.Module) (functions []uint32) {
	for _, e := range m.Exports {
		if e.Kind == wasmbin.FunctionKind {
			functions = append(functions, e.Index)
		}
	}
	return functions
}
