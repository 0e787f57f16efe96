package agent

import (
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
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

// flood is a module with 65 MiB of memory, all of which is its output.
const flood = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types
	"\x03\x03\x02\x00\x01" + // functions
	"\x05\x06\x01\x01\x90\x08\x90\x08" + // memory
	"\x07\x26\x03\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01\x06memory\x02\x00" + // exports
	"\x0a\x0e\x02\x04\x00\x41\x00\x0b\x07\x00\x42\x80\x80\xc0\x20\x0b" // code

func TestLargeOutputCountsUntilItsTaskIsRemoved(t *testing.T) {
	module, err := wasm.Rewrite([]byte(flood), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	set := sharing.NewSet(2)
	set.SetBudget(sharing.Budget{TotalMiB: sharing.TaskMiB(65 * mebibyte), SmallMiB: sharing.TaskMiB(0)})
	member, err := set.Join(1, sandbox.Config{MaxPayload: 65 * mebibyte})
	if err != nil {
		t.Fatal(err)
	}
	pool := NewSharedPool(member)
	defer pool.Close()
	task := Task{Module: wasm.Name(module), FuelLimit: 1e6, MaxOutput: 65 * mebibyte, wait: new(coreWait)}
	if err := pool.Load(t.Context(), task.Module, module); err != nil {
		t.Fatal(err)
	}
	for _, cancelled := range []bool{false, true, false} { // Each run needs the memory of the previous output.
		r, err := pool.Run(t.Context(), task)
		if err != nil || len(r.Output) != 65*mebibyte {
			t.Fatalf("%d bytes, %s, %v", len(r.Output), r.Cause, err)
		}
		if member.Limit() != 1 || r.release == nil {
			t.Fatalf("the output does not count; the limit is %d", member.Limit())
		}
		tt := newTaskTable(&Agent{})
		m := &workerv1.TaskAssign{Token: 1}
		it := &heldTask{table: tt, first: m, assign: m, cancelled: cancelled}
		tt.byToken[1] = it
		tt.record(outcome{task: it, result: r}, time.Second)
		tt.remove(1)
	}
}
