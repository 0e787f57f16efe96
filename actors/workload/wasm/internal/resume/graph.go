package resume

import (
	"bytes"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A node is a basic block. The operand stack is empty between nodes, so a branch may lead to any of them.
type node struct {
	code     asm
	exit     byte // op.Br, op.BrIf or op.BrTable; op.Return if the code leaves the function; 0 if the next node follows
	targets  []*node
	closes   *node   // the header of the loop that ends before this node
	slowPath []*node // follows a region's header

	accesses []access
	live     bitset // the locals that are live on entry

	position    int   // in the encoded function
	firstSource *node // the first node with a forward branch to this one
	nesting     int   // that of its label
}

type access struct {
	local  uint32
	writes bool
}

// A region is a function or a loop, without its inner loops.
type region struct {
	before *node // the target for entering a loop from outside
	header *node // charges the fuel, and leaves the new counter on the stack
	cost   int64
	start  *site // follows the header
	calls  []*site
	loops  []*region
}

// A site is a point at which a function can stop and be resumed.
type site struct {
	call     *node   // ends with the call during which the program has stopped; nil at the start of a region
	callee   uint32  // its node in the call graph
	loop     *region // the loop that starts here, if any
	next     *node
	ordinal  int      // among the function's loops and calls, or -1 at its start
	operands []uint32 // the locals that hold the stack, apart from the results
	results  []uint32 // the locals that receive the call's results

	values []value
	save   *node
}

// A block is an open block of the original code.
type block struct {
	wasmbin.Signature
	isLoop    bool
	label     *node
	isTarget  bool  // A reachable branch leads to the label.
	otherwise *node // the second arm of an if, until it begins
	height    int   // the number of operands outside the block
	region    *region
}

// A graph is the control-flow graph of a function. It omits unreachable code, in which metering does not canonicalise
// vectors, so that a forged frame cannot lead there.
type graph struct {
	*rewriter
	operandStack
	code    *wasmbin.Code
	nodes   []*node
	root    *region
	sites   []*site
	locals  []byte // their types, including those that hold operands
	scratch uint32 // an i32 local of metering, which is dead at every site
	budget  int    // the remaining steps of analysis

	blocks      []block
	ordinal     int // that of the last loop or call
	unreachable bool
}

const (
	stepsPerByte = 256 // limits the analysis of a function
	maxSteps     = 1 << 27
	// stepsPerWord and stepsPerNode are the prices of memory, so that a step never allocates more than about a byte.
	stepsPerWord = 8
	stepsPerNode = 256
)

func (g *graph) spend(steps int) {
	g.budget -= steps
	require(g.budget >= 0)
}

func newGraph(r *rewriter, c *wasmbin.Code) *graph {
	g := &graph{rewriter: r, code: c, ordinal: -1, budget: min(stepsPerByte*len(c.Data), maxSteps)}
	g.spend(c.Locals)
	for local := range uint32(c.Locals) {
		g.locals = append(g.locals, c.LocalType(local))
	}
	g.root = g.beginRegion()
	g.findUnused()
	g.blocks = []block{{Signature: wasmbin.Signature{Results: c.Results}, label: &node{}, region: g.root}}
	for len(g.blocks) > 0 {
		g.step(g.nextReachable())
	}
	g.pop(len(c.Results))
	g.emit(op.Return)
	g.last().exit = op.Return
	return g
}

func (g *graph) last() *node                         { return g.nodes[len(g.nodes)-1] }
func (g *graph) top() *block                         { return &g.blocks[len(g.blocks)-1] }
func (g *graph) emit(code ...byte)                   { g.last().code = g.last().code.Op(code...) }
func (g *graph) emitOriginal(i *wasmbin.Instruction) { g.emit(g.code.Data[i.At:i.End]...) }

func (g *graph) begin(n *node) *node {
	g.spend(stepsPerNode)
	g.nodes = append(g.nodes, n)
	return n
}

func (g *graph) end(exit byte, targets ...*node) {
	g.last().exit = exit
	g.last().targets = targets
}

func (g *graph) nextReachable() *wasmbin.Instruction {
	for nesting := 0; ; {
		i := g.code.Next()
		if i.Op == op.Loop || i.IsCall() {
			g.ordinal++
		}
		switch {
		case !g.unreachable, nesting == 0 && (i.Op == op.End || i.Op == op.Else):
			return i
		case i.Op == op.Block, i.Op == op.Loop, i.Op == op.If:
			nesting++
		case i.Op == op.End:
			nesting--
		}
	}
}

// Metering inserts these blocks within expressions. They are copied, so that the operands can stay on the stack.
var (
	trapIf     = asm{op.If, op.Void, op.Unreachable, op.End}
	emptyBlock = asm{op.Block, op.Void, op.End}
)

func (g *graph) copyIdiom(i *wasmbin.Instruction, idiom asm, operands int) bool {
	if !bytes.HasPrefix(g.code.Data[i.At:], idiom) {
		return false
	}
	g.pop(operands)
	g.emit(idiom...)
	g.code.At = i.At + len(idiom)
	return true
}

func (g *graph) step(i *wasmbin.Instruction) {
	switch i.Op {
	case op.Block, op.Loop, op.If:
		if !g.copyIdiom(i, trapIf, 1) && !g.copyIdiom(i, emptyBlock, 0) {
			g.beginBlock(i)
		}
	case op.Else:
		g.beginElse()
	case op.End:
		g.endBlock()
	case op.Br, op.BrIf:
		g.branch(i.Op, i.Index)
	case op.BrTable:
		g.branch(i.Op, g.code.Labels...)
	case op.Return, op.Unreachable:
		if i.Op == op.Return {
			g.pop(len(g.code.Results))
		}
		g.emit(i.Op)
		g.end(op.Return)
		g.unreachable = true
	default:
		g.compute(i)
	}
}

// beginRegion reads the checked charge with which metering begins every function and loop.
func (g *graph) beginRegion() *region {
	c := g.code
	at := c.At
	c.Next()
	cost := c.Next().Value
	c.Next()
	counter := c.Next().Index
	charge := asm{}.GetGlobal(g.fuel).I64(cost).Op(op.I64Sub).Tee(counter).SetGlobal(g.fuel).Get(counter)
	checked := slices.Clone(charge).I64(0).Op(op.I64LessS).Op(trapIf...)
	g.scratch = counter + 1
	if !bytes.HasPrefix(c.Data[at:], checked) || g.locals[g.scratch] != wasmbin.I32 {
		panic("resume: the code of a fuel charge has changed")
	}
	c.At = at + len(checked)
	return &region{before: g.begin(&node{}), header: g.begin(&node{code: charge}), cost: cost, start: g.addSite(nil, 0)}
}

// addSite begins a node. All operands must be in locals.
func (g *graph) addSite(call *node, results int) *site {
	slots := g.slotsFrom(0)
	below := len(slots) - results
	s := &site{call: call, next: g.begin(&node{}), ordinal: g.ordinal, operands: slots[:below], results: slots[below:]}
	g.sites = append(g.sites, s)
	return s
}

func (g *graph) beginBlock(i *wasmbin.Instruction) {
	b := block{Signature: g.BlockSignature(i.Value), isLoop: i.Op == op.Loop, label: &node{}, region: g.top().region}
	if i.Op == op.If {
		b.otherwise = &node{}
		g.popCondition()
		g.emit(op.I32IsZero)
		g.end(op.BrIf, b.otherwise)
		g.begin(&node{})
	}
	g.keep(0)
	if b.isLoop {
		loop := g.beginRegion()
		loop.start.loop = loop
		b.region.loops = append(b.region.loops, loop)
		b.region = loop
		b.label = loop.header
	}
	b.height = len(g.operands) - len(b.Params)
	g.blocks = append(g.blocks, b)
}

func (g *graph) beginElse() {
	b := g.top()
	if !g.unreachable {
		g.branch(op.Br, 0)
	}
	g.begin(b.otherwise)
	b.otherwise = nil
	g.unreachable = false
	g.resetStack(b.height, b.Params)
}

func (g *graph) endBlock() {
	b := *g.top()
	g.blocks = g.blocks[:len(g.blocks)-1]
	if !g.unreachable {
		g.keep(0)
	}
	g.resetStack(b.height, b.Results)
	if b.isLoop {
		g.begin(&node{closes: b.label})
		return
	}
	if b.otherwise != nil {
		g.begin(b.otherwise)
	}
	g.begin(b.label)
	g.unreachable = g.unreachable && !b.isTarget && b.otherwise == nil
}

// branch ends a node. A branch that passes values and discards operands below them takes a detour that moves them.
func (g *graph) branch(opcode byte, labels ...uint32) {
	if opcode == op.Br {
		g.keep(0)
	} else {
		g.popCondition()
	}
	source := g.last()
	source.exit = opcode
	next := &node{}
	for _, label := range labels {
		b := &g.blocks[len(g.blocks)-1-int(label)]
		b.isTarget = true
		passed := len(b.Results)
		if b.isLoop {
			passed = len(b.Params)
		}
		if passed == 0 || b.height+passed == len(g.operands) {
			source.targets = append(source.targets, b.label)
			continue
		}
		if opcode == op.BrIf {
			g.begin(jump(nil, op.Br, next))
		}
		source.targets = append(source.targets, g.begin(jump(nil, op.Br, b.label)))
		g.moveDown(passed, b.height)
	}
	g.unreachable = opcode != op.BrIf
	if opcode == op.BrIf {
		g.begin(next)
	}
}

func jump(code asm, exit byte, target *node) *node {
	return &node{code: code, exit: exit, targets: []*node{target}}
}

func (g *graph) compute(i *wasmbin.Instruction) {
	effect := g.code.Effect(i)
	if i.Op == op.Select {
		effect.Results = wasmbin.Types(g.operands[len(g.operands)-2].valueType)
	}
	g.pop(len(effect.Params))
	g.measureStack(i.IsCall())
	g.push(effect.Results)
	switch {
	case i.Op == op.LocalGet, i.Op == op.LocalSet, i.Op == op.LocalTee:
		g.access(i.Op, i.Index)
	case i.IsCall() && g.mayStop[g.calls.Target(i)]:
		g.emitOriginal(i)
		g.keep(0)
		r := g.top().region
		s := g.addSite(g.last(), len(effect.Results))
		s.callee = g.calls.Target(i)
		r.calls = append(r.calls, s)
	case i.Op == op.GlobalGet && i.Index == g.Depth && g.isSelective():
		cost := g.code.Peek(i.End)
		if operation := g.code.Peek(cost.End).Op; operation == op.I32Add || operation == op.I32Sub {
			g.emit(g.adjustBarrier(nil, operation, uint32(-cost.Value))...)
		}
		g.emitOriginal(i)
	default:
		g.emitOriginal(i)
	}
}

func (g *graph) access(opcode byte, local uint32) {
	g.spend(stepsPerWord)
	n := g.last()
	n.accesses = append(n.accesses, access{local: local, writes: opcode != op.LocalGet})
	n.code = n.code.Index(opcode, local)
}
