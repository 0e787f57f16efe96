package onnx

import (
	"iter"
	"maps"
	"slices"
)

// Subgraphs returns the graphs in the node's attributes, ordered by the attributes' names.
func (n *Node) Subgraphs() (all []*Graph) {
	for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
		if g := n.Attributes[name].Graph; g != nil {
			all = append(all, g)
		}
	}
	return all
}

// Graphs yields g and all graphs that are nested in it.
func (g *Graph) Graphs() iter.Seq[*Graph] {
	return func(yield func(*Graph) bool) {
		for queue := []*Graph{g}; len(queue) > 0 && yield(queue[0]); queue = queue[1:] {
			for _, n := range queue[0].Nodes {
				queue = append(queue, n.Subgraphs()...)
			}
		}
	}
}

// Tensors yields the weights and tensor attributes of g and its subgraphs in a fixed order, each
// with a name for use in errors.
func (g *Graph) Tensors() iter.Seq2[string, *Tensor] {
	return func(yield func(string, *Tensor) bool) {
		for g := range g.Graphs() {
			for _, name := range slices.Sorted(maps.Keys(g.Weights)) {
				if !yield(name, g.Weights[name]) {
					return
				}
			}
			for _, n := range g.Nodes {
				for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
					t := n.Attributes[name].Tensor
					if len(n.Outputs) > 0 {
						name = n.Outputs[0]
					}
					if t != nil && !yield(name, t) {
						return
					}
				}
			}
		}
	}
}

// reads returns the names that the node depends on: its inputs, and the names that its subgraphs
// take from an enclosing graph.
func (n *Node) reads() []string {
	names := slices.Clip(n.Inputs)
	for _, g := range n.Subgraphs() {
		local := g.definedNames()
		var inner []string
		for _, node := range g.Nodes {
			inner = append(inner, node.reads()...)
		}
		for _, v := range g.Outputs {
			inner = append(inner, v.Name)
		}
		names = append(names, slices.DeleteFunc(inner, func(name string) bool { _, ok := local[name]; return ok })...)
	}
	return names
}

// definedNames maps each name that g itself defines to the first node that produces it, or to nil
// if it is an input or a weight.
func (g *Graph) definedNames() map[string]*Node {
	producers := map[string]*Node{}
	for _, n := range slices.Backward(g.Nodes) {
		for _, name := range n.Outputs {
			producers[name] = n
		}
	}
	for _, v := range g.Inputs {
		producers[v.Name] = nil
	}
	for name := range g.Weights {
		producers[name] = nil
	}
	delete(producers, "")
	return producers
}

// sortNodes puts the nodes of g in topological order. A node moves only if an earlier one depends on
// it, so a sorted graph stays as it is. The format requires sorted nodes, but onnxruntime's own tools
// write unsorted ones.
func (g *Graph) sortNodes() {
	producers := g.definedNames()
	sorted := make([]*Node, 0, len(g.Nodes))
	done := map[*Node]bool{} // false while the node's dependencies are visited
	var visit func(n *Node)
	visit = func(n *Node) {
		if done[n] {
			return
		}
		done[n] = false
		for _, name := range n.reads() {
			p := producers[name]
			if p == nil {
				continue
			}
			if finished, seen := done[p]; seen && !finished {
				fail("the network has a cycle: %s reads %q, which depends on that node's own output", n.Describe(), name)
			}
			visit(p)
		}
		done[n], sorted = true, append(sorted, n)
	}
	for _, n := range g.Nodes {
		visit(n)
	}
	g.Nodes = sorted
}

// WithOutputs returns a copy of g that has the given outputs, and only the nodes and weights that
// they depend on. The inputs that have no weight all remain, so the copy takes the same samples.
func (g *Graph) WithOutputs(outputs []Value) *Graph {
	kept := &Graph{Name: g.Name, Outputs: outputs, Weights: map[string]*Tensor{}}
	needed := map[string]bool{}
	for _, v := range outputs {
		needed[v.Name] = true
	}
	for _, n := range slices.Backward(g.Nodes) {
		if slices.ContainsFunc(n.Outputs, func(name string) bool { return name != "" && needed[name] }) {
			kept.Nodes = append(kept.Nodes, n)
			for _, name := range n.reads() {
				needed[name] = true
			}
		}
	}
	slices.Reverse(kept.Nodes)
	for name, w := range g.Weights {
		if needed[name] {
			kept.Weights[name] = w
		}
	}
	for _, v := range g.Inputs {
		if g.Weights[v.Name] == nil || needed[v.Name] {
			kept.Inputs = append(kept.Inputs, v)
		}
	}
	return kept
}
