package shader_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	. "github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/inference/shader"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func listed(t *testing.T, g Graph) *plan.Listing {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	l, err := plan.List(m, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

const (
	uint8s = 2 // ONNX type number
	side   = 32
)

// deepNetwork returns a network with the given number of quantised convolutions.
func deepNetwork(layers int) Graph {
	g := Graph{
		Inputs: []Port{In("x", 1, 8, side, side)}, Outputs: []Port{In("y")}, Nodes: []Node{{Op: "QuantizeLinear", In: "x s z", Out: "a"}},
		Weights: map[string]Tensor{
			"s": Floats(nil, 0.1), "z": {Type: uint8s, Ints: []int64{3}}, "w": {Type: uint8s, Dims: []int{8, 8, 3, 3}, Ints: make([]int64, 8*8*9)},
		},
	}
	name := "a"
	for range layers {
		g.Nodes = append(g.Nodes, Node{Op: "QLinearConv", In: name + " s z w s z s z", Out: name + "a", Attributes: map[string]any{"pads": []int{1, 1, 1, 1}}})
		name += "a"
	}
	g.Nodes = append(g.Nodes, Node{Op: "DequantizeLinear", In: name + " s z", Out: "y"})
	return g
}

// The generated source must pass kernel validation, which limits it to 64 KiB. For deep networks it
// has to be shortened.
func TestGeneratedKernelsAreValid(t *testing.T) {
	for _, layers := range []int{1, 20, 60} {
		k, err := shader.Write(listed(t, deepNetwork(layers)), 3)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := wgsl.Parse(k.Text)
		if err != nil {
			t.Fatalf("%d layers: %v", layers, err)
		}
		if got, want := parsed.Input()-len(k.Weights), 3*8*side*side*4; got != want || parsed.Output() != want {
			t.Errorf("%d layers: input has %d bytes and output %d, want %d each", layers, got, parsed.Output(), want)
		}
	}
}

// For any sizes, kernel validation must be able to prove that the generated passes have no data
// races.
func TestRandomNetworksGiveValidKernels(t *testing.T) {
	for seed := range soaktest.Size[uint64](10, 100, 100) {
		rng := rand.New(rand.NewPCG(seed, 2))
		k, err := shader.Write(listed(t, Quantized(rng, 40)), 1+rng.IntN(4))
		if err == nil {
			_, err = wgsl.Parse(k.Text)
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	product := deepNetwork(1)
	product.Nodes = append(product.Nodes[:2:2], Node{Op: "DequantizeLinear", In: "aa s z", Out: "b"}, Node{Op: "Conv", In: "b v", Out: "y"})
	product.Weights["v"] = Floats([]int{1, 8, 1, 1}, make([]float32, 8)...)
	soft := deepNetwork(1)
	soft.Nodes = append(soft.Nodes[:2:2], Node{Op: "DequantizeLinear", In: "aa s z", Out: "b"}, Node{Op: "Softmax", In: "b", Out: "y"})
	for want, g := range map[string]Graph{`node "the y" (Conv)`: product, `node "the y" (Softmax)`: soft} {
		if _, err := shader.Write(listed(t, g), 1); !errors.As(err, new(*plan.Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want it to contain %s", err, want)
		}
	}
}
