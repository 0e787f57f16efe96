package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/x/wasmbin"
	"github.com/shardy-network/orchestrator/actors/x/wasmbin/op"
)

// An edit describes code to insert into a function body.
type edit struct {
	at   int // the code is inserted before the byte at this offset
	kind editKind
	cost int64 // fuel to charge; final only once the whole body has been read
	// local is the local variable that a vector edit applies to, or onStack.
	local int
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

// minBlockCost is the cost below which a basic block is charged as part of its enclosing function
// or loop iteration, because updating the fuel counter would take longer than running the block.
const minBlockCost = 3

// maxRegionCost is the highest cost at which a region (a function or loop iteration) is still
// charged as a whole when Options.Blocks is set. Charging a whole region is faster than charging
// each block, but it also counts code that is skipped. That error is significant only in large
// regions.
const maxRegionCost = 200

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
	m.Edit(len(m.Functions), func(f int, body *wasmbin.Editor) {
		edits, vectors := planBody(body.Code, options, slices.Contains(exported, uint32(f)))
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

// planBody returns the edits for a function body and reports whether it uses vectors. It charges
// basic blocks separately if Options.Blocks is set, the function is not exported, and the function
// or one of its loop iterations costs more than maxRegionCost.
func planBody(c *wasmbin.Code, options Options, exported bool) (edits []edit, vectors bool) {
	p := planner{canonical: options.CanonicalNaN, exported: options.Blocks && exported}
	edits, vectors = p.plan(c)
	if !options.Blocks || exported || maxCharge(edits) <= maxRegionCost {
		return edits, vectors
	}
	c.At = c.Begin
	p.blocks = true
	return p.plan(c)
}

// maxCharge returns the highest cost among the edits.
func maxCharge(edits []edit) (cost int64) {
	for _, e := range edits {
		cost = max(cost, e.cost)
	}
	return cost
}

// planner holds the options for metering one function body.
type planner struct {
	canonical bool // canonicalise scalar NaNs
	blocks    bool // charge each sufficiently large block separately
	// exported adds a check of the fuel counter after every call. An exported function must not
	// return with a negative counter, and its callees may charge fuel without checking it
	// (editChargeUnchecked).
	exported bool
}

// plan walks the instructions and returns the edits in order. Every instruction is charged to its
// enclosing region. A region starts at the function entry or at a loop header, and continues after
// any inner loops. If p.blocks is set, code that follows a branch or a join point is charged only
// when it is reached.
func (p planner) plan(c *wasmbin.Code) (edits []edit, vectors bool) {
	edits = append(edits, edit{at: c.At, kind: editCharge, cost: 1})
	regions := []int{0} // for every open block, the index of its region's charge
	current := 0        // index of the charge that instructions are being added to
	closeBlock := func(region int) {
		if t := &edits[current]; t.kind == editChargeUnchecked && t.cost < minBlockCost {
			edits[region].cost += t.cost - 1
			t.kind = editNone
		}
		current = region
	}
	for len(regions) > 0 {
		region := regions[len(regions)-1]
		i := c.Next()
		// When blocks are charged separately, block and end cost no fuel. They are only labels, and
		// a jump table needs a pair of them for each of its targets.
		if !p.blocks || i.Op != op.Block && i.Op != op.End {
			edits[current].cost++
		}
		vectors = vectors || i.Op == op.Vector
		if p.canonical {
			edits = planNaN(edits, i)
		}
		switch {
		case i.Op == op.Loop:
			closeBlock(region)
			current = len(edits)
			regions = append(regions, current)
			edits = append(edits, edit{at: i.End, kind: editCharge, cost: 1})
			continue
		case i.Op == op.Block, i.Op == op.If:
			regions = append(regions, region)
		case i.Op == op.End:
			if regions = regions[:len(regions)-1]; len(regions) == 0 {
				closeBlock(0)
				continue
			}
			closeBlock(region)
			current = regions[len(regions)-1]
		case i.Op == op.Misc && isBulk(i.Sub):
			edits = append(edits, edit{at: i.At, kind: editChargeBulk})
		case p.exported && i.IsCall():
			edits = append(edits, edit{at: i.End, kind: editCheck})
		}
		if p.blocks && endsBlock(i.Op) {
			closeBlock(regions[len(regions)-1])
			current = len(edits)
			edits = append(edits, edit{at: i.End, kind: editChargeUnchecked, cost: 1})
		}
	}
	return edits, vectors
}

// endsBlock reports whether opcode ends a basic block, that is, whether the code after it may run a
// different number of times than the code before it.
func endsBlock(opcode byte) bool {
	switch opcode {
	case op.If, op.Else, op.End, op.BrIf, op.Br, op.BrTable, op.Return, op.Unreachable:
		return true
	}
	return false
}

// isBulk reports whether sub is a bulk memory or table operation, which takes a length from the top
// of the stack.
func isBulk(sub uint32) bool {
	switch sub {
	case op.MemoryInit, op.MemoryCopy, op.MemoryFill, op.TableInit, op.TableCopy, op.TableGrow, op.TableFill:
		return true
	}
	return false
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
