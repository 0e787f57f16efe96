package inference

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// obstacles returns every known reason why the network cannot be computed: the unsupported parts of
// the model, the error of the last planning if it is another, and the sizes that exceed a limit.
func (n *Network) obstacles() (all []error) {
	if n.planErr != nil {
		listed := false
		planErr, _ := errors.AsType[*plan.Error](n.planErr)
		for _, o := range plan.Obstacles(n.model) {
			all, listed = append(all, o), listed || planErr != nil && o.Detail == planErr.Detail
		}
		if !listed && !n.lacksShape() {
			all = append(all, n.planErr)
		}
	}
	return append(all, n.sizeObstacles()...)
}

// lacksShape reports whether planning failed because the shape of an input is unknown.
func (n *Network) lacksShape() bool {
	p, ok := errors.AsType[*plan.Error](n.planErr)
	return ok && strings.Contains(p.Detail, "--size")
}

// planError returns the command's error for a network that cannot be computed, or else nil. An error
// that --size can fix is a usage error.
func (n *Network) planError() error {
	all := n.obstacles()
	if len(all) == 0 && n.planErr != nil {
		return submit.Usagef("%w", n.planErr)
	}
	if len(all) == 0 {
		return nil
	}
	for i, err := range all {
		all[i] = fmt.Errorf("%s: %w", n.file, err)
	}
	return submit.Refusedf("%w", errors.Join(all...))
}

// sizeObstacles checks the input and output of one sample against the limits of a job.
func (n *Network) sizeObstacles() (all []error) {
	inputs, outputs := n.knownPorts()
	in, out := portBytes(inputs), portBytes(outputs)
	if n.mayTakeImages(inputs) {
		in = uint64(inputs[0].Count())
	}
	if in > submit.MaxInput {
		all = append(all, fmt.Errorf("a sample has %s of input, but a job's input is limited to %s: use samples of a smaller shape",
			submit.FormatBytes(in), submit.FormatBytes(submit.MaxInput)))
	}
	for i := 1; i < len(n.stages); i++ {
		if passed := n.stages[i].cost().in; passed > submit.MaxInput {
			all = append(all, fmt.Errorf(
				"stage %d passes %s per sample to the next, but a job's input is limited to %s: omit --stages",
				i, submit.FormatBytes(passed), submit.FormatBytes(submit.MaxInput),
			))
		}
	}
	limit := cmp.Or(n.maxOutput, defaultMaxOutput)
	if out <= limit {
		return all
	}
	remedy := "reduce the output (see --boxes, --pool and --text)"
	if len(outputs) > 1 {
		remedy = "select fewer outputs with --outputs"
	}
	if out <= workerMaxOutput {
		remedy += fmt.Sprintf(", or set --max-output %d if the policy's max_output_bytes allows it", out)
	}
	return append(all, fmt.Errorf("a sample has %s of output, but a job's output is limited to %s: %s", submit.FormatBytes(out), submit.FormatBytes(limit), remedy))
}

// mayTakeImages reports whether the samples could be images, which take one byte per element.
func (n *Network) mayTakeImages(inputs []plan.Port) bool {
	if n.hasSamples || len(plan.Inputs(n.model)) != 1 || len(inputs) != 1 {
		return false
	}
	return len(inputs[0].Dims) >= 3 && slices.ContainsFunc(inputs[0].Dims, func(d int) bool { return d == 1 || d == 3 })
}

// knownPorts returns the ports of the plan. Without a plan, it returns those whose shapes the file or
// --size fixes.
func (n *Network) knownPorts() (inputs, outputs []plan.Port) {
	if n.plan != nil {
		return n.stages[0].plan.Inputs, n.stages[len(n.stages)-1].plan.Outputs
	}
	return declaredPorts(plan.Inputs(n.model), n.sizes), declaredPorts(n.model.Graph.Outputs, nil)
}

// declaredPorts returns the values whose shapes are known, taking a dynamic first axis as 1.
func declaredPorts(values []onnx.Value, sizes map[string][]int) (ports []plan.Port) {
	for _, v := range values {
		dims := sizes[v.Name]
		if dims == nil {
			for i, d := range v.Dims {
				if i == 0 {
					d.Size = max(d.Size, 1)
				}
				dims = append(dims, int(min(d.Size, 1<<31-1)))
			}
		}
		count := 1.0 // A float cannot overflow.
		for _, d := range dims {
			count *= float64(d)
		}
		if dims != nil && count > 0 && count < 1<<31 {
			ports = append(ports, plan.Port{Name: v.Name, Type: v.Type, Dims: dims, Encoding: plan.EncodingOf(v.Type)})
		}
	}
	return ports
}

func portBytes(ports []plan.Port) (sum uint64) {
	for _, p := range ports {
		sum += uint64(p.Bytes())
	}
	return sum
}
