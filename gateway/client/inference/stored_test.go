package inference

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// randomWeight returns finite numbers of the given type. Those of float16 include subnormal ones.
func randomWeight(kind onnx.Type, dims ...int) onnxtest.Tensor {
	t := onnxtest.Tensor{Dims: dims}
	random := rand.New(rand.NewPCG(1, uint64(kind)))
	for range (plan.Port{Dims: dims}).Count() {
		if kind == onnx.Float32 {
			t.Floats = append(t.Floats, random.Float32()-0.5)
			continue
		}
		t.Type = int64(kind)
		t.Ints = append(t.Ints, random.Int64N(1<<16)&^0x4000)
	}
	return t
}

// parseNodes parses lines such as "y = Gemm x w transB=1", which are separated by semicolons.
func parseNodes(text string) (nodes []onnxtest.Node) {
	for line := range strings.SplitSeq(text, ";") {
		out, call, _ := strings.Cut(strings.TrimSpace(line), " = ")
		fields := strings.Fields(call)
		n := onnxtest.Node{Op: fields[0], Out: out, Attributes: map[string]any{}}
		for _, field := range fields[1:] {
			if name, number, ok := strings.Cut(field, "="); ok {
				n.Attributes[name], _ = strconv.Atoi(number)
			} else {
				n.In += " " + field
			}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// withDecodedWeights returns g with the named weights behind Dropout, which changes no number but makes
// the planner decode them.
func withDecodedWeights(g onnxtest.Graph, names ...string) onnxtest.Graph {
	g.Weights = maps.Clone(g.Weights)
	for _, name := range names {
		g.Weights["stored-"+name] = g.Weights[name]
		delete(g.Weights, name)
		g.Nodes = append(parseNodes(name+" = Dropout stored-"+name), g.Nodes...)
	}
	return g
}

func split(t *testing.T, g onnxtest.Graph, o plan.Options, stages int) []*plan.Plan {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	n, err := o.Prepare(m)
	if err != nil {
		t.Fatal(err)
	}
	plans, err := n.Split(stages)
	if err != nil {
		t.Fatal(err)
	}
	return plans
}

func runStages(t *testing.T, r *Runner, plans []*plan.Plan, data []byte) []byte {
	t.Helper()
	for _, p := range plans {
		var err error
		data, err = r.Run(t.Context(), p, data)
		if err != nil {
			t.Fatal(err)
		}
	}
	return data
}

// checkParts checks that a plan is the same when it is read in parts that end within its panels.
func checkParts(t *testing.T, p *plan.Plan) {
	t.Helper()
	whole := make([]byte, p.Size())
	if _, err := p.ReadAt(whole, 0); err != nil {
		t.Fatal(err)
	}
	part := make([]byte, 10_007)
	for at := 0; at < len(whole); at += len(part) {
		n, err := p.ReadAt(part, int64(at))
		if !bytes.Equal(part[:n], whole[at:min(at+len(part), len(whole))]) || (err == io.EOF) != (n < len(part)) {
			t.Fatalf("the part at %d differs from the whole plan (error: %v)", at, err)
		}
	}
}

func TestProductsGiveSameBitsWithWeightsInAnyForm(t *testing.T) {
	soaktest.SkipShort(t)
	const quantize = "q# unused# z# = DynamicQuantizeLinear x; "
	const toFloat = "; y# = Cast sums# to=1"
	matrix := []int{131, 134}
	transposed := []int{134, 131}
	filters := []int{134, 21, 3, 2}
	var runner Runner
	defer runner.Close()
	for _, c := range []struct {
		kind  onnx.Type
		dims  []int
		nodes string // one of two copies, whose number replaces #
		bytes int64  // per weight in the narrow plan
	}{
		{kind: onnx.Float32, dims: matrix, bytes: 4, nodes: "y# = MatMul x w#"},
		{kind: onnx.Float32, dims: matrix, bytes: 4, nodes: "h# = Cast w# to=10; y# = MatMul x h#"},
		{kind: onnx.Float32, dims: filters, bytes: 4, nodes: "y# = Conv x w# scales group=2"},
		{kind: onnx.Float16, dims: matrix, bytes: 2, nodes: "f# = Cast w# to=1; y# = MatMul x f#"},
		{kind: onnx.Float16, dims: transposed, bytes: 2, nodes: "y# = Gemm x w# scales transB=1"},
		{kind: onnx.Float16, dims: filters, bytes: 2, nodes: "y# = Conv x w# group=2"},
		{kind: onnx.Float16, dims: filters, bytes: 4, nodes: "c# = Conv x w# group=2; y# = Mul c# scale"},
		{kind: onnx.Int8, dims: matrix, bytes: 1, nodes: "f# = Cast w# to=1; y# = MatMul x f#"},
		{kind: onnx.Int8, dims: matrix, bytes: 1, nodes: "f# = DequantizeLinear w# scales zeros; y# = MatMul x f#"},
		{kind: onnx.Uint8, dims: matrix, bytes: 1, nodes: "f# = DequantizeLinear w# scale zero; y# = MatMul x f#"},
		{kind: onnx.Uint8, dims: matrix, bytes: 4, nodes: "f# = DequantizeLinear w# terms axis=0; y# = MatMul x f#"},
		{
			kind: onnx.Int8, dims: transposed, bytes: 1,
			nodes: "t# = Transpose w#; f# = DequantizeLinear t# scales; y# = MatMul x f#",
		},
		{
			kind: onnx.Int8, dims: filters, bytes: 1,
			nodes: "f# = DequantizeLinear w# scales zeros axis=0; y# = Conv x f# group=2",
		},
		{kind: onnx.Int8, dims: matrix, bytes: 1, nodes: quantize + "sums# = MatMulInteger q# w# z#" + toFloat},
		{kind: onnx.Uint8, dims: matrix, bytes: 1, nodes: "y# = com.microsoft:DynamicQuantizeMatMul x w# scale zero"},
		{kind: onnx.Uint8, dims: matrix, bytes: 2, nodes: quantize + "sums# = MatMulInteger q# w# z# zeros" + toFloat},
		{
			kind: onnx.Int8, dims: filters, bytes: 1,
			nodes: quantize + "sums# = ConvInteger q# w# z# zero group=2" + toFloat,
		},
	} {
		t.Run(fmt.Sprint(c.kind, " ", c.nodes), func(t *testing.T) {
			w := randomWeight(c.kind, c.dims...)
			g := onnxtest.Graph{
				Inputs:  infertest.Ports{onnxtest.In("x", 3, 131)},
				Outputs: infertest.Ports{onnxtest.In("y1"), onnxtest.In("y2")},
				Nodes:   parseNodes(strings.ReplaceAll(c.nodes, "#", "1") + ";" + strings.ReplaceAll(c.nodes, "#", "2")),
				Weights: infertest.Weights{
					"w1": w, "w2": w, "terms": randomWeight(onnx.Float32, 131),
					"scale": randomWeight(onnx.Float32), "scales": randomWeight(onnx.Float32, 134),
					"zero": randomWeight(c.kind), "zeros": randomWeight(c.kind, 134),
				},
			}
			if len(c.dims) == 4 {
				g.Inputs[0] = onnxtest.In("x", 1, 42, 4, 4)
			}
			decoded := split(t, withDecodedWeights(g, "w1", "w2"), plan.Options{}, 1)
			samples := infertest.EncodeFloats(randomWeight(onnx.Float32, 2, decoded[0].Inputs[0].Count()).Floats)
			want := runStages(t, &runner, decoded, samples)
			narrow := split(t, g, plan.Options{MaxWidenedBytes: 1}, 1)
			for name, plans := range map[string][]*plan.Plan{
				"wide":             split(t, g, plan.Options{}, 1),
				"narrow":           narrow,
				"narrow in stages": split(t, g, plan.Options{MaxWidenedBytes: 1}, 2),
			} {
				if !bytes.Equal(runStages(t, &runner, plans, samples), want) {
					t.Errorf("%s: the results differ from those of decoded weights", name)
				}
				checkParts(t, plans[0])
			}
			if got := narrow[0].Size() / int64(2*plan.Port{Dims: c.dims}.Count()); got != c.bytes {
				t.Errorf("the plan has %d bytes per weight, want %d", got, c.bytes)
			}
		})
	}
}

func tableNetwork(kind onnx.Type, rows, columns int, nodes string) onnxtest.Graph {
	return onnxtest.Graph{
		Inputs:  infertest.Ports{onnxtest.Typed("ids", onnx.Int64, 1, 4)},
		Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes:   parseNodes(nodes),
		Weights: infertest.Weights{
			"w": randomWeight(kind, rows, columns), "positions": randomWeight(onnx.Float32, 4, columns),
			"scale": randomWeight(onnx.Float32), "zero": randomWeight(kind), "zeros": randomWeight(kind, rows),
			"rows": randomWeight(onnx.Float32, rows), "columns": randomWeight(onnx.Float32, columns),
		},
	}
}

func encodeIndices(indices ...int64) []byte {
	data, _ := binary.Append(nil, binary.LittleEndian, indices) // int64 has a fixed size
	return data
}

func TestTablesKeepTheirType(t *testing.T) {
	const rows, columns = 301, 67
	var runner Runner
	defer runner.Close()
	for _, c := range []struct {
		kind  onnx.Type
		nodes string
	}{
		{kind: onnx.Float32, nodes: "h = Cast w to=10; y = Gather h ids"},
		{kind: onnx.Float16, nodes: "f = Cast w to=1; y = Gather f ids"},
		{kind: onnx.Float16, nodes: "h = Gather w ids; y = Cast h to=1"},
		{kind: onnx.Float16, nodes: "y = com.microsoft:EmbedLayerNormalization ids - w positions - columns columns"},
		{kind: onnx.Uint8, nodes: "q = Gather w ids; y = DequantizeLinear q scale zero"},
		{kind: onnx.Int8, nodes: "f = DequantizeLinear w scale zero; y = Gather f ids"},
		{kind: onnx.Int8, nodes: "f = DequantizeLinear w columns; h = Cast f to=10; y = Gather h ids"},
		{kind: onnx.Uint8, nodes: "f = DequantizeLinear w rows zeros axis=0; y = Gather f ids"},
		{kind: onnx.Uint8, nodes: "i = NonZero ids; f = DequantizeLinear w rows zeros axis=0; y = Gather f i"},
	} {
		t.Run(fmt.Sprint(c.kind, " ", c.nodes), func(t *testing.T) {
			g := tableNetwork(c.kind, rows, columns, c.nodes)
			samples := encodeIndices(0, rows-1, -2, 7, 7, 7, 150, -rows)
			want := runStages(t, &runner, split(t, withDecodedWeights(g, "w"), plan.Options{}, 1), samples)
			plans := split(t, g, plan.Options{}, 1)
			if !bytes.Equal(runStages(t, &runner, plans, samples), want) {
				t.Error("the results differ from those of a decoded table")
			}
			if got, file := plans[0].Size(), int64(len(g.Bytes())); got > file+file/4 {
				t.Errorf("the plan has %d bytes, but the file only %d", got, file)
			}
		})
	}
}

func TestTableExtendsOverStages(t *testing.T) {
	soaktest.SkipShort(t)
	const rows, columns = 9 << 10, 1 << 10 // One stage exceeds maxInline.
	g := tableNetwork(onnx.Float32, rows, columns, "y = Gather w ids")
	ids := []int64{rows - 1, 0, 1023, 1024, 3071, 3072, 5000, 0}
	var want []byte
	for _, id := range ids {
		want = append(want, infertest.EncodeFloats(g.Weights["w"].Floats[id*columns:][:columns])...)
	}
	var runner Runner
	defer runner.Close()
	for _, stages := range []int{1, 3} {
		plans := split(t, g, plan.Options{}, stages)
		if !bytes.Equal(runStages(t, &runner, plans, encodeIndices(ids...)), want) {
			t.Errorf("%d stages: the rows differ from those of the table", stages)
		}
		if slices.ContainsFunc(plans, func(p *plan.Plan) bool { return p.Size() > int64(5*rows*columns/stages) }) {
			t.Errorf("%d stages: a stage has more than its share of the table", stages)
		}
		_, err := runner.Run(t.Context(), plans[0], encodeIndices(0, 0, rows, 0))
		if err == nil || !strings.Contains(err.Error(), "index 9216 is out of range") {
			t.Errorf("%d stages: got %v for an index beyond the table", stages, err)
		}
	}
}
