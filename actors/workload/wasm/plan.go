package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

const (
	// maxRegionCost is the highest cost at which a region (a function or loop iteration) is still charged as a whole
	// when Options.Blocks is set. That is faster than charging each block, but it also counts code that is skipped.
	// The error is significant only in large regions.
	maxRegionCost = 200
	// minBlockCost is the cost below which a basic block is charged as part of its region, because updating the fuel
	// counter would take longer than running the block.
	minBlockCost = 3
	// maxMergedCost limits the cost of the blocks that one earlier charge pays for. It pays half, because they may not
	// run, so the fuel of a typical program stays near its number of instructions.
	maxMergedCost = 48
)

// A planner decides where functions charge fuel and canonicalise scalar NaNs.
type planner struct {
	options Options
	merges  bool // Small blocks are merged into their dominators. Only linked programs have this rule.
	// exported adds a check of the fuel counter after every call. An exported function must not return with a negative
	// counter, and its callees may charge fuel without checking it.
	exported bool

	edits   []edit
	current int // the index of the charge to which instructions are being added
}

// An openBlock has the indices of two charges.
type openBlock struct {
	region int // that of the innermost loop, or of the function
	before int // the current one when the block began
}

// planBody returns the edits for a function, which are valid until the next call, and reports whether it uses vectors.
func (p *planner) planBody(c *wasmbin.Code) (edits []edit, vectors bool) {
	vectors = p.plan(c, false)
	if p.options.Blocks && !p.exported && slices.ContainsFunc(p.edits, func(e edit) bool { return e.cost > maxRegionCost }) {
		c.At = c.Begin
		p.plan(c, true)
	}
	return p.edits, vectors
}

// plan sets p.edits. Every instruction is charged to its enclosing region. A region starts at the function entry or at
// a loop header, and continues after any inner loops. With byBlock, code that follows a branch or a join point is
// charged only when it is reached.
func (p *planner) plan(c *wasmbin.Code, byBlock bool) (vectors bool) {
	p.edits = p.edits[:0]
	p.beginCharge(c.At, editCharge, 0)
	for open := []openBlock{{}}; ; {
		top := open[len(open)-1]
		i := c.Next()
		vectors = vectors || i.Op == op.Vector
		p.addInstruction(i, byBlock)
		if p.options.FreeConversions {
			memory64.SkipConversion(c)
		}
		dominator := p.current
		if i.Op == op.Loop || endsBlock(i.Op) {
			p.endCharge(top.region)
		}
		switch i.Op {
		case op.Loop:
			p.beginCharge(i.End, editCharge, dominator)
			open = append(open, openBlock{region: p.current, before: dominator})
		case op.Block, op.If:
			open = append(open, openBlock{region: top.region, before: dominator})
		case op.Else:
			dominator = top.before
		case op.End:
			open = open[:len(open)-1]
			if len(open) == 0 {
				return vectors
			}
			dominator = top.before
			p.current = open[len(open)-1].region
		}
		if byBlock && endsBlock(i.Op) {
			p.beginCharge(i.End, editChargeUnchecked, dominator)
		}
	}
}

func (p *planner) addInstruction(i *wasmbin.Instruction, byBlock bool) {
	// When blocks are charged separately, block and end cost no fuel. They are only labels, and a jump table needs a
	// pair of them for each of its targets.
	if !byBlock || i.Op != op.Block && i.Op != op.End {
		p.edits[p.current].cost++
	}
	if p.options.CanonicalNaN {
		p.edits = planNaN(p.edits, i)
	}
	if i.Op == op.Misc && isBulk(i.Sub) {
		p.edits = append(p.edits, edit{at: i.At, kind: editChargeBulk})
	}
	if p.exported && p.options.Blocks && i.IsCall() {
		p.edits = append(p.edits, edit{at: i.End, kind: editCheck})
	}
}

// beginCharge adds a charge, which itself costs one unit.
func (p *planner) beginCharge(at int, kind editKind, dominator int) {
	if len(p.edits) > 0 && p.edits[dominator].kind == editNone {
		dominator = p.edits[dominator].dominator
	}
	p.current = len(p.edits)
	p.edits = append(p.edits, edit{at: at, kind: kind, cost: 1, dominator: dominator})
}

// endCharge removes the charge of a block that is too small to have its own.
func (p *planner) endCharge(region int) {
	t := &p.edits[p.current]
	instructions := t.cost - 1
	switch dominator := &p.edits[t.dominator]; {
	case t.kind != editChargeUnchecked:
	case p.merges && dominator.merged+instructions <= maxMergedCost:
		dominator.merged += instructions
		dominator.cost += (instructions + 1) / 2
		t.kind = editNone
	case t.cost < minBlockCost:
		p.edits[region].cost += instructions
		t.kind = editNone
	}
	p.current = region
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
