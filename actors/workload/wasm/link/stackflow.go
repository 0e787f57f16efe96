package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A stackFlow finds the arithmetic that may allocate on the stack. LLVM does not write the stack pointer in a function
// without calls, not even for an array of variable length, so a check of those writes would miss it. Control flow is
// ignored: a local keeps the properties of every value that it has had, which errs towards a check.
type stackFlow struct {
	code     *wasmbin.Code
	operands []stackValue // those that were pushed since the last block boundary
	block    int          // the number of block boundaries so far
	locals   map[uint32]stackValue
}

type stackValue struct {
	fromStack bool  // it may be the stack pointer after any number of allocations
	aligned   bool  // it may have been computed as a multiple of stackAlign
	rounded   bool  // it has been rounded to such a multiple, as the size of an array is
	scaled    bool  // it is a product or the result of a shift
	lastArray bool  // it is an allocation whose stack pointer was dropped, because no later block needs it
	constant  int32 // its value if that is known, and otherwise 0
	block     int   // for a local, the block in which constant holds
}

// operand returns a value, counted from the top of the stack.
func (f *stackFlow) operand(n int) stackValue {
	if n >= len(f.operands) {
		return stackValue{}
	}
	return f.operands[len(f.operands)-1-n]
}

func (f *stackFlow) step(i *wasmbin.Instruction) {
	var result stackValue
	left, right := f.operand(1), f.operand(0)
	switch i.Op {
	case op.Block, op.Loop, op.If, op.Else, op.End, op.BrIf:
		f.block++
		f.operands = f.operands[:0]
	case op.GlobalGet:
		result.fromStack = i.Index == stackPointer
	case op.I32Const:
		result = stackValue{aligned: i.Value != 0 && i.Value%stackAlign == 0, constant: int32(i.Value)}
	case op.LocalGet:
		result = f.locals[i.Index]
		if result.block != f.block {
			result.constant = 0
		}
	case op.LocalSet, op.LocalTee:
		result = right
		f.assign(i.Index, right)
	case op.I32Shl:
		result.scaled = true
		result.aligned = left.aligned || right.constant == 0 || 1<<(right.constant&31)%stackAlign == 0
	case op.I32Add, op.I32Sub:
		result.fromStack = left.fromStack && (right.aligned || i.Op == op.I32Sub)
		result.aligned = left.aligned && right.aligned
		result.lastArray = i.Op == op.I32Sub && isAllocation(f.code, i.End)
	case op.I32Mul, op.I32And:
		result.fromStack = left.fromStack && right.aligned
		result.aligned = left.aligned || right.aligned
		result.rounded = i.Op == op.I32And && right.constant != 0 && right.aligned
		result.scaled = i.Op == op.I32Mul
	case op.I32Or:
		result.aligned = left.aligned && right.aligned
	case op.Select:
		result.aligned = left.aligned || f.operand(2).aligned
	}
	effect := f.code.Effect(i)
	f.operands = f.operands[:max(len(f.operands)-len(effect.Params), 0)]
	if len(effect.Results) > 1 {
		f.operands = f.operands[:0]
	}
	if effect.Results != "" {
		f.operands = append(f.operands, result)
	}
}

func (f *stackFlow) assign(local uint32, v stackValue) {
	old, known := f.locals[local]
	if !known && !v.fromStack && !v.aligned {
		return
	}
	if f.locals == nil {
		f.locals = map[uint32]stackValue{}
	}
	v.lastArray = v.lastArray && !old.fromStack
	v.fromStack = v.fromStack || old.fromStack
	v.aligned = v.aligned || old.aligned
	v.block = f.block
	f.locals[local] = v
}
