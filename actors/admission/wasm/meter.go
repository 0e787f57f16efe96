package wasm

import "slices"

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

func (m *module) rewriteBody(f int, options Options, limits Limits) ([]byte, error) {
	c, locals, err := m.openBody(f, limits)
	if err != nil {
		return nil, err
	}
	begin := c.at
	edits, vectors, err := m.planBody(c, locals, options, m.isExported(f))
	if err != nil {
		return nil, err
	}
	if vectors && options.CanonicalNaN {
		edits = append(edits, m.planVectors(f, begin, locals, options.First)...)
		slices.SortStableFunc(edits, func(a, b edit) int { return a.at - b.at })
	}
	groups := []byte{1, typeI64, 1, typeI32}
	if options.CanonicalNaN {
		groups = append(groups, 1, typeF32, 1, typeF64)
		if vectors {
			groups = append(groups, 1, typeV128)
		}
	}
	base := uint32(locals)
	e := editor{uint32(m.globals), base, base + 1, base + 2, base + 3, base + 4}

	code := m.bodies[f].code
	head := &cursor{b: code[:begin]}
	count := head.u32()
	out := make([]byte, 0, len(code)+len(groups)+20*len(edits))
	out = appendU32(out, count+uint32(len(groups)/2))
	out = append(append(out, head.b[head.at:]...), groups...)
	at := begin
	for _, edit := range edits {
		out = append(out, code[at:edit.at]...)
		out = e.apply(out, edit)
		at = edit.at
	}
	return append(out, code[at:]...), nil
}

// planBody returns the edits for a function body and reports whether it uses vectors. It charges
// basic blocks separately if Options.Blocks is set, the function is not exported, and the function
// or one of its loop iterations costs more than maxRegionCost.
func (m *module) planBody(c *cursor, locals int, options Options, exported bool) (edits []edit, vectors bool, err error) {
	begin := c.at
	p := planner{canonical: options.CanonicalNaN, exported: options.Blocks && exported}
	edits, vectors, err = m.plan(c, locals, p)
	if err != nil || !options.Blocks || exported || maxCharge(edits) <= maxRegionCost {
		return edits, vectors, err
	}
	c.at, p.blocks = begin, true
	return m.plan(c, locals, p)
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
func (m *module) plan(c *cursor, locals int, p planner) (edits []edit, vectors bool, err error) {
	edits = append(edits, edit{at: c.at, kind: editCharge, cost: 1})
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
		i := m.decode(c, locals)
		if !c.ok() {
			return nil, false, c.err
		}
		// When blocks are charged separately, block and end cost no fuel. They are only labels, and
		// a jump table needs a pair of them for each of its targets.
		if !p.blocks || i.op != opBlock && i.op != opEnd {
			edits[current].cost++
		}
		vectors = vectors || i.op == opVector
		if p.canonical {
			edits = planNaN(edits, i)
		}
		switch {
		case i.op == opLoop:
			closeBlock(region)
			current = len(edits)
			regions = append(regions, current)
			edits = append(edits, edit{at: i.end, kind: editCharge, cost: 1})
			continue
		case i.op == opBlock, i.op == opIf:
			regions = append(regions, region)
		case i.op == opEnd:
			if regions = regions[:len(regions)-1]; len(regions) == 0 {
				closeBlock(0)
				continue
			}
			closeBlock(region)
			current = regions[len(regions)-1]
		case i.op == opMisc && isBulk(i.sub):
			edits = append(edits, edit{at: i.at, kind: editChargeBulk})
		case p.exported && (i.op == opCall || i.op == opCallIndirect):
			edits = append(edits, edit{at: i.end, kind: editCheck})
		}
		if p.blocks && endsBlock(i.op) {
			closeBlock(regions[len(regions)-1])
			current = len(edits)
			edits = append(edits, edit{at: i.end, kind: editChargeUnchecked, cost: 1})
		}
	}
	return edits, vectors, nil
}

// endsBlock reports whether op ends a basic block, that is, whether the code after it may run a
// different number of times than the code before it.
func endsBlock(op byte) bool {
	switch op {
	case opIf, opElse, opEnd, opBrIf, opBr, opBrTable, opReturn, opUnreachable:
		return true
	}
	return false
}

func (m *module) isExported(f int) bool {
	for _, e := range m.exports {
		if e.kind == exportFunction && int64(e.index) == int64(f) {
			return true
		}
	}
	return false
}

// isBulk reports whether sub is a bulk memory or table operation, which takes a length from the top
// of the stack.
func isBulk(sub uint32) bool {
	switch sub {
	case miscMemoryInit, miscMemoryCopy, miscMemoryFill, miscTableInit, miscTableCopy, miscTableGrow, miscTableFill:
		return true
	}
	return false
}

func (e editor) apply(b []byte, t edit) []byte {
	switch t.kind {
	case editCharge:
		b = appendU32(append(b, opGlobalGet), e.counter)
		b = AppendSigned(append(b, opI64Const), t.cost)
		return e.storeCounter(append(b, opI64Sub))
	case editChargeUnchecked:
		b = appendU32(append(b, opGlobalGet), e.counter)
		b = AppendSigned(append(b, opI64Const), t.cost)
		return appendU32(append(b, opI64Sub, opGlobalSet), e.counter)
	case editNone:
		return b
	case editCheck:
		b = appendU32(append(b, opGlobalGet), e.counter)
		return append(b, opI64Const, 0, opI64LessS, opIf, 0x40, opUnreachable, opEnd)
	case editChargeBulk:
		b = appendU32(append(b, opLocalTee), e.bulk)
		b = appendU32(append(b, opGlobalGet), e.counter)
		b = appendU32(append(b, opLocalGet), e.bulk)
		return e.storeCounter(append(b, opI64ExtendU, opI64Const, 6, opI64ShrU, opI64Sub))
	case editF32:
		return scalarNaN(b, e.f32, canonicalF32, opF32Equal)
	case editF64:
		return scalarNaN(b, e.f64, canonicalF64, opF64Equal)
	}
	if t.local != onStack {
		b = appendU32(append(b, opLocalGet), uint32(t.local))
	}
	if t.kind == editVectorF32 {
		b = vectorNaN(b, e.vector, []byte{0, 0, 0xc0, 0x7f, 0, 0, 0xc0, 0x7f}, vecF32Equal)
	} else {
		b = vectorNaN(b, e.vector, []byte{0, 0, 0, 0, 0, 0, 0xf8, 0x7f}, vecF64Equal)
	}
	if t.local != onStack {
		b = appendU32(append(b, opLocalSet), uint32(t.local))
	}
	return b
}

// storeCounter appends code that stores the value on top of the stack in the fuel counter and traps
// if it is negative.
func (e editor) storeCounter(b []byte) []byte {
	b = appendU32(append(b, opLocalTee), e.remaining)
	b = appendU32(append(b, opGlobalSet), e.counter)
	b = appendU32(append(b, opLocalGet), e.remaining)
	return append(b, opI64Const, 0, opI64LessS, opIf, 0x40, opUnreachable, opEnd)
}
