package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// An edit describes code to insert into a function body.
type edit struct {
	at   int // the code is inserted before the byte at this offset
	kind editKind
	cost int64 // fuel to charge; final only once the whole body has been read
	// local is the local variable that a vector edit applies to, or onStack.
	local int
	// dominator is the index of a charge that precedes every execution of this one in the same call or iteration.
	dominator int
	merged    int64 // the cost of the later blocks that have been merged into this charge
}

type editKind byte

const (
	editCharge     editKind = iota // subtract cost from the fuel counter and trap if it is negative
	editChargeBulk                 // like editCharge, with the length on top of the stack / 64 as the cost
	editF32                        // canonicalise the f32 on top of the stack
	editF64
	editVectorF32 // canonicalise an f32x4
	editVectorF64
	editChargeUnchecked // subtract cost without a check; the next editCharge detects exhaustion
	editNone            // insert nothing; the cost was moved to another edit
	editCheck           // trap if the fuel counter is negative
)

// editor generates the code for the edits of one function body. Its scratch locals are numbered
// after the function's own.
//
// Every charge updates the global, so the fuel is exact at any trap. A counter in a local would have
// to be stored before each instruction that can trap, which leaves a gain of about 3 % and makes
// the code 7 % larger.
type editor struct {
	counter   uint32 // index of the fuel global
	remaining uint32 // i64 local for the new value of the counter
	bulk      uint32 // i32 local for the length of a bulk operation
	f32       uint32
	f64       uint32
	vector    uint32
}

// meter adds the fuel counter and the canonicalisation of NaNs. Both are planned on the original code, so that neither
// is charged for the other.
func meter(m *wasmbin.Module, options Options) {
	counter := m.AddVariable(wasmbin.I64)
	m.SetExport(FuelGlobal, wasmbin.GlobalKind, counter)
	query, linked := m.ExportedFunction(FuelFunction, wasmbin.Signature{Results: wasmbin.Types(wasmbin.I64)})
	linked = linked && options.Limits.Counted
	if linked {
		m.Functions[query].Body = wasmbin.Asm{}.GetGlobal(counter).Body()
		m.DeleteExports(FuelFunction)
	}
	exported := exportedFunctions(m)
	p := planner{options: options, merges: linked}
	m.Edit(len(m.Functions), func(f int, body *wasmbin.Editor) {
		p.exported = slices.Contains(exported, uint32(f))
		edits, vectors := p.planBody(body.Code)
		e := editor{counter: counter, remaining: body.AddLocals(1, wasmbin.I64), bulk: body.AddLocals(1, wasmbin.I32)}
		if options.CanonicalNaN {
			e.f32 = body.AddLocals(1, wasmbin.F32)
			e.f64 = body.AddLocals(1, wasmbin.F64)
		}
		if options.CanonicalNaN && vectors {
			e.vector = body.AddLocals(1, wasmbin.V128)
			edits = append(edits, planVectors(m, f, options.First)...)
			slices.SortStableFunc(edits, func(a, b edit) int { return a.at - b.at })
		}
		for _, edit := range edits {
			body.Insert(edit.at, e.apply(body.Asm(), edit))
		}
	})
}

func (e editor) apply(b wasmbin.Asm, t edit) wasmbin.Asm {
	switch t.kind {
	case editCharge:
		return e.storeCounter(b.GetGlobal(e.counter).I64(t.cost).Op(op.I64Sub))
	case editChargeUnchecked:
		return b.GetGlobal(e.counter).I64(t.cost).Op(op.I64Sub).SetGlobal(e.counter)
	case editNone:
		return b
	case editCheck:
		return trapIfNegative(b.GetGlobal(e.counter))
	case editChargeBulk:
		b = b.Tee(e.bulk).GetGlobal(e.counter).Get(e.bulk)
		return e.storeCounter(b.Op(op.I64ExtendU).I64(6).Op(op.I64ShrU, op.I64Sub))
	case editF32:
		return scalarNaN(b, e.f32, canonicalF32, op.F32Equal)
	case editF64:
		return scalarNaN(b, e.f64, canonicalF64, op.F64Equal)
	}
	if t.local != onStack {
		b = b.Get(uint32(t.local))
	}
	if t.kind == editVectorF32 {
		b = vectorNaN(b, e.vector, []byte{0, 0, 0xc0, 0x7f, 0, 0, 0xc0, 0x7f}, op.VecF32Equal)
	} else {
		b = vectorNaN(b, e.vector, []byte{0, 0, 0, 0, 0, 0, 0xf8, 0x7f}, op.VecF64Equal)
	}
	if t.local != onStack {
		b = b.Set(uint32(t.local))
	}
	return b
}

// storeCounter appends code that stores the value on top of the stack in the fuel counter and traps
// if it is negative.
func (e editor) storeCounter(b wasmbin.Asm) wasmbin.Asm {
	return trapIfNegative(b.Tee(e.remaining).SetGlobal(e.counter).Get(e.remaining))
}

func trapIfNegative(b wasmbin.Asm) wasmbin.Asm {
	return b.I64(0).Op(op.I64LessS, op.If, op.Void, op.Unreachable, op.End)
}
