package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// expandingNetwork repeats its one input number count times.
func expandingNetwork(count int) onnxtest.Graph {
	return onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.In("x", 1, 1)}, Outputs: []onnxtest.Port{onnxtest.In("y", 1, count)},
		Nodes:   []onnxtest.Node{{Op: "Expand", In: "x shape", Out: "y"}},
		Weights: map[string]onnxtest.Tensor{"shape": onnxtest.Ints(1, int64(count))},
	}
}

func TestInferListsObstacles(t *testing.T) {
	s := newScript(t)
	s.write("x.csv", []byte("1\n"))
	s.write("bad.onnx", onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.In("x", 1, 1)},
		Outputs: []onnxtest.Port{onnxtest.In("good", 1, 1), onnxtest.In("big", 1, 5<<20), onnxtest.In("c")},
		Nodes: []onnxtest.Node{
			{Op: "Add", In: "x absent", Out: "a"},
			{Op: "Unheard", In: "a", Out: "big"},
			{Op: "Relu", In: "x", Out: "b", Attributes: map[string]any{"slope": 1}},
			{Op: "If", In: "x", Out: "c", Attributes: map[string]any{"then_branch": onnxtest.Graph{
				Nodes: []onnxtest.Node{{Op: "Unheard", In: "b", Out: "d"}, {Op: "com.example:Own", In: "d", Out: "e"}},
			}}},
			{Op: "Neg", In: "x", Out: "good"},
		},
	}.Bytes())
	for _, args := range [][]string{{}, {"--input", "x.csv"}} {
		s.expect(t, 4, "", append([]string{"infer", "bad.onnx"}, args...)...)
		for _, want := range []string{
			`node "the big" (Unheard) and 1 more: this operator is not supported`, `(Relu): attribute slope is not supported`,
			`(com.example:Own): this operator`, `no node produces the input "absent"`, "20.0 MiB of output",
		} {
			if strings.Count(s.out+s.err, want) != 1 {
				t.Errorf("%v: want %q once in\n%s%s", args, want, s.out, s.err)
			}
		}
	}
	s.expect(t, 4, `"obstacles":["node`, "infer", "bad.onnx", "--json")
	s.expect(t, 0, "1 Neg\n", "infer", "bad.onnx", "--outputs", "good")
	s.expect(t, 2, "its outputs are good, big, c", "infer", "bad.onnx", "--outputs", "best")

	s.write("wide.onnx", expandingNetwork(5<<20).Bytes())
	s.expect(t, 4, "set --max-output 20971520", "infer", "wide.onnx")
	s.expect(t, 0, "per sample:", "infer", "wide.onnx", "--max-output", "20971520")
}

func TestInferAssumesSizes(t *testing.T) {
	s := newScript(t)
	withPositions := func(count int) []byte { // The input must have exactly this length.
		return onnxtest.Graph{
			Inputs: []onnxtest.Port{onnxtest.In("x", "batch", "length")}, Outputs: []onnxtest.Port{onnxtest.In("y")},
			Nodes:   []onnxtest.Node{{Op: "Add", In: "x w", Out: "y"}},
			Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{count}, make([]float32, count)...)},
		}.Bytes()
	}
	s.write("short.onnx", withPositions(16))
	s.write("odd.onnx", withPositions(77))
	s.expect(t, 0, `"assumed_sizes":["x=1x16"]`, "infer", "short.onnx", "--json")
	s.expect(t, 2, "not checked:", "infer", "odd.onnx")
	s.expect(t, 2, `"computable":false`, "infer", "odd.onnx", "--json")
	s.expect(t, 0, "per sample:", "infer", "odd.onnx", "--size", "1x77")
	s.expect(t, 4, "cannot be computed:", "infer", "odd.onnx", "--size", "1x76")
}

func TestInferUnusualSamples(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	infer := func(code int, want, args string) {
		t.Helper()
		s.expect(t, code, want, strings.Fields("infer --timeout 15m "+args)...)
	}

	t.Log("samples that fail")
	s.write("words.onnx", onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.Typed("id", onnx.Int64, "batch", 1)}, Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes:   []onnxtest.Node{{Op: "Gather", In: "w id", Out: "y"}},
		Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{3}, 10, 20, 30)},
	}.Bytes())
	s.write("ids.csv", []byte("id\n7\n1\n8\n0\n1\n2\n9\n"))
	const words = "words.onnx --input ids.csv --chunk-samples 3"
	infer(1, `(line 2) fails in node "the y" (Gather): index 7 is out of range`, words+" --chunk-samples 7")
	infer(1, `(line 2) fails in`, words+" --chunk-samples 7 --json -o out.csv")
	infer(1, "more samples fail than --max-failures allows: sample 7 (line 8)", words+" --max-failures 2")
	if infer(0, "skipped: sample 3 (line 4)", words+" --max-failures 100"); s.out != "sample,y\n2,20\n4,10\n5,20\n6,30\n" {
		t.Errorf("without the bad samples:\n%s", s.out)
	}
	infer(0, "4 samples computed", words+" --max-failures 3 --chunk-samples 7") // The only chunk fails.

	t.Log("samples that fail in different stages")
	s.write("chain.onnx", onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.Typed("id", onnx.Int64, "batch", 1)}, Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes:   []onnxtest.Node{{Op: "Gather", In: "next id", Out: "at"}, {Op: "Gather", In: "w at", Out: "y"}},
		Weights: map[string]onnxtest.Tensor{"next": onnxtest.Ints(0, 1, 5), "w": onnxtest.Floats([]int{2}, 10, 20)},
	}.Bytes())
	s.write("chain.csv", []byte("name,id\na,9\nb,0\nc,1\nd,0\ne,2\nf,1\n"))
	const chain = "chain.onnx --input chain.csv --id-column name --stages 2 --chunk-samples 2 --max-failures 2"
	if infer(0, `skipped: sample "e" (line 6) fails in node "the y"`, chain); s.out != "name,y\nb,10\nc,20\nd,10\nf,20\n" {
		t.Errorf("without the bad samples of both stages:\n%s", s.out)
	}

	t.Log("a fixed batch")
	pairs := onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.In("a", 2, 1), onnxtest.In("b", 2, 1)}, Outputs: []onnxtest.Port{onnxtest.In("y"), onnxtest.In("z")},
		Nodes: []onnxtest.Node{{Op: "Sub", In: "a b", Out: "y"}, {Op: "Neg", In: "a", Out: "z"}},
	}
	s.write("pairs.onnx", pairs.Bytes())
	pairs.Nodes[1] = onnxtest.Node{Op: "Softmax", In: "a", Out: "z", Attributes: map[string]any{"axis": 0}}
	s.write("mixing.onnx", pairs.Bytes())
	s.write("rows.csv", []byte("5,1\n7,2\n9,3\n"))
	s.write("batch.csv", []byte("5,7,1,2\n"))
	infer(0, "sample,y,z\n1,4,-5\n2,5,-7\n3,6,-9\n", "pairs.onnx --input rows.csv")
	if infer(0, "\n1,4,5,-5,-7\n", "pairs.onnx --input batch.csv --mean 2"); !strings.Contains(s.err, "--mean is ignored") {
		t.Errorf("no note about --mean:\n%s", s.err)
	}
	s.write("row.csv", []byte("5,1\n"))
	infer(0, "cannot be checked that this axis is a batch", "mixing.onnx --input row.csv")
	infer(4, "not a batch of independent samples", "mixing.onnx --input rows.csv")

	t.Log("an output that is much larger than the input")
	const count = 3 << 19
	s.write("wide.onnx", expandingNetwork(count).Bytes())
	s.write("one.csv", []byte("1\n"))
	infer(0, fmt.Sprintf(`"output_bytes":%d`, 4*count), "wide.onnx --input one.csv -o wide.npy --json")
	if data, err := os.ReadFile(s.path("wide.npy")); err != nil || !strings.HasSuffix(string(data), strings.Repeat("\x00\x00\x80\x3f", count)) {
		t.Errorf("wide.npy has %d bytes: %v", len(data), err)
	}
}
