package textmodel

import (
	"archive/zip"
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

func tablesOf(t *testing.T, file []byte) tables {
	t.Helper()
	m, err := onnx.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	return findTables(m.Graph)
}

func TestTablesOfRealExportsAreFoundWithoutTheirNames(t *testing.T) {
	rename := strings.NewReplacer("position_embedding", "anonymous_constant", "wpe.weight", "any.weight")
	for family, positions := range map[string]int{
		"bert": 32, "bert-dynamo": 32, "bert-int8": 32, "xlm-roberta": 30, "mpnet": 30, "gpt2": 32,
		"deberta": 0, "modernbert": 0, "llama": 0, "t5-encoder": 0,
	} {
		archive, err := zip.OpenReader("../../testdata/families/" + family + ".zip")
		if err != nil {
			t.Fatal(err)
		}
		file, err := fs.ReadFile(archive, "model.onnx")
		if err := errors.Join(err, archive.Close()); err != nil {
			t.Fatal(err)
		}
		got := tablesOf(t, []byte(rename.Replace(string(file))))
		if got != (tables{vocabulary: 40, positions: positions}) {
			t.Errorf("%s: got %+v, want %d positions", family, got, positions)
		}
	}
}

func TestFusedTablesAreFound(t *testing.T) {
	got := tablesOf(t, onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.In("input_ids"), onnxtest.In("token_type_ids")},
		Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes: []onnxtest.Node{
			{Op: "Cast", In: "b", Out: "wide"},
			{Op: "com.microsoft:EmbedLayerNormalization", In: "input_ids token_type_ids a wide", Out: "y"},
		},
		Weights: map[string]onnxtest.Tensor{
			"a": onnxtest.Floats([]int{2, 1}, 0, 0), "b": onnxtest.Floats([]int{3, 1}, 0, 0, 0),
		},
	}.Bytes())
	if got != (tables{vocabulary: 2, positions: 3}) {
		t.Errorf("got %+v", got)
	}
}
