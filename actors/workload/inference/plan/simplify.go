package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// simplified returns the nodes of g with the multi-node patterns that exporters write for Swish and
// HardSwish replaced by single nodes. It does not modify g or its nodes.
func simplified(g *onnx.Graph) []*onnx.Node {
	s := simplifier{producers: map[string]*onnx.Node{}, uses: countUses(g), weights: g.Weights, removed: map[*onnx.Node]bool{}}
	for _, n := range g.Nodes {
		for _, o := range n.Outputs {
			s.producers[o] = n
		}
	}
	out := make([]*onnx.Node, 0, len(g.Nodes))
	for _, n := range g.Nodes {
		op, from := s.hardSwish(n)
		if op == "" {
			op, from = s.swish(n)
		}
		if op != "" {
			n = &onnx.Node{Name: n.Name, Op: op, Inputs: []string{from}, Outputs: n.Outputs}
		}
		out = append(out, n)
	}
	return slices.DeleteFunc(out, func(n *onnx.Node) bool { return s.removed[n] })
}

// simplifier finds patterns of several nodes that a single node can replace.
type simplifier struct {
	producers map[string]*onnx.Node
	uses      map[string]int
	weights   map[string]*onnx.Tensor
	removed   map[*onnx.Node]bool
}

// soleProducer returns the node that produces name, provided that its operator is op and that the
// value has only one reader. Otherwise it returns nil.
func (s *simplifier) soleProducer(name, op string) *onnx.Node {
	if n := s.producers[name]; n != nil && n.Op == op && n.Domain == "" && s.uses[name] == 1 && len(n.Inputs) > 0 && len(n.Outputs) == 1 {
		return n
	}
	return nil
}

// isConstant reports whether name is a scalar constant that equals want.
func (s *simplifier) isConstant(name string, want float32) bool {
	t := s.weights[name]
	if n := s.producers[name]; t == nil && n != nil && n.Op == "Constant" && n.Attributes["value"] != nil {
		t = n.Attributes["value"].Tensor
	}
	if t == nil || t.Count() != 1 {
		return false
	}
	v, err := t.Floats()
	return err == nil && v[0] == want
}

// swish matches x * Sigmoid(x).
func (s *simplifier) swish(n *onnx.Node) (op, from string) {
	if n.Op != "Mul" || len(n.Inputs) != 2 || n.Domain != "" {
		return "", ""
	}
	for i, name := range n.Inputs {
		if m := s.soleProducer(name, "Sigmoid"); m != nil && len(m.Attributes) == 0 {
			x := m.Inputs[0]
			one := s.soleProducer(x, "Mul") // some exporters write Sigmoid(x * 1)
			if one != nil && len(one.Inputs) == 2 && s.isConstant(one.Inputs[1], 1) {
				x = one.Inputs[0]
			}
			if x != n.Inputs[1-i] {
				continue
			}
			s.removed[m] = true
			if x != m.Inputs[0] {
				s.removed[one] = true
			}
			return swish, x
		}
	}
	return "", ""
}

// hardSwish matches x * Clip(x + 3, 0, 6) / 6.
func (s *simplifier) hardSwish(n *onnx.Node) (op, from string) {
	if n.Domain != "" || len(n.Inputs) != 2 || n.Op != "Div" || !s.isConstant(n.Inputs[1], 6) {
		return "", ""
	}
	m := s.soleProducer(n.Inputs[0], "Mul")
	if m == nil || len(m.Inputs) != 2 {
		return "", ""
	}
	for i, name := range m.Inputs {
		clip := s.soleProducer(name, "Clip")
		if clip == nil || !s.bound(clip, "min", 1, 0) || !s.bound(clip, "max", 2, 6) {
			continue
		}
		if add := s.soleProducer(clip.Inputs[0], "Add"); add != nil && len(add.Inputs) == 2 && add.Inputs[0] == m.Inputs[1-i] && s.isConstant(add.Inputs[1], 3) {
			s.removed[m], s.removed[clip], s.removed[add] = true, true, true
			return dividedSwish, add.Inputs[0]
		}
	}
	return "", ""
}

func (s *simplifier) bound(n *onnx.Node, name string, input int, want float32) bool {
	if a := n.Attributes[name]; a != nil {
		return a.Float == want
	}
	return input < len(n.Inputs) && s.isConstant(n.Inputs[input], want)
}
