package inference

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

func TestStateInputs(t *testing.T) {
	values := func(names string) (all []onnx.Value) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, onnx.Value{Name: name, Type: onnx.Float32})
		}
		return all
	}
	nodes := []*onnx.Node{
		{Op: "Slice", Inputs: []string{"memory"}, Outputs: []string{"layer"}},
		{Op: "GRU", Inputs: []string{"x", "w", "r", "", "", "layer"}},
	}
	for ports, want := range map[string]string{
		"input state sr > output stateN":            "state",
		"x h0 c0 > y hn cn":                         "h0 c0",
		"x hidden > y hidden_out":                   "hidden",
		"x past_key_values.0.key > y present.0.key": "past_key_values.0.key",
		"x memory > y":                              "memory",
		"image mask > image_out":                    "",
		"input_1 input_2 > output_1 output_2":       "",
	} {
		inputs, outputs, _ := strings.Cut(ports, ">")
		m := &onnx.Model{Graph: &onnx.Graph{Inputs: values(inputs), Outputs: values(outputs), Nodes: nodes}}
		if got := strings.Join(stateInputs(m), " "); got != want {
			t.Errorf("%s: got %q, want %q", ports, got, want)
		}
	}
}
