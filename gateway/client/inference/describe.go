package inference

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A Description is the --json output of "shardy infer" without --input.
type Description struct {
	Producer   string            `json:"producer"`
	Opset      int64             `json:"opset"`
	Inputs     []PortDescription `json:"inputs"`
	Outputs    []PortDescription `json:"outputs"`
	Operators  map[string]int    `json:"operators"`
	Parameters int64             `json:"parameters"`
	Computable bool              `json:"computable"`
	Why        string            `json:"why,omitempty"` // the first obstacle
	Obstacles  []string          `json:"obstacles,omitempty"`
	Assumed    []string          `json:"assumed_sizes,omitempty"`
	Unchecked  string            `json:"unchecked,omitempty"` // why the network could not be planned without its samples
	Operations int64             `json:"operations,omitempty"`
	Memory     uint64            `json:"memory_bytes,omitempty"` // memory of the stage that needs the most
	Stages     int               `json:"stages,omitempty"`
	Card       bool              `json:"card"`
	WhyNoCard  string            `json:"why_no_card,omitempty"`
}

// A PortDescription describes an input or an output of a network.
type PortDescription struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Shape string `json:"shape"`
}

// Describe returns a description of the network, which says why it cannot be computed if that is so.
func (n *Network) Describe(ws *submit.Workspace, f *Request) (Description, error) {
	n.maxOutput = f.MaxOutput
	// The description itself reports why a network has no plan.
	detector, err := newDetector(ws, n, f)
	if err != nil && n.planErr == nil {
		return Description{}, err
	}
	found := n.assess()
	if detector != nil { // The description is of the file, but the limits apply to the reduced output.
		reduced := *n
		reduced.reduceDetector(detector, f.GPU)
		found = reduced.assess()
	}
	return n.describe(found), nil
}

func (n *Network) describe(found assessment) Description {
	d := Description{
		Producer: n.model.Producer, Opset: n.model.Opset, Operators: map[string]int{}, Parameters: n.model.Graph.Parameters(),
		Computable: len(found.obstacles) == 0 && found.unchecked == nil, Assumed: found.assumed,
		Inputs: []PortDescription{}, Outputs: []PortDescription{},
	}
	for _, v := range plan.Inputs(n.model) {
		d.Inputs = append(d.Inputs, PortDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	for _, v := range n.model.Graph.Outputs {
		d.Outputs = append(d.Outputs, PortDescription{v.Name, v.Type.String(), plan.Shape(v)})
	}
	for g := range n.model.Graph.Graphs() {
		for _, node := range g.Nodes {
			d.Operators[node.Op]++
		}
	}
	for _, o := range found.obstacles {
		d.Obstacles = append(d.Obstacles, o.Error())
	}
	if found.unchecked != nil {
		d.Unchecked = found.unchecked.Error()
	}
	if len(d.Obstacles) > 0 {
		d.Why = d.Obstacles[0]
	} else if d.Computable && n.plan != nil {
		d.Operations, d.Stages = n.plan.Operations, len(n.stages)
		for _, s := range n.stages {
			d.Memory = max(d.Memory, s.memory)
		}
		if err := n.local.Files.Use(n.checkGPUSupport); err != nil {
			d.WhyNoCard = err.Error()
		}
		d.Card = d.WhyNoCard == ""
	}
	return d
}

// DescriptionFields returns the labels and values of the description as text.
func (n *Network) DescriptionFields(d Description) []any {
	fields := []any{"producer", d.Producer}
	for _, p := range d.Inputs {
		fields = append(fields, "input", fmt.Sprintf("%s: %s, %s", p.Name, p.Type, p.Shape))
	}
	if len(d.Assumed) > 0 {
		fields = append(fields, "assumed", "--size "+strings.Join(d.Assumed, " --size "))
	}
	for i, p := range d.Outputs {
		switch {
		case n.plan == nil || n.model.Graph.Outputs[i].Map:
		case n.plan.Outputs[i].Variable:
			p.Shape += " (depends on the sample)"
		default:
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
	for _, o := range d.Obstacles {
		fields = append(fields, "cannot be computed", o)
	}
	if d.Unchecked != "" {
		fields = append(fields, "not checked", "the rest needs the shapes of the samples, from --input or --size: "+d.Unchecked)
	}
	if !d.Computable || n.plan == nil {
		return fields
	}
	fields = append(fields, "per sample", fmt.Sprintf("%s operations, %s of memory", formatCount(d.Operations), submit.FormatBytes(d.Memory)))
	if len(n.stages) > 1 {
		fields = append(fields, "stages", n.formatStages())
	}
	if d.Card {
		fields = append(fields, "gpu", "supported: see --card")
	} else {
		fields = append(fields, "gpu", "not supported: "+d.WhyNoCard)
	}
	return fields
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
