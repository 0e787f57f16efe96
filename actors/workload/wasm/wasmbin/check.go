package wasmbin

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// These limits bound the checker's time for one instruction, and its memory. Browsers have the first one too.
const (
	maxArity    = 1000
	maxOperands = 1 << 20
	maxNesting  = 1 << 16
)

var typeNames = map[byte]string{
	I32: "i32", I64: "i64", F32: "f32", F64: "f64", V128: "v128",
	FuncRef: "funcref", ExternRef: "externref", ExnRef: "exnref", anyType: "any",
}

// Check completes the validation that [Decode] has begun. For each function, it returns the most bytes that its
// operands can take, at 8 for each one, or 16 once there has been a vector.
func (m *Module) Check() (operands []int) {
	for _, s := range m.Types {
		if max(len(s.Params), len(s.Results)) > maxArity {
			Fail(ErrComplex, "a type has more than %d parameters or results", maxArity)
		}
	}
	if m.Start != nil && m.SignatureOf(*m.Start) != (Signature{}) {
		Fail(ErrMalformed, "the start function has parameters or results")
	}
	declared := m.referenced()
	for _, e := range m.Exports {
		if e.Kind == FunctionKind {
			declared[e.Index] = true
		}
	}
	operands = make([]int, len(m.Functions))
	var k Checker
	for f := range m.Functions {
		c := m.Code(f)
		width := 8
		for k.Reset(c); len(k.frames) > 0; {
			i := c.Next()
			k.Step(i)
			if n := len(k.Operands); n > 0 && k.Operands[n-1] == V128 {
				width = 16
			}
			operands[f] = max(operands[f], width*len(k.Operands))
			if i.Op == op.RefFunc && !declared[i.Index] {
				k.fail("ref.func refers to function %d, which is not declared", i.Index)
			}
		}
		if !c.Done() {
			k.fail("function %d has trailing bytes", m.IndexOf(f))
		}
	}
	return operands
}

// A Checker follows the types of the operands through a function, with the algorithm in the appendix of the
// specification. A pass that needs those types passes it each instruction.
type Checker struct {
	// Operands has the types on the stack, with the top last. After an unconditional branch, it lacks the operands
	// that unreachable code assumes, and the first one of the block may have the type 0, which matches any other.
	Operands []byte

	code   *Code
	frames []frame
}

// A frame is an open block.
type frame struct {
	Signature
	op          byte // the instruction that has begun the current part of the block
	height      int  // the number of operands outside the block
	unreachable bool
}

// Reset prepares for the first instruction of a function.
func (k *Checker) Reset(c *Code) {
	k.code = c
	k.Operands = k.Operands[:0]
	k.frames = append(k.frames[:0], frame{op: op.Block, Signature: Signature{Results: c.Results}})
}

func (k *Checker) fail(format string, args ...any) { k.code.fail(ErrMalformed, format, args...) }

func (k *Checker) top() *frame { return &k.frames[len(k.frames)-1] }

// Step checks the instruction that the function's reader has just returned, and applies it to Operands.
func (k *Checker) Step(i *Instruction) {
	switch i.Op {
	case op.LocalGet: // This frequent case is separate only for speed.
		k.Operands = append(k.Operands, k.code.LocalType(i.Index))
	case op.Block, op.Loop, op.If, op.Try, op.TryTable:
		k.open(i)
	case op.Else, op.Catch, op.CatchAll, op.End, op.Delegate:
		k.close(i)
	case op.Unreachable, op.Br, op.BrTable, op.Return, op.Throw, op.Rethrow, op.ThrowRef:
		k.leave(i)
		k.Operands = k.Operands[:k.top().height]
		k.top().unreachable = true
	case op.BrIf:
		k.pop(i32)
		k.pop(k.labelTypes(i.Index))
		k.push(k.labelTypes(i.Index))
	case op.Drop:
		k.popAny()
	case op.Select:
		k.pop(i32)
		a, b := k.popAny(), k.popAny()
		if a != anyType && (!IsNumeric(a) || b != anyType && b != a) {
			k.fail("select has operands of the types %s and %s", typeNames[b], typeNames[a])
		}
		k.Operands = append(k.Operands, a)
	case op.RefIsNull:
		if IsNumeric(k.popAny()) {
			k.fail("the operand of ref.is_null is not a reference")
		}
		k.push(i32)
	default:
		if i.Op == op.GlobalSet && !k.code.module.Globals[i.Index].Mutable {
			k.fail("global %d is not mutable", i.Index)
		}
		effect := k.code.Effect(i)
		k.pop(effect.Params)
		k.push(effect.Results)
	}
}

func (k *Checker) push(types string) {
	k.Operands = append(k.Operands, types...)
	if len(k.Operands) > maxOperands {
		k.code.fail(ErrComplex, "there are more than %d operands on the stack", maxOperands)
	}
}

func (k *Checker) pop(types string) { k.Operands = k.Operands[:k.match(types)] }

// match checks that the stack ends with the given types, and returns its height without them.
func (k *Checker) match(types string) int {
	f := k.top()
	height := max(len(k.Operands)-len(types), f.height)
	found := k.Operands[height:]
	if string(found) == types {
		return height
	}
	if len(found) > 0 && found[0] == anyType {
		found = found[1:]
	}
	if !f.unreachable || string(found) != types[len(types)-len(found):] {
		k.fail("type mismatch: the operands are [%.80s], want [%.80s]", describe(string(found)), describe(types))
	}
	return height
}

func describe(types string) string {
	var names []string
	for _, t := range []byte(types) {
		names = append(names, typeNames[t])
	}
	return strings.Join(names, " ")
}

func (k *Checker) popAny() byte {
	last := len(k.Operands) - 1
	if last < k.top().height {
		if !k.top().unreachable {
			k.fail("type mismatch: an operand is missing")
		}
		return anyType
	}
	t := k.Operands[last]
	k.Operands = k.Operands[:last]
	return t
}

func (k *Checker) frameOf(label uint32) *frame {
	if int64(label) >= int64(len(k.frames)) {
		k.fail("label %d is out of range (count is %d)", label, len(k.frames))
	}
	return &k.frames[len(k.frames)-1-int(label)]
}

// labelTypes returns the operands that a branch to a label takes.
func (k *Checker) labelTypes(label uint32) string {
	f := k.frameOf(label)
	if f.op == op.Loop {
		return f.Params
	}
	return f.Results
}

// Payload returns the types of the values that an exception with a tag carries.
func (m *Module) Payload(tag uint32) string { return m.Types[m.Tags[tag]].Params }

func (k *Checker) open(i *Instruction) {
	switch {
	case len(k.frames) == maxNesting:
		k.code.fail(ErrComplex, "block nesting depth exceeds the limit of %d", maxNesting)
	case i.Op == op.If:
		k.pop(i32)
	case i.Op == op.TryTable:
		for _, h := range k.code.Handlers {
			k.checkHandler(h)
		}
	}
	s := k.code.module.BlockSignature(i.Value)
	k.pop(s.Params)
	k.frames = append(k.frames, frame{Signature: s, op: i.Op, height: len(k.Operands)})
	k.push(s.Params)
}

func (k *Checker) checkHandler(h Handler) {
	var passed string
	if !h.All {
		passed = k.code.module.Payload(h.Tag)
	}
	if h.WithRef {
		passed += Types(ExnRef)
	}
	if passed != k.labelTypes(h.Label) {
		k.fail("type mismatch: label %d does not take the values of its handler", h.Label)
	}
}

// close ends a block, or one of its parts.
func (k *Checker) close(i *Instruction) {
	f := k.top()
	k.pop(f.Results)
	if len(k.Operands) != f.height {
		k.fail("type mismatch: a block leaves %d operands too many", len(k.Operands)-f.height)
	}
	canCatch := f.op == op.Try || f.op == op.Catch
	switch {
	case i.Op == op.Else && f.op == op.If:
		k.push(f.Params)
	case i.Op == op.Catch && canCatch:
		k.push(k.code.module.Payload(i.Index))
	case i.Op == op.CatchAll && canCatch:
	case i.Op == op.End && f.op == op.If && f.Params != f.Results:
		k.fail("type mismatch: an if with results has no else")
	case i.Op == op.End, i.Op == op.Delegate && f.op == op.Try:
		k.frames = k.frames[:len(k.frames)-1]
		k.push(f.Results)
	default:
		k.fail("opcode %#x does not belong to the open block", i.Op)
	}
	if i.Op == op.Delegate {
		k.frameOf(i.Index)
	}
	f.op = i.Op
	f.unreachable = false
}

// leave checks an instruction after which the rest of the block is unreachable.
func (k *Checker) leave(i *Instruction) {
	switch i.Op {
	case op.Br:
		k.match(k.labelTypes(i.Index))
	case op.BrTable:
		k.pop(i32)
		arity := len(k.labelTypes(k.code.Labels[0]))
		for _, label := range k.code.Labels {
			if len(k.labelTypes(label)) != arity {
				k.fail("type mismatch: the labels of br_table take different numbers of operands")
			}
			k.match(k.labelTypes(label))
		}
	case op.Return:
		k.match(k.code.Results)
	case op.Throw:
		k.match(k.code.module.Payload(i.Index))
	case op.ThrowRef:
		k.match(Types(ExnRef))
	case op.Rethrow:
		if f := k.frameOf(i.Index); f.op != op.Catch && f.op != op.CatchAll {
			k.fail("label %d of rethrow is not that of a handler", i.Index)
		}
	}
}
