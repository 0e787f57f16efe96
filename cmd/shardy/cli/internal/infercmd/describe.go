package infercmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

// networkDescription is the --json output of "infer" without --input.
type networkDescription struct {
	Producer   string            `json:"producer"`
	Opset      int64             `json:"opset"`
	Inputs     []portDescription `json:"inputs"`
	Outputs    []portDescription `json:"outputs"`
	Operators  map[string]int    `json:"operators"`
	Parameters int64             `json:"parameters"`
	Computable bool              `json:"computable"`
	Why        string            `json:"why,omitempty"` // why the network is not computable
	Operations int64             `json:"operations,omitempty"`
	Memory     uint64            `json:"memory_bytes,omitempty"` // memory of the stage that needs the most
	Stages     int               `json:"stages,omitempty"`
	Card       bool              `json:"card"`
	WhyNoCard  string            `json:"why_no_card,omitempty"`
}

type portDescription struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Shape string `json:"shape"`
}

func describeNetwork(a *core.App, n *Network) error {
	d := networkDescription{
		Producer: n.model.Producer, Opset: n.model.Opset, Operators: map[string]int{}, Parameters: n.model.Graph.Parameters(),
		Computable: n.planErr == nil, Inputs: []portDescription{}, Outputs: []portDescription{},
	}
	for _, v := range plan.Inputs(n.model) {
		d.Inputs = append(d.Inputs, portDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	for _, v := range n.model.Graph.Outputs {
		d.Outputs = append(d.Outputs, portDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	countOperators(n.model.Graph, d.Operators)
	if n.planErr != nil {
		d.Why = n.planErr.Error()
	} else {
		d.Operations, d.Stages = n.plan.Operations, len(n.stages)
		for _, s := range n.stages {
			d.Memory = max(d.Memory, s.memory)
		}
		if err := n.checkGPUSupport(); err != nil {
			d.WhyNoCard = err.Error()
		}
		d.Card = d.WhyNoCard == ""
	}
	if a.JSON {
		return a.PrintJSON(d)
	}
	fields := []any{"producer", d.Producer}
	for _, p := range d.Inputs {
		fields = append(fields, "input", fmt.Sprintf("%s: %s, %s", p.Name, p.Type, p.Shape))
	}
	for i, p := range d.Outputs {
		if n.plan != nil {
			p.Shape = dataset.FormatDims(n.plan.Outputs[i].Dims)
		}
		fields = append(fields, "output", fmt.Sprintf("%s: %s, %s", p.Name, p.Type, p.Shape))
	}
	ops := slices.SortedFunc(maps.Keys(d.Operators), func(x, y string) int {
		return cmp.Or(cmp.Compare(d.Operators[y], d.Operators[x]), cmp.Compare(x, y))
	})
	for i, op := range ops {
		ops[i] = fmt.Sprintf("%d %s", d.Operators[op], op)
	}
	fields = append(fields, "operators", strings.Join(ops, ", "), "parameters", formatCount(d.Parameters))
	if n.planErr != nil {
		return a.PrintFields(append(fields, "unsupported", d.Why)...)
	}
	fields = append(fields, "per sample", fmt.Sprintf("%s operations, %s of memory", formatCount(d.Operations), core.FormatBytes(d.Memory)))
	if len(n.stages) > 1 {
		fields = append(fields, "stages", n.formatStages())
	}
	if d.Card {
		fields = append(fields, "gpu", "supported: see --card")
	} else {
		fields = append(fields, "gpu", "not supported: "+d.WhyNoCard)
	}
	return a.PrintFields(fields...)
}

// countOperators adds the operators of g to count, including those in subgraphs such as the
// branches of If.
func countOperators(g *onnx.Graph, count map[string]int) {
	for _, n := range g.Nodes {
		count[n.Op]++
		for _, a := range n.Attributes {
			if a.Graph != nil {
				countOperators(a.Graph, count)
			}
		}
	}
}

// formatCount formats a large number with a scale word, as in "3.49 million".
func formatCount(n int64) string {
	for _, unit := range []struct {
		size float64
		name string
	}{{1e12, "trillion"}, {1e9, "billion"}, {1e6, "million"}} {
		if v := float64(n) / unit.size; v >= 1 {
			return fmt.Sprintf("%.3g %s", v, unit.name)
		}
	}
	return strconv.FormatInt(n, 10)
}
