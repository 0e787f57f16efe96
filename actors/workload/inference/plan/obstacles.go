package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Obstacles returns the unsupported input types, weight types, operators and attributes of a model,
// whereas planning stops at the first. Nodes with the same operator and problem are reported once.
//
// Obstacles does not look at shapes or values. Planning can therefore fail for another reason, and
// it can succeed if the obstacles are all in branches that a constant condition excludes.
func Obstacles(m *onnx.Model) []*Error {
	var found obstacleList
	for _, in := range Inputs(m) {
		if problem := inputProblem(in); problem != "" {
			found.add("input", fmt.Sprintf("input %q", in.Name), problem)
		}
	}
	for g := range m.Graph.Graphs() {
		for _, name := range slices.Sorted(maps.Keys(g.Weights)) {
			if t := g.Weights[name]; !supportedType(t.Type) {
				_, err := t.Ints() // This fails at once, with the words that planning uses.
				found.add("weight", fmt.Sprintf("weight %q", name), err.Error())
			}
		}
		for _, n := range g.Nodes {
			if err := checkNode(n); err != nil {
				found.add(n.Operator(), n.Describe(), err.Error())
			}
		}
	}
	return found.errors()
}

// inputProblem returns why the type of an input is not supported, or "".
func inputProblem(in onnx.Value) string {
	switch {
	case in.Map || in.Type == 0:
		return "only tensors are supported, not sequences, maps or optional values"
	case !supportedType(in.Type):
		return fmt.Sprintf("type %s is not supported", in.Type)
	}
	return ""
}

func checkNode(n *onnx.Node) error {
	_, err := catchError(func() any { checkSupported(n); return nil })
	return err
}

// checkSupported fails unless the node's operator and the names of its attributes are supported.
func checkSupported(n *onnx.Node) {
	op, ok := operators[n.Operator()]
	if !ok {
		fail("this operator is not supported")
	}
	op.check(n)
}

// An obstacleList groups obstacles, in the order of their first occurrence.
type obstacleList struct {
	first  []obstacle
	counts map[obstacleGroup]int
}

type obstacleGroup struct{ kind, detail string }

type obstacle struct {
	obstacleGroup
	where string
}

func (l *obstacleList) add(kind, where, detail string) {
	if l.counts == nil {
		l.counts = map[obstacleGroup]int{}
	}
	group := obstacleGroup{kind, detail}
	if l.counts[group]++; l.counts[group] == 1 {
		l.first = append(l.first, obstacle{group, where})
	}
}

func (l *obstacleList) errors() (all []*Error) {
	for _, o := range l.first {
		if more := l.counts[o.obstacleGroup] - 1; more > 0 {
			o.where += fmt.Sprintf(" and %d more", more)
		}
		all = append(all, &Error{Where: o.where, Detail: o.detail})
	}
	return all
}
