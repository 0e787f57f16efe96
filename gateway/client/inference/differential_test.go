package inference

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var seed = flag.Int("seed", 1, "seed of the inputs in TestAgainstOnnxruntime")

// TestAgainstOnnxruntime compares operators and small graphs with onnxruntime, in every type and with
// extreme values. ONNX_PYTHON must name a Python interpreter with the packages onnx and onnxruntime.
func TestAgainstOnnxruntime(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	soaktest.NeedExtra(t, soaktest.Variable("ONNX_PYTHON"))
	python := os.Getenv("ONNX_PYTHON")
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), python, "testdata/differential.py", fmt.Sprint(*seed), dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	files, _ := filepath.Glob(dir + "/*/model.onnx")
	right := runTests(t, files, func(metadata map[string]string) (within tolerance) {
		within.relative, _ = strconv.ParseFloat(metadata["relative"], 64)
		within.absolute, _ = strconv.ParseFloat(metadata["absolute"], 64)
		return within
	})
	if len(files) < 800 || right[firstComputed] < len(files)-10 {
		t.Errorf("%d of %d tests gave the right result; want at least 800 tests, and at most 10 refusals", right[firstComputed], len(files))
	}
	if t.Failed() {
		t.Logf("to repeat this run: go test ./gateway/client/inference -run %s -seed %d", t.Name(), *seed)
	}
}
