package agent

import (
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// The test changes the module's bytes after loading, which a second hash would detect.
func TestSandboxPoolHashesAModuleOnlyOnce(t *testing.T) {
	original, err := os.ReadFile("../../cmd/shardy/examples/wasm/primes.wasm")
	if err != nil {
		t.Fatal(err)
	}
	module, err := wasm.Rewrite(original, wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	pool, err := NewSandboxPool(1, sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	name := wasm.Name(module)
	if err := pool.Load(t.Context(), name, module); err != nil {
		t.Fatal(err)
	}
	clear(module)
	if _, err := pool.Run(t.Context(), Task{Module: name, Input: make([]byte, 16), FuelLimit: 1e6}); err != nil {
		t.Fatal(err)
	}
}
