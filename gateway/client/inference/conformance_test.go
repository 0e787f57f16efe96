package inference

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// conformanceDir is where Debian's libonnx-testdata installs the ONNX conformance tests.
const conformanceDir = "/usr/share/libonnx-testdata/data"

// An inputMode is a way to give a conformance test its inputs. Each reaches other code.
type inputMode string

const (
	allComputed   inputMode = "all inputs from the sample"
	firstComputed inputMode = "the first input from the sample"
	firstVariable inputMode = "the shape of the first input from the sample"
	allConstant   inputMode = "all inputs constant"
)

// TestOperators runs the conformance tests of all supported operators. The planner may refuse a
// test, but a wrong result is a failure.
func TestOperators(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	_, missing := os.Stat(conformanceDir) // Debian has it in libonnx-testdata.
	soaktest.NeedExtra(t, missing)
	files, _ := filepath.Glob(conformanceDir + "/*/*/model.onnx")
	if len(files) == 0 {
		t.Fatal("no tests in " + conformanceDir)
	}
	// If a scaled size is not whole, these tests align the corners with that size, whereas onnxruntime
	// and PyTorch use the size of the result. TestAgainstOnnxruntime covers the case.
	files = slices.DeleteFunc(files, regexp.MustCompile(`resize_downsample_scales_(linear|cubic)_align_corners`).MatchString)
	right := runTests(t, files, func(map[string]string) tolerance { return tolerance{relative: 1e-3, absolute: 1e-7} })
	for mode, want := range map[inputMode]int{allComputed: 650, firstComputed: 700, firstVariable: 500, allConstant: 700} {
		if t.Logf("%s: %d", mode, right[mode]); right[mode] < want {
			t.Errorf("%s: only %d tests ran, want at least %d", mode, right[mode], want)
		}
	}
}

// tolerance limits the error of a floating-point result. Other results must be exact.
type tolerance struct{ relative, absolute float64 }

// runTests runs tests in the layout of the conformance tests, and returns the number of right
// results in each mode. within returns the tolerance for a model with the given metadata.
func runTests(t *testing.T, files []string, within func(metadata map[string]string) tolerance) map[inputMode]int {
	var r Runner
	defer r.Close()
	known, right := plan.Operators(), map[inputMode]int{}
	for _, file := range files {
		dir := filepath.Dir(file)
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		m, err := onnx.Read(data)
		if err != nil || slices.ContainsFunc(m.Graph.Nodes, func(n *onnx.Node) bool { return !slices.Contains(known, n.Operator()) }) {
			continue
		}
		inputs, err1 := readTensors(dir, "input", len(plan.Inputs(m)))
		outputs, err2 := readTensors(dir, "output", len(m.Graph.Outputs))
		if err1 != nil || err2 != nil || strings.Contains(dir, "BFLOAT16") {
			continue // The test has sequences or optional values, or stores bfloat16 as uint16.
		}
		for _, mode := range []inputMode{allComputed, firstComputed, firstVariable, allConstant} {
			err := runConformanceTest(t, &r, m, mode, inputs, outputs, within(m.Metadata))
			switch {
			case err == nil:
				right[mode]++
			case !errors.As(err, new(*plan.Error)):
				t.Errorf("%s, %s: %v", filepath.Base(dir), mode, err)
			case mode == firstComputed:
				t.Logf("%s: %v", filepath.Base(dir), err)
			}
		}
	}
	return right
}

func runConformanceTest(t *testing.T, r *Runner, original *onnx.Model, mode inputMode, inputs, outputs []*onnx.Tensor, within tolerance) error {
	m, g := *original, *original.Graph
	m.Graph, g.Weights = &g, maps.Clone(g.Weights)
	o := plan.Options{Sizes: map[string][]int{}, Evaluate: r.Evaluate}
	var given []*onnx.Tensor
	for i, in := range plan.Inputs(original) {
		if inputs[i].Count() == 0 || mode == allConstant || mode != allComputed && i > 0 {
			g.Weights[in.Name] = inputs[i]
			continue
		}
		given, o.Sizes[in.Name] = append(given, inputs[i]), []int{}
		for _, d := range inputs[i].Dims {
			o.Sizes[in.Name] = append(o.Sizes[in.Name], int(d))
		}
	}
	var shape []byte
	if mode == firstVariable && len(given) > 0 && len(given[0].Dims) > 0 {
		reshapeBySample(&m, o.Sizes)
		shape, _ = binary.Append(nil, binary.LittleEndian, given[0].Dims)
	}
	network, err := o.Prepare(&m)
	if err != nil {
		return err
	}
	plans, err := network.Stages(1)
	if err != nil {
		return err
	}
	var sample []byte
	for i, v := range given {
		sample = append(sample, encodeTensor(plans[0].Inputs[i], v)...)
	}
	data, err := r.Run(t.Context(), plans[0], append(sample, shape...))
	for i, port := range plans[0].Outputs {
		if err != nil {
			break
		}
		data, err = compareOutput(port, data, outputs[i], within)
	}
	return err
}

// reshapeBySample makes the shape of the model's first input depend on a new last input.
func reshapeBySample(m *onnx.Model, sizes map[string][]int) {
	g, first := m.Graph, plan.Inputs(m)[0]
	name := first.Name
	first.Name = "before Reshape"
	sizes[first.Name] = sizes[name]
	delete(sizes, name)
	g.Inputs = []onnx.Value{first, {Name: "new shape", Type: onnx.Int64, Dims: []onnx.Dim{{Size: int64(len(sizes[first.Name]))}}}}
	g.Nodes = append([]*onnx.Node{{Op: "Reshape", Inputs: []string{first.Name, "new shape"}, Outputs: []string{name}}}, g.Nodes...)
}

// encodeTensor returns the elements of v as the port transfers them.
func encodeTensor(p plan.Port, v *onnx.Tensor) []byte {
	var elements any
	switch {
	case p.Type == onnx.String:
		texts, _ := v.Strings()
		numbers := []int64{}
		for _, s := range texts {
			numbers = append(numbers, int64(slices.Index(p.Strings, s)))
		}
		elements = numbers
	case p.Encoding == plan.Int64:
		elements, _ = v.Ints()
	case p.Encoding == plan.Float64:
		elements, _ = v.Float64s()
	default:
		elements, _ = v.Floats()
	}
	data, _ := binary.Append(nil, binary.LittleEndian, elements)
	return data
}

// compareOutput compares the output at the start of data with want, and returns the rest of data.
func compareOutput(p plan.Port, data []byte, want *onnx.Tensor, within tolerance) (rest []byte, err error) {
	dims := p.Dims
	if p.Variable {
		for a := range int(data[0]) {
			dims = append(dims, int(binary.LittleEndian.Uint32(data[4+4*a:])))
		}
		data = data[4+4*len(dims):]
	}
	if fmt.Sprint(dims) != fmt.Sprint(want.Dims) || p.Type != want.Type && want.Type != onnx.Float16 {
		return nil, fmt.Errorf("%s is %s %v, want %s %v", p.Name, p.Type, dims, want.Type, want.Dims)
	}
	expected, n := encodeTensor(p, want), p.Encoding.Bytes()
	for at := 0; at < len(expected); at += n {
		if x, y := decodeNumber(p, data[at:]), decodeNumber(p, expected[at:]); !within.accepts(x, y) {
			return nil, fmt.Errorf("%s has %v at index %d, want %v", p.Name, x, at/n, y)
		}
	}
	return data[len(expected):], nil
}

// decodeNumber returns an element of a port as an int64 or a float64.
func decodeNumber(p plan.Port, b []byte) any {
	switch p.Encoding {
	case plan.Int64:
		return int64(binary.LittleEndian.Uint64(b))
	case plan.Float64:
		return math.Float64frombits(binary.LittleEndian.Uint64(b))
	}
	x := float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
	if p.Type.Whole() && x == math.Trunc(x) {
		return int64(x)
	}
	return x
}

func (t tolerance) accepts(got, want any) bool {
	x, ok1 := got.(float64)
	y, ok2 := want.(float64)
	return got == want || ok1 && ok2 && (x != x && y != y || !math.IsInf(y, 0) && math.Abs(x-y) <= t.absolute+t.relative*math.Abs(y))
}

// readTensors reads the inputs or outputs of a test. It decodes each TensorProto by wrapping it in a
// model as the only weight.
func readTensors(dir, kind string, count int) (all []*onnx.Tensor, err error) {
	message := func(to []byte, field protowire.Number, b []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(to, field, protowire.BytesType), b)
	}
	for i := range count {
		b, err := os.ReadFile(fmt.Sprintf("%s/test_data_set_0/%s_%d.pb", dir, kind, i))
		if err != nil {
			return nil, err
		}
		tensor := message(b, 8, []byte("x")) // overrides the tensor's name
		m, err := onnx.Read(message(nil, 7, message(message(nil, 5, tensor), 12, message(nil, 1, []byte("x")))))
		if err != nil {
			return nil, err
		}
		all = append(all, m.Graph.Weights["x"])
	}
	return all, nil
}
