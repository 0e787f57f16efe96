package inference

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/boxes"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// BoxOptions say how the outputs of an object detector are decoded.
type BoxOptions struct {
	boxes.Options
	GivenIoU float64 // replaces Options.IoU if the user has chosen it
}

// checkBoxOptions refuses flags that need --boxes, or that contradict it.
func (f *Request) checkBoxOptions() error {
	for _, name := range []string{"min-score", "iou", "box-format", "box-units"} {
		if f.IsGiven(name) && !f.Boxes {
			return submit.Usagef("--%s requires --boxes", name)
		}
	}
	for _, name := range []string{"top", "text"} {
		if f.IsGiven(name) && f.Boxes {
			return submit.Usagef("--boxes cannot be combined with --%s", name)
		}
	}
	return nil
}

// newDetector returns the decoder for --boxes, or nil without that flag. It may plan the network again.
func newDetector(ws *submit.Workspace, n *Network, f *Request) (d *boxes.Decoder, err error) {
	if !f.Boxes {
		return nil, nil
	}
	if err := boxes.CheckTask(n.model.Metadata); err != nil {
		return nil, submit.Usagef("%w", err)
	}
	o := f.Box.Options
	if f.IsGiven("iou") {
		o.IoU = &f.Box.GivenIoU
	}
	if f.Classes != "" {
		if o.Names, err = dataset.ReadNames(f.Classes); err != nil {
			return nil, err
		}
	} else if o.Names, err = boxes.Names(n.model.Metadata); err != nil {
		return nil, submit.Usagef("%w", err)
	}
	if n.useTrainingSize(); n.plan == nil {
		return nil, n.planError()
	}
	detector, err := n.detector()
	if err != nil {
		return nil, err
	}
	if d, err = boxes.NewDecoder(detector, o); err != nil {
		return nil, submit.Usagef("%w", err)
	}
	ws.Logf("boxes: %s", d)
	return d, nil
}

// reduceDetector plans the network with a smaller output if d allows that, and returns the decoder for the
// resulting outputs. A kernel for GPUs cannot compute the reduction.
func (n *Network) reduceDetector(d *boxes.Decoder, gpu bool) *boxes.Decoder {
	if d == nil || gpu {
		return d
	}
	reduced, r := d.Reduced()
	if reduced == nil {
		return d
	}
	n.reduceToBestClass(r)
	n.makePlan(nil)
	return reduced
}

// useTrainingSize plans a detector whose height or width is dynamic for the size in its metadata, unless --size is given.
func (n *Network) useTrainingSize() {
	size, known := boxes.InputSize(n.model.Metadata)
	inputs := plan.Inputs(n.model)
	if !known || n.sizes == nil || len(inputs) != 1 || n.sizes[inputs[0].Name] != nil || len(inputs[0].Dims) != 4 {
		return
	}
	declared, dims := inputs[0].Dims, []int{1, 3, size.Y, size.X}
	if declared[1].Size == 0 && declared[3].Size > 0 && declared[3].Size <= 3 {
		dims = []int{1, size.Y, size.X, 3}
	}
	for i, d := range declared {
		if d.Size > 0 {
			dims[i] = int(d.Size)
		}
	}
	if slices.ContainsFunc(declared[1:], func(d onnx.Dim) bool { return d.Size == 0 }) {
		n.sizes[inputs[0].Name] = dims
		n.makePlan(nil)
	}
}

// detector describes the planned network for [boxes.NewDecoder].
func (n *Network) detector() (d boxes.Network, err error) {
	if d.Size, err = dataset.ImageSize(n.plan.Inputs); err != nil {
		return d, err
	}
	g := n.model.Graph
	d.Deformable = slices.ContainsFunc(g.Nodes, func(node *onnx.Node) bool { return node.Op == "GridSample" })
	for i, p := range n.plan.Outputs {
		out := boxes.Output{Name: p.Name, Dims: p.Dims, Integer: p.Type.Whole(), Operator: computingOperator(g, g.Outputs[i].Name)}
		if p.Variable {
			for _, dim := range g.Outputs[i].Dims {
				out.Dims = append(out.Dims, int(dim.Size))
			}
		}
		d.Outputs = append(d.Outputs, out)
	}
	return d, nil
}

// computingOperator returns the operator that computes a value, looking through those that only rearrange or convert
// it. The nodes are in topological order.
func computingOperator(g *onnx.Graph, name string) string {
	passive := []string{"Cast", "Concat", "DequantizeLinear", "Identity", "QuantizeLinear", "Reshape", "Squeeze", "Transpose", "Unsqueeze"}
	for _, node := range slices.Backward(g.Nodes) {
		if !slices.Contains(node.Outputs, name) {
			continue
		}
		if !slices.Contains(passive, node.Op) || len(node.Inputs) == 0 {
			return node.Op
		}
		name = node.Inputs[0]
	}
	return ""
}

// reduceToBestClass extends the model as r describes. For 80 classes, this makes the workers' output 12 to 14 times
// smaller.
func (n *Network) reduceToBestClass(r boxes.Reduction) {
	g := *n.model.Graph
	g.Nodes = slices.Clone(g.Nodes)
	head := g.Outputs[0].Name
	type attributes = map[string]*onnx.Attribute
	node := func(op, role string, with attributes, inputs ...string) string {
		g.Nodes = append(g.Nodes, &onnx.Node{Op: op, Inputs: inputs, Outputs: []string{head + " " + role}, Attributes: with})
		return head + " " + role
	}
	list := func(v int) *onnx.Attribute { return &onnx.Attribute{Kind: onnx.Ints, Ints: []int64{int64(v)}} }
	axis, toFloat := attributes{"axis": {Kind: onnx.Int, Int: int64(r.Axis)}}, attributes{"to": {Kind: onnx.Int, Int: int64(onnx.Float32)}}

	all := node("Cast", "as float32", toFloat, head) // float16 cannot number all classes
	kept := node("Slice", "boxes", attributes{"axes": list(r.Axis), "starts": list(0), "ends": list(r.Keep)}, all)
	scores := node("Slice", "scores", attributes{"axes": list(r.Axis), "starts": list(r.Keep), "ends": list(math.MaxInt32)}, all)
	best := node("ReduceMax", "score", attributes{"axes": list(r.Axis)}, scores)
	class := node("Cast", "class as float32", toFloat, node("ArgMax", "class", axis, scores))
	g.Outputs = []onnx.Value{{Name: node("Concat", "reduced", axis, kept, best, class), Type: onnx.Float32, Any: true}}
	model := *n.model
	model.Graph, n.model = &g, &model
}
