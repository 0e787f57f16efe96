package wasm

// callGraph has a node for every function and one for every signature that call_indirect names: an indirect
// call may reach every function of that signature whose address is taken anywhere in the module.
type callGraph struct {
	m        *module
	calls    [][]int           // successors of each function's node
	indirect map[signature]int // node of a signature
	slots    []int             // locals of each function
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

// successors returns the edges of all nodes, signatures last.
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

// reachable returns which nodes a call from outside can lead to. Compilers leave code behind that nobody can call: Rust
// does with the formatting of its panics, which is recursive.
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

// deepest returns the number of functions and of locals on the longest chains of calls, or ErrRecursion when a
// chain never ends. It takes nodes away that nobody calls any more until none is left.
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
	depths, sums := make([]int, len(next)), make([]int, len(next)) // of the callers' chains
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
				return 0, 0, refuse(ErrRecursion, g.m.bodies[node].at, "function %d is on or behind a cycle of calls", node)
			}
		}
		return 0, 0, refuse(ErrRecursion, -1, "")
	}
	return depth, slots, nil
}
