package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

// chooser derives choices from fuzz input. Once the input is exhausted, it always picks the first
// option.
type chooser []byte

func (c *chooser) of(n int) int {
	if len(*c) == 0 {
		return 0
	}
	b := (*c)[0]
	*c = (*c)[1:]
	return int(b) % n
}

// kind returns a type. Most operators need float32 data and int64 parameters, so those are frequent.
func (c *chooser) kind() onnx.Type {
	kinds := []onnx.Type{onnx.Float32, onnx.Int64}
	if c.of(3) == 1 {
		kinds = []onnx.Type{onnx.Float64, onnx.Int32, onnx.Int8, onnx.Uint8, onnx.Bool, onnx.String}
	}
	return kinds[c.of(len(kinds))]
}

// tensor returns a small tensor, whose shape may be invalid for its use.
func (c *chooser) tensor() (t onnxtest.Tensor) {
	n := 1
	for range c.of(5) {
		t.Dims = append(t.Dims, c.of(4))
		n *= t.Dims[len(t.Dims)-1]
	}
	kind := c.kind()
	for range n {
		switch v := c.of(9) - 3; kind {
		case onnx.Float32:
			t.Floats = append(t.Floats, float32(v)/2)
		case onnx.Float64:
			t.Float64s = append(t.Float64s, float64(v)/2)
		case onnx.String:
			t.Strings = append(t.Strings, fmt.Sprint(v))
		default:
			t.Type, t.Ints = int64(kind), append(t.Ints, int64(v))
		}
	}
	return t
}

var spellings = strings.Fields("nearest linear cubic reflect edge wrap DCR CRD SAME_UPPER SAME_LOWER VALID align_corners asymmetric half_pixel " +
	"reverse bidirectional floor tanh")

func (c *chooser) setting() any {
	switch c.of(5) {
	case 0:
		return spellings[c.of(len(spellings))]
	case 1:
		return float32(c.of(9)-3) / 2
	case 2:
		return c.of(9) - 3
	}
	list := make([]int, c.of(5))
	for i := range list {
		list[i] = c.of(7) - 2
	}
	return list
}

// network returns a graph of two operators whose attributes and weights may be invalid.
func (c *chooser) network() onnxtest.Graph {
	all := Operators()
	g := onnxtest.Graph{Outputs: []onnxtest.Port{onnxtest.In("y")}, Weights: map[string]onnxtest.Tensor{}, Opset: int64(6 + c.of(18))}
	names := []string{"x"}
	for _, out := range []string{"a", "y"} {
		n := onnxtest.Node{Op: all[c.of(len(all))], In: names[c.of(len(names))], Out: out, Attributes: map[string]any{}}
		op := operators[n.Op]
		for i := range max(op.minInputs-1, 0) + c.of(min(op.maxInputs-op.minInputs, 3)+1) {
			if c.of(12) == 1 {
				n.In += " -"
				continue
			}
			w := fmt.Sprint(out, i)
			g.Weights[w], n.In = c.tensor(), n.In+" "+w
		}
		for name := range strings.FieldsSeq(op.attributes) {
			if c.of(2) == 1 {
				n.Attributes[name] = c.setting()
			}
		}
		if op.maxInputs == 0 {
			n.In = ""
		}
		g.Nodes, names = append(g.Nodes, n), append(names, out)
	}
	var dims []any
	for range c.of(5) {
		dims = append(dims, 1+c.of(4))
	}
	g.Inputs = []onnxtest.Port{onnxtest.Typed("x", c.kind(), dims...)}
	return g
}

// FuzzMake checks that Make returns a plan or an *Error for any network.
func FuzzMake(f *testing.F) {
	for i := range Operators() {
		f.Add(slices.Repeat([]byte{byte(i)}, 40))
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		c := chooser(choices)
		m, err := onnx.Read(c.network().Bytes())
		if err != nil {
			return
		}
		if _, err := Make(m, nil); err != nil && !errors.As(err, new(*Error)) {
			t.Fatalf("untyped error: %v", err)
		}
	})
}
