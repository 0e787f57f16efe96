package wasm

import "slices"

// An edit is something to insert into a body.
type edit struct {
	at   int // before the byte at this offset
	kind editKind
	cost int64 // of editCharge, known once the body has been read
	// local that a vector edit concerns, or onStack.
	local int
}

type editKind byte

const (
	editCharge     editKind = iota // take cost from the counter
	editChargeBulk                 // take the length on the stack / 64 from the counter
	editF32                        // make the f32 on the stack canonical
	editF64
	editVectorF32 // make an f32x4 canonical
	editVectorF64
	editChargeUnchecked // take cost from the counter; whether it was there is seen at the next charge
	editNone            // nothing: what this would have charged for is charged elsewhere
	editCheck           // trap when the counter is negative
)

// leastTick is the cost below which a block is charged with the region around it: counting would take longer than the block.
const minBlockCost = 3

// mostRegion is the cost up to which a function or a turn of a loop is charged as a whole, though blocks are asked for: charges
// take time, and only in large functions much is paid for that does not run.
const maxRegionCost = 200

// editor rewrites one body. It adds locals of its own behind those of the function.
type editor struct {
	counter   uint32 // global
	remaining uint32 // local i64: new value of the counter
	bulk      uint32 // local i32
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

// planBody gives blocks charges of their own where that is asked for and worth it.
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

// dearest returns the highest charge.
func maxCharge(edits []edit) (cost int64) {
	for _, e := range edits {
		cost = max(cost, e.cost)
	}
	return cost
}

// planner says how a body is to be metered.
type planner struct {
	canonical bool // NaNs
	blocks    bool // every block that is worth it has a charge of its own
	exported  bool // the counter must not be negative when it returns, though functions that it calls have blocks
}

// plan walks the instructions and lists the edits in order. Every instruction is charged to the region it stands
// in: a region begins at the entry of the function or at the head of a loop, and goes on behind inner loops. With blocks,
// what stands behind a branch or where branches meet is charged when it is reached.
func (m *module) plan(c *cursor, locals int, p planner) (edits []edit, vectors bool, err error) {
	edits = append(edits, edit{at: c.at, kind: editCharge, cost: 1})
	regions := []int{0} // index of the charge, for every open block
	current := 0        // index of the charge that counts now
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
		if !p.blocks || i.op != opBlock && i.op != opEnd { // they are marks: a jump table has one for each of its targets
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

// endsBlock reports whether what follows an instruction may run more or less often than what stands before it.
func endsBlock(op byte) bool {
	switch op {
	case opIf, opElse, opEnd, opBrIf, opBr, opBrTable, opReturn, opUnreachable:
		return true
	}
	return false
}

func (m *module) isExported(f int) bool {
	for _, e := range m.exports {
		if e.kind == 0 && int64(e.index) == int64(f) {
			return true
		}
	}
	return false
}

// isBulk reports whether an operation takes a length from the top of the stack.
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
		return scalarNaN(b, e.f32, []byte{opF32Const, 0, 0, 0xc0, 0x7f}, opF32Equal)
	case editF64:
		return scalarNaN(b, e.f64, []byte{opF64Const, 0, 0, 0, 0, 0, 0, 0xf8, 0x7f}, opF64Equal)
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

// settle stores the new value of the counter, which is on the stack, and traps when it is negative.
func (e editor) storeCounter(b []byte) []byte {
	b = appendU32(append(b, opLocalTee), e.remaining)
	b = appendU32(append(b, opGlobalSet), e.counter)
	b = appendU32(append(b, opLocalGet), e.remaining)
	return append(b, opI64Const, 0, opI64LessS, opIf, 0x40, opUnreachable, opEnd)
}
