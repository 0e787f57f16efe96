package gpu

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestMain lets the test binary act as a GPU or sandbox child process, as main does in the real
// binary.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == Argument {
		if err := Child(os.Args[2], os.Stdin, Answers()); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	sandbox.ServeChild()
	soaktest.MainWithLeakCheck(m)
}

// libraryPath returns the WebGPU library to test with, or skips the test.
func libraryPath(t *testing.T) string {
	t.Helper()
	soaktest.NeedExtra(t, soaktest.Variable("WEBGPU_LIBRARY"))
	path := os.Getenv("WEBGPU_LIBRARY")
	return path
}

func openGPU(t *testing.T) *GPU {
	t.Helper()
	c, err := Open(t.Context(), Config{Library: libraryPath(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// The GPU and the kernel's twin agree on random kernels, on the intermediate state between two
// passes, and on every operation of the language.
func TestGPUMatchesCPU(t *testing.T) {
	c := openGPU(t)
	if c.Name.String() == "" {
		t.Error("the GPU has no name")
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	for seed := range uint64(21) {
		sample := wgsl.Sample
		if seed%2 == 1 {
			sample = wgsl.SampleShared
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
			t.Errorf("seed %d: the GPU's output differs from the twin's (error: %v)", seed, err)
		}
	}
}

// operations returns a kernel that uses every operation of the language, and an input with values
// on which drivers tend to disagree.
func operations(t *testing.T) (*wgsl.Kernel, []byte) {
	t.Helper()
	const at = "../../../actors/workload/wgsl/testdata/operations"
	text, err := os.ReadFile(at + ".wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	input, err := os.ReadFile(at + ".input")
	if err != nil {
		t.Fatal(err)
	}
	return k, input
}

// Open reports that there is no GPU if the library finds no driver.
func TestNoGPU(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("Vulkan drivers can be hidden only on Linux")
	}
	path := libraryPath(t)
	t.Setenv("VK_ICD_FILENAMES", "/nowhere.json")
	t.Setenv("VK_DRIVER_FILES", "/nowhere.json")
	c, err := Open(t.Context(), Config{Library: path})
	if err == nil {
		c.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "no GPU") {
		t.Errorf("%v", err)
	}
}

// A shader that does not compile causes an error, and the same child process then runs the next
// kernel.
func TestRefusedKernel(t *testing.T) {
	c := openGPU(t)
	k, input := wgsl.Sample(1)
	_, module, _ := k.Twin()
	bad := Read(module)
	bad.Shader += "fn nonsense( {"
	bad.text, _ = json.Marshal(bad.Plan)
	if _, _, err := c.Compute(t.Context(), bad, input); err == nil || !strings.Contains(err.Error(), "reported an error") {
		t.Errorf("invalid shader: got error %v", err)
	}
	if _, _, err := c.Compute(t.Context(), Read(module), input[1:]); err == nil {
		t.Error("a short input was accepted")
	}
	child := c.child
	if _, _, err := c.Run(t.Context(), k, input); err != nil || c.child != child {
		t.Errorf("next run: %v", err)
	}
}
