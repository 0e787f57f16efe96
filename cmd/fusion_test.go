package cmd

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// fusedInstruction matches a fused multiplication and addition in the compiler's listing, and captures its position.
var fusedInstruction = regexp.MustCompile(`\((\S+\.go:\d+)\)\s+FN?M(?:ADD|SUB)[SD]\s`)

// On ARM, the compiler fuses x*y+z and so omits one rounding. In the code that prepares models and samples, clients on
// different CPUs would then upload different bytes, and could not reuse each other's results.
func TestUploadsDoNotDependOnFusedArithmetic(t *testing.T) {
	soaktest.SkipShort(t)
	args := []string{"build", "-gcflags=-S", "./shardy/examples/ocr"}
	for _, name := range []string{"onnx", "plan", "shader"} {
		args = append(args, "../actors/workload/inference/"+name)
	}
	for _, name := range []string{"inference/dataset", "inference/internal/modelconfig", "inference/raster", "inference/internal/textmodel", "submit/split"} {
		args = append(args, "../gateway/client/"+name)
	}
	build := exec.CommandContext(t.Context(), "go", args...)
	build.Env = append(os.Environ(), "GOOS=linux", "GOARCH=arm64", "CGO_ENABLED=0")
	listing, err := build.CombinedOutput()
	if err != nil || !bytes.Contains(listing, []byte("FMULD")) {
		t.Fatalf("no listing for ARM (%v): %.2000s", err, listing)
	}
	for line := range bytes.Lines(listing) {
		if !bytes.Contains(line, []byte("\tF")) { // The pattern is slow.
			continue
		}
		if match := fusedInstruction.FindSubmatch(line); match != nil {
			t.Errorf("%s: convert the product explicitly, as in float64(x*y) + z", match[1])
		}
	}
}
