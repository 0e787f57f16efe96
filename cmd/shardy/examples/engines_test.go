package examples

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestEnginesAgree checks that V8 produces the same output and uses the same fuel as wazero.
// Consensus between native and browser workers depends on this.
func TestEnginesAgree(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	box := newSandbox(t)
	for _, name := range Names() {
		t.Run(name, func(t *testing.T) {
			code, err := wasm.Rewrite(Module(name), wasm.Options{CanonicalNaN: true})
			if err != nil {
				t.Fatal(err)
			}
			if err := box.Load(t.Context(), wasm.Name(code), code); err != nil {
				t.Fatal(err)
			}
			p := New(name, true)
			chunk := p.Chunks()[1]
			r, err := box.Run(t.Context(), sandbox.Task{Module: wasm.Name(code), Input: chunk, FuelLimit: p.Fuel()})
			if err != nil || r.Status != sandbox.OK {
				t.Fatalf("%v: %s", err, r.Status)
			}
			checkInV8(t, code, chunk, p.Fuel(), r)
		})
	}
}

// checkInV8 runs a metered module in V8 and compares the result with r, the sandbox's result.
func checkInV8(t *testing.T, code, chunk []byte, fuel uint64, r sandbox.Result) {
	t.Helper()
	node, err := exec.LookPath("node")
	soaktest.Need(t, err)
	modulePath, chunkPath := filepath.Join(t.TempDir(), "module"), filepath.Join(t.TempDir(), "chunk")
	for path, b := range map[string][]byte{modulePath: code, chunkPath: chunk} {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	limit := strconv.FormatUint(fuel, 10)
	out, err := exec.CommandContext(t.Context(), node, "testdata/run.mjs", modulePath, chunkPath, limit).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := fmt.Sprintf("%x %d", sha256.Sum256(r.Output), r.FuelUsed)
	if got := strings.Fields(string(out)); len(got) != 4 || strings.Join(got[:2], " ") != want || strings.Join(got[2:], " ") != want {
		t.Errorf("V8 returned %s, wazero returned %s", got, want)
	}
}
