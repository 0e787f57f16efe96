package memory64

import (
	"cmp"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

type asm = wasmbin.Asm

// A function lowers one body. It follows the operand stack, so that it can convert an operand right after the instruction
// that has pushed it, and needs no locals for the operands above.
type function struct {
	*wasmbin.Editor
	module    *wasmbin.Module
	hasStack  bool
	usesSpans bool

	facts    *facts
	operands []operand
	blocks   []block
	edits    []*edit // A conversion is added when its operand is used, so they are not in order.
	scratch  *uint32 // the local of appendSaturation, once it is needed
}

// An edit puts code in place of the bytes between two offsets.
type edit struct {
	from, to int
	code     asm
}

type operand struct {
	span
	end      int   // the offset at which it is on top of the stack; see unreachable and buried
	constant *edit // the encoding of the i64.const that has pushed it, or nil
	addend   *edit // that of its last operand, if an i64.add has pushed it

	// If fromLocal is set, the operand is the sum of a small offset and the value that a local had in some version.
	fromLocal bool
	local     uint32
	version   int
	offset    int64
}

// These are special values of operand.end.
const (
	unreachable = 0  // Unreachable code assumes the operand, and it has any type.
	buried      = -1 // It is one of several results.
)

type block struct {
	wasmbin.Signature
	op          byte
	start       int
	height      int // the number of operands outside the block
	firstBranch int // the offset of the first instruction that can skip to the block's end
}

func (f *function) lower() {
	f.facts = newFacts(f.Code)
	f.blocks = []block{{Signature: wasmbin.Signature{Results: f.Results}, op: op.Block, firstBranch: math.MaxInt}}
	for len(f.blocks) > 0 {
		if i := f.Next(); !f.control(i) {
			f.convertOperands(i)
			f.step(i)
		}
	}
	slices.SortStableFunc(f.edits, func(a, b *edit) int { return cmp.Or(a.from-b.from, a.to-b.to) })
	for _, e := range f.edits {
		f.Splice(e.from, e.to, e.code)
	}
}

func (f *function) replace(from, to int, code ...byte) *edit {
	e := &edit{from: from, to: to, code: code}
	f.edits = append(f.edits, e)
	return e
}

func (f *function) insert(at int, code ...byte) { f.replace(at, at, code...) }

// peek returns an operand, counted from the top of the stack.
func (f *function) peek(n int) operand {
	if n = len(f.operands) - 1 - n; n >= f.blocks[len(f.blocks)-1].height {
		return f.operands[n]
	}
	return operand{end: unreachable}
}

func (f *function) pop(count int) {
	f.operands = f.operands[:max(len(f.operands)-count, f.blocks[len(f.blocks)-1].height)]
}

// pushUnknown pushes operands of which nothing is known.
func (f *function) pushUnknown(count, end int) {
	for n := range count {
		o := operand{end: buried}
		if n == count-1 {
			o.end = end
		}
		f.operands = append(f.operands, o)
	}
}

// control handles an instruction that delimits a block or branches, and reports whether i is one.
func (f *function) control(i *wasmbin.Instruction) bool {
	switch i.Op {
	case op.Block, op.Loop, op.If, op.Try:
		f.open(i)
	case op.Else, op.Catch, op.CatchAll:
		f.beginPart(i)
	case op.End, op.Delegate:
		f.close(i)
	case op.BrIf: // The label takes the operands too, so they cannot be converted any earlier.
		count := f.branch(i.Index, i.At)
		f.pop(1 + count)
		f.pushUnknown(count, i.End)
	case op.Br:
		f.branch(i.Index, i.At)
		f.pop(len(f.operands))
	case op.BrTable:
		for _, label := range f.Labels {
			f.branch(label, i.At)
		}
		f.pop(len(f.operands))
	case op.Throw:
		f.narrow(f.peek(0))
		f.pop(len(f.operands))
	case op.Unreachable, op.Return, op.Rethrow:
		f.pop(len(f.operands))
	case op.TryTable, op.ThrowRef:
		wasmbin.FailAt(f.Base+i.At, wasmbin.ErrUnsupported, "a 64-bit program must use the first encoding of exceptions")
	default:
		return false
	}
	return true
}

func (f *function) open(i *wasmbin.Instruction) {
	b := block{Signature: f.module.BlockSignature(i.Value), op: i.Op, start: i.At, firstBranch: math.MaxInt}
	switch i.Op {
	case op.If:
		f.pop(1)
		b.firstBranch = i.At
	case op.Try:
		b.firstBranch = i.At
	case op.Loop:
		f.facts.enterLoop(i.At)
	}
	f.pop(len(b.Params))
	b.height = len(f.operands)
	f.blocks = append(f.blocks, b)
	f.pushUnknown(len(b.Params), i.End)
}

// beginPart begins the alternative of an if, or a handler.
func (f *function) beginPart(i *wasmbin.Instruction) {
	b := f.blocks[len(f.blocks)-1]
	f.facts.discardAfter(b.start)
	f.pop(len(f.operands))
	switch i.Op {
	case op.Else:
		f.pushUnknown(len(b.Params), i.End)
	case op.Catch:
		f.insert(i.End, op.I64ExtendU)
		f.pushUnknown(1, i.End)
	}
}

func (f *function) close(i *wasmbin.Instruction) {
	b := f.blocks[len(f.blocks)-1]
	f.facts.discardAfter(b.firstBranch)
	if b.op == op.Loop {
		f.facts.leaveLoop()
	}
	f.pop(len(f.operands))
	f.blocks = f.blocks[:len(f.blocks)-1]
	f.pushUnknown(len(b.Results), i.End)
}

// branch notes a branch to a label, and returns the number of operands that it takes along.
func (f *function) branch(label uint32, at int) int {
	if int64(label) >= int64(len(f.blocks)) {
		wasmbin.FailAt(f.Base+at, wasmbin.ErrMalformed, "label %d is out of range", label)
	}
	b := &f.blocks[len(f.blocks)-1-int(label)]
	if b.op == op.Loop {
		return len(b.Params)
	}
	b.firstBranch = min(b.firstBranch, at)
	return len(b.Results)
}

// convertOperands lowers an instruction that concerns the memory, the table or the stack pointer.
func (f *function) convertOperands(i *wasmbin.Instruction) {
	isStack := f.hasStack && i.Index == stackPointer
	switch {
	case i.IsAccess():
		f.lowerAccess(i)
	case i.Op == op.CallIndirect:
		f.narrow(f.peek(0))
	case i.Op == op.MemorySize, i.Op == op.GlobalGet && isStack:
		f.insert(i.End, op.I64ExtendU)
	case i.Op == op.MemoryGrow:
		f.narrow(f.peek(0))
		f.insert(i.End, op.I64ExtendS) // A failure returns -1.
	case i.Op == op.GlobalSet && isStack:
		f.narrowStackPointer(f.peek(0))
	case i.Op == op.Misc && i.Sub == op.MemoryCopy:
		f.narrow(f.peek(2))
		f.narrow(f.peek(1))
		f.narrow(f.peek(0))
	case i.Op == op.Misc && i.Sub == op.MemoryFill:
		f.narrow(f.peek(2))
		f.narrow(f.peek(0))
	case i.Op == op.Misc && i.Sub == op.MemoryInit:
		f.narrow(f.peek(2))
	case i.Op == op.TableGet, i.ChangesTable(), i.Op == op.Misc && i.Sub == op.TableSize:
		wasmbin.FailAt(f.Base+i.At, wasmbin.ErrUnsupported, "a 64-bit program can use a table only for calls")
	}
}

func (f *function) lowerAccess(i *wasmbin.Instruction) {
	address := f.peek(len(f.Effect(i).Params) - 1)
	f.narrow(address)
	if address.fromLocal && address.version == f.facts.versions[address.local] {
		f.facts.restrict(address.local, between(-address.offset, MaxMemory-address.offset), i.At)
	}

	// The linker pads the offsets that it has relocated to ten bytes, which is too long for 32 bits.
	r := wasmbin.Reader{Data: f.Data, At: i.At}
	if r.Byte() == op.Vector {
		r.U32()
	}
	r.U32() // the alignment
	from := r.At
	offset := r.U64()
	f.replace(from, r.At, asm{}.U32(uint32(min(offset, math.MaxUint32)))...)
}

// narrow converts an operand from i64 to i32.
func (f *function) narrow(o operand) {
	isSafe := f.usesSpans && o.truncatesSafely()
	switch {
	case o.end == unreachable:
	case o.end == buried:
		wasmbin.FailAt(f.Base+f.At, wasmbin.ErrUnsupported, "an address is one of several results")
	case isSafe && o.constant != nil:
		o.constant.code = asm{}.I32(uint32(o.low))
	case isSafe:
		f.insert(o.end, op.I32Wrap)
	default:
		if f.scratch == nil {
			f.scratch = new(f.AddLocals(1, wasmbin.I64))
		}
		f.insert(o.end, appendSaturation(nil, *f.scratch)...)
	}
}

// narrowStackPointer is like narrow. It makes the release of a frame a 32-bit addition, after which package link omits its
// check for an overflow.
func (f *function) narrowStackPointer(o operand) {
	if !f.usesSpans || !o.truncatesSafely() || o.addend == nil {
		f.narrow(o)
		return
	}
	size := (&wasmbin.Reader{Data: o.addend.code, At: 1}).I64()
	o.addend.code = asm{op.I32Wrap}.I32(uint32(size))
	f.replace(o.end-1, o.end, op.I32Add)
}

// maxOffset limits operand.offset.
const maxOffset = 1 << 28

// step applies an instruction that does not branch to the operands and the facts.
func (f *function) step(i *wasmbin.Instruction) {
	below, top := f.peek(1), f.peek(0)
	result := operand{span: resultSpan(i.Op, below.span, top.span), end: i.End}
	switch i.Op {
	case op.I32Const:
		result.span = exactly(i.Value)
	case op.I64Const:
		result.span = exactly(i.Value)
		result.constant = f.replace(i.At, i.End, asm{}.I64(i.Value)...) // This also removes the linker's padding.
	case op.GlobalGet:
		if f.hasStack && i.Index == stackPointer {
			result.span = between(0, math.MaxUint32)
		}
	case op.LocalSet, op.LocalTee:
		f.facts.assign(i.Index, top.span, i.At)
		result = f.readLocal(i)
	case op.LocalGet:
		result = f.readLocal(i)
	case op.I64Add:
		result.addend = top.constant
		if offset := below.offset + top.low; below.fromLocal && top.isConstant() && max(offset, -offset) <= maxOffset {
			result.fromLocal = true
			result.local = below.local
			result.version = below.version
			result.offset = offset
		}
	}
	effect := f.Effect(i)
	f.pop(len(effect.Params))
	f.pushUnknown(len(effect.Results), i.End)
	if len(effect.Results) == 1 {
		f.operands[len(f.operands)-1] = result
	}
}

func (f *function) readLocal(i *wasmbin.Instruction) operand {
	return operand{span: f.facts.spanOf(i.Index), end: i.End, fromLocal: true, local: i.Index, version: f.facts.versions[i.Index]}
}
