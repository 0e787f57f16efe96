package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// Options configures the planning of a network. Each port of its plans has an encoding that holds
// its type exactly.
type Options struct {
	// Sizes has the shapes of inputs by name. An input that is not in it has the shape that the file
	// declares, with a batch size of 1 if that is not fixed.
	Sizes map[string][]int
	// Pixels, if not nil, specifies that the only input is an image that is sent as bytes.
	Pixels *Pixels
	// Evaluate runs a plan without inputs with the program in package interpreter, and returns its output.
	// The planner uses it for nodes whose inputs are all constant. If it is nil, only common
	// arithmetic on shapes is evaluated at planning time.
	Evaluate func(*Plan) ([]byte, error)
	// MaxWidenedBytes limits the size to which the plan widens the 8-bit and 16-bit weights of products.
	// If they would exceed it, they keep their type and are widened for each sample, which is slower and
	// gives the same bits. Zero means no limit.
	MaxWidenedBytes int64

	float32Ports bool         // encode all ports as float32, for Make, MakeForPixels, Prepare and List
	integerSums  bool         // always sum quantised values as integers; see List
	cache        *weightCache // nil unless the network has variants
}

// Prepare plans a network. Errors are of type *Error.
func (o Options) Prepare(m *onnx.Model) (*Network, error) {
	return catchError(func() *Network {
		n := &Network{b: build(m, o)}
		n.measure()
		return n
	})
}

// List plans a network for another back end; see the function [List]. It fails unless all ports
// are encoded as float32.
func (o Options) List(m *onnx.Model) (*Listing, error) {
	o.integerSums = true
	o.MaxWidenedBytes = 0
	return catchError(func() *Listing {
		b := build(m, o)
		for _, ports := range [][]port{b.inputs, b.outputs} {
			for _, p := range ports {
				if p.encoding != Float32 {
					fail("%q has the type %s, which is not supported", p.name, p.kind)
				}
			}
		}
		return b.wholeSection().list()
	})
}
