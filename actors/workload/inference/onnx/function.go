package onnx

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Limits on inlining. A function that calls another one twice doubles the network at each level,
// so the nodes and names of every copy also count towards maxNodes and maxItems.
const (
	maxCallDepth = 64
	maxNameBytes = 64 << 20 // total length of the names that inlining makes
)

type functionID struct{ domain, name, overload string }

// A function is an operator that the file defines in terms of other operators.
type function struct {
	inputs, outputs []string
	defaults        map[string]*Attribute
	nodes           []*Node
	opsets          map[string]int64
}

func (r *reader) function(s []byte) (id functionID, f *function) {
	r.countItem()
	f = &function{defaults: map[string]*Attribute{}, opsets: map[string]int64{}}
	r.fields(s, "a function", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			id.name = r.text(s)
		case 4:
			r.countItem()
			f.inputs = append(f.inputs, r.text(s))
		case 5:
			r.countItem()
			f.outputs = append(f.outputs, r.text(s))
		case 7:
			f.nodes = append(f.nodes, r.node(s, 0))
		case 9:
			r.opset(f.opsets, s)
		case 10:
			id.domain = r.domain(s)
		case 11:
			name, a := r.attribute(s, 0)
			f.defaults[name] = a
		case 13:
			id.overload = r.text(s)
		}
	})
	return id, f
}

// An inliner replaces the calls of functions with copies of their nodes.
type inliner struct {
	reader    // counts the copies
	model     *Model
	functions map[functionID]*function
	taken     map[string]bool // every name in the model
	stack     []*function     // the calls that are being inlined
	fresh     int             // number of names made so far
	nameBytes int
}

func inlineFunctions(m *Model, functions map[functionID]*function) {
	in := &inliner{model: m, functions: functions, taken: map[string]bool{}}
	for g := range m.Graph.Graphs() {
		for name := range g.definedNames() {
			in.taken[name] = true
		}
	}
	m.Graph.Nodes = in.expand(nil, m.Graph.Nodes, 0)
}

// expand appends nodes to out, with every call replaced. depth is the nesting depth of their graph.
func (in *inliner) expand(out, nodes []*Node, depth int) []*Node {
	checkDepth(depth)
	for _, n := range nodes {
		f := in.functions[functionID{n.Domain, n.Op, n.overload}]
		if f == nil {
			for _, g := range n.Subgraphs() {
				g.Nodes = in.expand(nil, g.Nodes, depth+1)
			}
			out = append(out, n)
			continue
		}
		if slices.Contains(in.stack, f) {
			fail("the function %q calls itself, which ONNX does not allow", n.Op)
		}
		if len(in.stack) == maxCallDepth {
			fail("functions are nested more than %d deep", maxCallDepth)
		}
		in.importOpsets(f)
		in.stack = append(in.stack, f)
		out = in.expand(out, in.instantiate(f, n), depth)
		in.stack = in.stack[:len(in.stack)-1]
	}
	return out
}

// importOpsets adds the domains that only f imports to the model. The format requires that an
// operator means the same in both if they import different versions of a domain.
func (in *inliner) importOpsets(f *function) {
	for domain, version := range f.opsets {
		if _, ok := in.model.Opsets[domain]; !ok {
			in.model.Opsets[domain] = version
		}
	}
	f.opsets = nil
}

// An instance is one call of a function.
type instance struct {
	*inliner
	function *function
	call     *Node
	names    map[string]string // from the function's names to the model's; nil if names are kept
}

// instantiate returns a copy of the nodes of f that reads and writes the names of call.
func (in *inliner) instantiate(f *function, call *Node) []*Node {
	if len(call.Inputs) > len(f.inputs) || len(call.Outputs) > len(f.outputs) {
		fail("%s has %d inputs and %d outputs, but its function has %d and %d",
			call.Describe(), len(call.Inputs), len(call.Outputs), len(f.inputs), len(f.outputs))
	}
	c := &instance{inliner: in, function: f, call: call, names: map[string]string{"": ""}}
	for i, name := range f.inputs {
		in.countItem()
		if c.names[name] = ""; i < len(call.Inputs) {
			c.names[name] = call.Inputs[i]
		}
	}
	var aliases []*Node // for an output that is also an input or an earlier output
	for i, name := range call.Outputs {
		if name == "" {
			continue
		}
		if source, ok := c.names[f.outputs[i]]; ok {
			in.countNode()
			aliases = append(aliases, &Node{Op: "Identity", Inputs: []string{source}, Outputs: []string{name}, Attributes: map[string]*Attribute{}})
		} else {
			c.names[f.outputs[i]] = name
		}
	}
	return append(c.copyNodes(f.nodes, 0), aliases...)
}

func (c *instance) rename(name string) string {
	c.countItem()
	if c.names == nil {
		return name
	}
	to, ok := c.names[name]
	for !ok {
		c.fresh++
		to = c.qualify(fmt.Sprintf("%s#%d", name, c.fresh))
		ok = !c.taken[to]
	}
	c.names[name] = to
	return to
}

// qualify prefixes a name with that of the call, so that errors show where a node came from.
func (c *instance) qualify(name string) string {
	name = cmp.Or(c.call.Name, c.call.Op) + "/" + name
	if c.nameBytes += len(name); c.nameBytes > maxNameBytes {
		fail("the names in the network take more than %d MiB once its functions are inlined", maxNameBytes>>20)
	}
	return name
}

func (c *instance) copyNodes(nodes []*Node, depth int) (copies []*Node) {
	for _, n := range nodes {
		c.countNode()
		to := &Node{Op: n.Op, Domain: n.Domain, overload: n.overload, Attributes: map[string]*Attribute{}}
		to.Name = c.qualify(cmp.Or(n.Name, n.Op))
		for _, name := range n.Inputs {
			to.Inputs = append(to.Inputs, c.rename(name))
		}
		for _, name := range n.Outputs {
			to.Outputs = append(to.Outputs, c.rename(name))
		}
		for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
			if a := c.copyAttribute(n.Attributes[name], depth); a != nil {
				to.Attributes[name] = a
			}
		}
		copies = append(copies, to)
	}
	return copies
}

// copyAttribute returns nil if a refers to an attribute that the call omits and that has no default.
func (c *instance) copyAttribute(a *Attribute, depth int) *Attribute {
	c.countItem()
	if a.reference != "" && c.names != nil {
		if given := c.call.Attributes[a.reference]; given != nil {
			// A graph that the caller supplies already has the model's names.
			return (&instance{inliner: c.inliner, call: c.call}).copyAttribute(given, depth)
		}
		if a = c.function.defaults[a.reference]; a == nil {
			return nil
		}
	}
	to := *a
	if a.Graph != nil {
		to.Graph = c.copyGraph(a.Graph, depth+1)
	}
	return &to
}

func (c *instance) copyGraph(g *Graph, depth int) *Graph {
	checkDepth(depth)
	to := &Graph{Name: g.Name, Weights: map[string]*Tensor{}, Inputs: c.copyValues(g.Inputs), Outputs: c.copyValues(g.Outputs)}
	for _, name := range slices.Sorted(maps.Keys(g.Weights)) {
		to.Weights[c.rename(name)] = g.Weights[name]
	}
	to.Nodes = c.copyNodes(g.Nodes, depth)
	return to
}

func (c *instance) copyValues(values []Value) []Value {
	values = slices.Clone(values)
	for i := range values {
		values[i].Name = c.rename(values[i].Name)
	}
	return values
}
