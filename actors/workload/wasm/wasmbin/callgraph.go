package wasmbin

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A Graph lists the successors of each node.
type Graph [][]uint32

// Reversed returns the graph with every edge turned around.
func (g Graph) Reversed() Graph {
	reversed := make(Graph, len(g))
	for from, successors := range g {
		for _, to := range successors {
			reversed[to] = append(reversed[to], uint32(from))
		}
	}
	return reversed
}

// Reachable reports for each node whether it is one of the roots, or a path leads to it from one.
func (g Graph) Reachable(roots []uint32) []bool {
	seen := make([]bool, len(g))
	for pending := append([]uint32(nil), roots...); len(pending) > 0; {
		node := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		if !seen[node] {
			seen[node] = true
			pending = append(pending, g[node]...)
		}
	}
	return seen
}

// Components returns the strongly connected components, each after all that it leads to. It is Kosaraju's algorithm.
func (g Graph) Components() (components [][]uint32) {
	var order []uint32
	reversed := g.Reversed()
	visited := make([]int, len(g))
	for node := range g {
		order = reversed.appendPostorder(order, uint32(node), visited)
	}
	clear(visited)
	for _, node := range slices.Backward(order) {
		if visited[node] == 0 {
			components = append(components, g.appendPostorder(nil, node, visited))
		}
	}
	return components
}

// appendPostorder appends the nodes that a depth-first search newly finds. For each node, visited is 0 until it is
// found, and then one more than the number of its edges that have been followed.
func (g Graph) appendPostorder(order []uint32, root uint32, visited []int) []uint32 {
	var path []uint32
	enter := func(node uint32) {
		if visited[node] == 0 {
			visited[node] = 1
			path = append(path, node)
		}
	}
	for enter(root); len(path) > 0; {
		node := path[len(path)-1]
		if edge := visited[node] - 1; edge < len(g[node]) {
			visited[node]++
			enter(g[node][edge])
			continue
		}
		order = append(order, node)
		path = path[:len(path)-1]
	}
	return order
}

// IsCycle reports whether a path leads from a component back to itself.
func (g Graph) IsCycle(component []uint32) bool {
	return len(component) > 1 || slices.Contains(g[component[0]], component[0])
}

// A CallGraph has a node for each function, at its index, and then one for each signature. An indirect call leads to
// its signature, which leads to every function of that signature whose address is taken.
type CallGraph struct {
	Graph
	// Throwers lists the functions that throw an exception themselves.
	Throwers []uint32

	signatures []uint32 // the node of each type
}

// Target returns the node to which a call leads.
func (g *CallGraph) Target(call *Instruction) uint32 {
	if call.Op == op.Call {
		return call.Index
	}
	return g.signatures[call.Index]
}

// WithoutExceptions returns the signature with an i64 in place of each reference to an exception.
func (s Signature) WithoutExceptions() Signature {
	return Signature{
		Params:  strings.ReplaceAll(s.Params, Types(ExnRef), i64),
		Results: strings.ReplaceAll(s.Results, Types(ExnRef), i64),
	}
}

// CallGraph reads all the code. Its result stays complete when references to exceptions become numbers.
func (m *Module) CallGraph() *CallGraph {
	g := &CallGraph{Graph: make(Graph, m.FunctionCount())}
	nodes := map[Signature]uint32{}
	for _, s := range m.Types {
		s = s.WithoutExceptions()
		if _, ok := nodes[s]; !ok {
			nodes[s] = uint32(len(g.Graph))
			g.Graph = append(g.Graph, nil)
		}
		g.signatures = append(g.signatures, nodes[s])
	}
	taken := m.referenced()
	lastCaller := slices.Repeat([]int{-1}, len(g.Graph))
	for f := range m.Functions {
		from := m.IndexOf(f)
		for c := m.Code(f); !c.Done(); {
			switch i := c.Next(); i.Op {
			case op.Call, op.CallIndirect:
				if to := g.Target(i); lastCaller[to] != f {
					lastCaller[to] = f
					g.Graph[from] = append(g.Graph[from], to)
				}
			case op.RefFunc:
				taken[i.Index] = true
			case op.Throw, op.Rethrow, op.ThrowRef:
				g.Throwers = append(g.Throwers, from)
			}
		}
	}
	for f, isTaken := range taken {
		if node := g.signatures[m.typeOf(uint32(f))]; isTaken {
			g.Graph[node] = append(g.Graph[node], uint32(f))
		}
	}
	return g
}

// referenced reports for each function whether an element segment or a global refers to it.
func (m *Module) referenced() []bool {
	found := make([]bool, m.FunctionCount())
	for _, e := range m.Elements {
		for _, f := range e.Functions {
			if f != Null {
				found[f] = true
			}
		}
	}
	for _, g := range m.Globals {
		if f, ok := g.Function(); ok {
			found[f] = true
		}
	}
	return found
}
