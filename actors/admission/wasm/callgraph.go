package wasm

// callGraph has one node for every function and one for every signature that call_indirect uses. An
// indirect call is assumed to reach every function of that signature whose address is taken
// anywhere in the module.
type callGraph struct {
	m        *module
	calls    [][]int           // callees of each function, as node indices
	indirect map[signature]int // node index of each signature
	slots    []int             // number of locals of each function
}

func newCallGraph(m *module) *callGraph {
	return &callGraph{
		m:        m,
		calls:    make([][]int, len(m.functions)),
		indirect: map[signature]int{},
		slots:    make([]int, len(m.functions)),
	}
}

func (g *callGraph) call(from int, to uint32) { g.calls[from] = append(g.calls[from], int(to)) }

func (g *callGraph) callIndirect(from int, s signature) {
	node, ok := g.indirect[s]
	if !ok {
		node = len(g.m.functions) + len(g.indirect)
		g.indirect[s] = node
	}
	g.calls[from] = append(g.calls[from], node)
}

// successors returns the outgoing edges of every node. Function nodes come first, then signature
// nodes.
func (g *callGraph) successors() [][]int {
	all := append([][]int(nil), g.calls...)
	targets := make([][]int, len(g.indirect))
	for f, taken := range g.m.addressTaken {
		if !taken {
			continue
		}
		if node, ok := g.indirect[g.m.types[g.m.functions[f]]]; ok {
			targets[node-len(g.m.functions)] = append(targets[node-len(g.m.functions)], f)
		}
	}
	return append(all, targets...)
}

// reachable reports for each node whether it can be reached from an exported function. Unreachable
// code must be ignored because compilers leave some behind: Rust keeps its panic formatting, which
// is recursive.
func (g *callGraph) reachable(next [][]int) []bool {
	seen := make([]bool, len(next))
	var pending []int
	for _, e := range g.m.exports {
		if e.kind == 0 && !seen[e.index] {
			seen[e.index] = true
			pending = append(pending, int(e.index))
		}
	}
	for len(pending) > 0 {
		node := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		for _, to := range next[node] {
			if !seen[to] {
				seen[to] = true
				pending = append(pending, to)
			}
		}
	}
	return seen
}

// longestChain returns the largest number of functions and the largest number of locals on any call
// chain. It returns ErrRecursion if the reachable graph has a cycle. It is a topological sort: it
// repeatedly removes nodes that have no remaining callers.
func (g *callGraph) longestChain() (depth, slots int, err error) {
	next := g.successors()
	reachable := g.reachable(next)
	callers, remaining := make([]int, len(next)), 0
	for node, edges := range next {
		if !reachable[node] {
			continue
		}
		remaining++
		for _, to := range edges {
			callers[to]++
		}
	}
	var ready []int
	for node, n := range callers {
		if n == 0 && reachable[node] {
			ready = append(ready, node)
		}
	}
	depths, sums := make([]int, len(next)), make([]int, len(next)) // maxima over the chains that lead to each node
	for ; len(ready) > 0; remaining-- {
		node := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		if node < len(g.slots) {
			depths[node]++
			sums[node] += g.slots[node]
		}
		depth, slots = max(depth, depths[node]), max(slots, sums[node])
		for _, to := range next[node] {
			depths[to], sums[to] = max(depths[to], depths[node]), max(sums[to], sums[node])
			if callers[to]--; callers[to] == 0 {
				ready = append(ready, to)
			}
		}
	}
	if remaining > 0 {
		for node, n := range callers {
			if n > 0 && node < len(g.slots) {
				return 0, 0, refuse(ErrRecursion, g.m.bodies[node].at, "function %d is recursive or is called by a recursive function", node)
			}
		}
		return 0, 0, refuse(ErrRecursion, -1, "")
	}
	return depth, slots, nil
}
