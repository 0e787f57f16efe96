package resume

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// encode turns nodes into structured code. Only the headers of loops may be the targets of backward branches, and no
// branch may enter a loop.
func encode(nodes []*node, maxNesting int) (b asm) {
	opens, ends := placeLabels(nodes)
	nesting := 0
	for at, n := range nodes {
		for range ends[at] {
			b = b.Op(op.End)
			nesting--
		}
		for _, label := range slices.Backward(opens[at]) {
			nesting++
			label.nesting = nesting
			if label == n {
				b = b.Op(op.Loop, op.Void)
			} else {
				b = b.Op(op.Block, op.Void)
			}
		}
		require(nesting < maxNesting)
		b = b.Op(n.code...)
		if len(n.targets) > 0 {
			b = b.Op(n.exit)
		}
		if n.exit == op.BrTable {
			b = b.U32(uint32(len(n.targets) - 1))
		}
		for _, target := range n.targets {
			b = b.U32(uint32(nesting - target.nesting))
		}
	}
	return b
}

// placeLabels returns for each node the labels whose blocks begin before it, from the innermost, and the number of
// blocks that end before it. The target of a forward branch ends a block, which begins as late as nesting allows.
func placeLabels(nodes []*node) (opens [][]*node, ends []int) {
	opens = make([][]*node, len(nodes))
	ends = make([]int, len(nodes))
	type span struct{ from, to int }
	var outermost []span
	enclose := func(from, to int, label *node) {
		for last := len(outermost) - 1; last >= 0 && outermost[last].to > from; last-- {
			from = min(from, outermost[last].from)
			outermost = outermost[:last]
		}
		outermost = append(outermost, span{from: from, to: to})
		opens[from] = append(opens[from], label)
		ends[to]++
	}
	for at, n := range nodes {
		n.position = at
		if n.closes != nil {
			enclose(n.closes.position, at, n.closes)
		}
		if n.firstSource != nil {
			enclose(n.firstSource.position, at, n)
		}
		if n.exit == op.Br && n.targets[0] == nodes[at+1] {
			n.targets = nil
		}
		for _, target := range n.targets {
			target.firstSource = cmp.Or(target.firstSource, n)
		}
	}
	return opens, ends
}
