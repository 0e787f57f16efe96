package wasm

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// ResetFunction is the name of the export that [Reusable] adds. Its type is () -> i32, and its
// result has no meaning.
const ResetFunction = "__shardy_reset"

// Range is the part of a memory from the address Start up to, but not including, End.
type Range struct{ Start, End uint64 }

// maxDataGap is the largest gap between data segments, in bytes, that Reusable includes in a range.
// A Go program has thousands of segments, and one large copy is faster than many small ones.
const maxDataGap = 256

// Reusable prepares a module so that one instance can run many tasks. It returns a copy that also
// exports [ResetFunction], which gives every global its initial value, and the sorted, disjoint
// ranges outside which a new instance's memory is zero. After a call of that function, an instance
// differs from a new one only in its memory.
//
// Reusable reports false if the module has other state, because it can change a table or drop a
// segment, or if Lint would refuse its sections or instructions. It also reports false if the module or
// its reset would execute ref.func, for which wazero allocates memory that lasts as long as the instance.
//
// The copy is valid only if the
// module is, because the module cannot refer to the added type and function.
func Reusable(b []byte, limits Limits) (reusable []byte, data []Range, ok bool) {
	m, ok := decodeJob(b, limits)
	if !ok || !addReset(m) {
		return nil, nil, false
	}
	for _, s := range m.Data {
		if !s.Passive {
			data = append(data, Range{Start: uint64(s.Address), End: s.End()})
		}
	}
	return m.Encode(), joinRanges(data), true
}

// decodeJob reports false if Lint would refuse the sections of a module for any reason but the fuel counter.
func decodeJob(b []byte, limits Limits) (m *wasmbin.Module, ok bool) {
	err := wasmbin.Try(func() {
		m = decode(b, limits.withDefaults())
		checkInterface(m)
	})
	return m, err == nil
}

// addReset adds ResetFunction, and reports false if the module is not reusable.
func addReset(m *wasmbin.Module) bool {
	other, err := wasmbin.Catch(func() bool { return m.Contains(hasLastingEffect) })
	if _, taken := m.Export(ResetFunction); taken || other || err != nil {
		return false
	}
	var reset wasmbin.Asm
	for i, g := range m.Globals {
		if !g.Mutable {
			continue
		}
		if _, refers := g.Function(); refers {
			return false
		}
		reset = reset.Op(g.Init...).SetGlobal(uint32(i))
	}
	// The type is new even if the module has an equal one, because workers know the interpreter by a hash of this form.
	m.Types = append(m.Types, wasmbin.Signature{Results: wasmbin.Types(wasmbin.I32)})
	m.Functions = append(m.Functions, wasmbin.Function{Type: uint32(len(m.Types) - 1), Body: reset.I32(0).Body()})
	m.SetExport(ResetFunction, wasmbin.FunctionKind, uint32(len(m.Functions)-1))
	return true
}

// hasLastingEffect reports whether an instruction changes state other than the memory and the globals, or is ref.func.
func hasLastingEffect(i *wasmbin.Instruction) bool {
	return i.ChangesTable() || i.Op == op.RefFunc || i.Op == op.Misc && i.Sub == op.DataDrop
}

// joinRanges sorts ranges and joins those that overlap or are at most maxDataGap apart.
func joinRanges(ranges []Range) (joined []Range) {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.Start, b.Start) })
	for _, r := range ranges {
		if last := len(joined) - 1; last >= 0 && r.Start <= joined[last].End+maxDataGap {
			joined[last].End = max(joined[last].End, r.End)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
