package gpu

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/events/leaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestMain makes the test binary its own children, as main does for the real one.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == Argument {
		if err := Child(os.Args[2], os.Stdin, Answers()); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	sandbox.ServeChild()
	leaktest.Main(m)
}

// named is the library that the tests with a card need.
func deviceName(t *testing.T) string {
	t.Helper()
	path := os.Getenv("WEBGPU_LIBRARY")
	if path == "" {
		t.Skip("WEBGPU_LIBRARY names no library with the interface webgpu.h")
	}
	return path
}

func openGPU(t *testing.T) *GPU {
	t.Helper()
	c, err := Open(t.Context(), Config{Library: deviceName(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// TestSamples: the card computes random kernels as their twins do, and every operation; it tells the same of what there is between
// two passes.
func TestGPUMatchesCPU(t *testing.T) {
	c := openGPU(t)
	if c.Name.String() == "" {
		t.Error("the card has no name")
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	for seed := range uint64(21) {
		sample := kernel.Sample
		if seed%2 == 1 {
			sample = kernel.SampleShared
		}
		k, input := sample(seed)
		if after := k.After(1); seed >= 10 && after != nil {
			k = after
		}
		if seed == 20 {
			k, input = operations(t)
		}
		got, _, err := c.Run(t.Context(), k, input)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		_, twin, _ := k.Twin()
		if err := box.Load(t.Context(), wasm.Name(twin), twin); err != nil {
			t.Fatal(err)
		}
		want, err := box.Run(t.Context(), sandbox.Task{Module: wasm.Name(twin), Input: input, FuelLimit: k.Cost()})
		if err != nil || !bytes.Equal(got, want.Output) {
			t.Errorf("seed %d: the twin computes something else (%v)", seed, err)
		}
	}
}

// operations is a kernel with every operation of the language, and numbers that drivers disagree about.
func operations(t *testing.T) (*kernel.Kernel, []byte) {
	t.Helper()
	const at = "../../../actors/admission/kernel/testdata/operations"
	text, err := os.ReadFile(at + ".wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := kernel.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	input, err := os.ReadFile(at + ".input")
	if err != nil {
		t.Fatal(err)
	}
	return k, input
}

// TestNoCard: a library that finds no driver says so.
func TestNoGPU(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("drivers are found in other ways")
	}
	path := deviceName(t)
	t.Setenv("VK_ICD_FILENAMES", "/nowhere.json")
	t.Setenv("VK_DRIVER_FILES", "/nowhere.json")
	c, err := Open(t.Context(), Config{Library: path})
	if err == nil {
		c.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "no graphics card") {
		t.Errorf("%v", err)
	}
}

// TestRefusedKernel: what the driver does not compile is an error, and the card goes on.
func TestRefusedKernel(t *testing.T) {
	c := openGPU(t)
	k, input := kernel.Sample(1)
	_, module, _ := k.Twin()
	bad := Read(module)
	bad.Shader += "fn nonsense( {"
	bad.text, _ = json.Marshal(bad.Plan)
	if _, _, err := c.Compute(t.Context(), bad, input); err == nil || !strings.Contains(err.Error(), "refuses") {
		t.Errorf("nonsense: %v", err)
	}
	if _, _, err := c.Compute(t.Context(), Read(module), input[1:]); err == nil {
		t.Error("a short input is taken")
	}
	child := c.child
	if _, _, err := c.Run(t.Context(), k, input); err != nil || c.child != child {
		t.Errorf("after it: %v", err)
	}
}
