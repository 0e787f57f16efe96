package memory64

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// facts has the spans of a function's locals, while its instructions are read in order. A span follows from an assignment,
// or from an access through the local, which has trapped unless the address was valid.
//
// A fact holds at an instruction if every path to that instruction passes the fact's origin, and no assignment after it.
// Control flow is structured, so one pass decides that:
//
//   - The end of a block discards the facts that have arisen since the first branch to it.
//   - An assignment makes all earlier facts of its local obsolete, on whichever path it lies.
//   - Within a loop, a fact from before the loop holds only if the loop has no assignment to its local.
//
// All positions are offsets in the function's body.
type facts struct {
	assignments [][]int     // by local, in ascending order
	loopEnds    map[int]int // by the loop's start

	versions []int // by local: the number of its assignments that have been read
	latest   []fact
	replaced []replacement // in the order of the facts that have taken their places
	loops    []int         // the starts of the open loops
}

type fact struct {
	span
	version int
	origin  int
}

type replacement struct {
	local uint32
	at    int
	old   fact
}

// newFacts reads the whole function, and leaves c at its start.
func newFacts(c *wasmbin.Code) *facts {
	k := &facts{
		assignments: make([][]int, c.Locals), loopEnds: map[int]int{},
		versions: make([]int, c.Locals), latest: make([]fact, c.Locals),
	}
	open := []wasmbin.Instruction{{Op: op.Block}}
	for len(open) > 0 {
		switch i := c.Next(); i.Op {
		case op.LocalSet, op.LocalTee:
			k.assignments[i.Index] = append(k.assignments[i.Index], i.At)
		case op.Block, op.Loop, op.If, op.Try, op.TryTable:
			open = append(open, *i)
		case op.End, op.Delegate:
			if first := open[len(open)-1]; first.Op == op.Loop {
				k.loopEnds[first.At] = i.At
			}
			open = open[:len(open)-1]
		}
	}
	c.At = c.Begin
	return k
}

func (k *facts) enterLoop(at int) { k.loops = append(k.loops, at) }

func (k *facts) leaveLoop() { k.loops = k.loops[:len(k.loops)-1] }

// spanOf returns the span of a local at the current instruction.
func (k *facts) spanOf(local uint32) span {
	f := k.latest[local]
	if f.version != k.versions[local] {
		return span{}
	}
	outermost, _ := slices.BinarySearch(k.loops, f.origin) // the first loop that has begun since
	later := k.assignments[local][f.version:]
	if outermost < len(k.loops) && len(later) > 0 && later[0] < k.loopEnds[k.loops[outermost]] {
		return span{}
	}
	return f.span
}

func (k *facts) assign(local uint32, s span, at int) {
	k.versions[local]++
	k.record(local, s, at)
}

// restrict records that a local also lies in a span.
func (k *facts) restrict(local uint32, s span, at int) {
	old := k.spanOf(local)
	if s = old.intersect(s); s != old {
		k.record(local, s, at)
	}
}

func (k *facts) record(local uint32, s span, at int) {
	k.replaced = append(k.replaced, replacement{local: local, at: at, old: k.latest[local]})
	k.latest[local] = fact{span: s, version: k.versions[local], origin: at}
}

// discardAfter discards the facts that have arisen after a position. The restored ones stay obsolete if an assignment has
// followed them.
func (k *facts) discardAfter(at int) {
	for n := len(k.replaced) - 1; n >= 0 && k.replaced[n].at > at; n-- {
		k.latest[k.replaced[n].local] = k.replaced[n].old
		k.replaced = k.replaced[:n]
	}
}
