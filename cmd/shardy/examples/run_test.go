package examples

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the modules, the lock files and data/fashion.onnx instead of checking them")

// TestMain lets the test binary serve as its own sandbox child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

func newSandbox(t *testing.T) *sandbox.Sandbox {
	t.Helper()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := box.Close(); err != nil {
			t.Error(err)
		}
	})
	return box
}

// compute runs a program with the unmodified module.
func compute(t *testing.T, box *sandbox.Sandbox, p Program) []byte {
	t.Helper()
	code := Module(p.Module())
	name := sha256.Sum256(code)
	if err := box.Load(t.Context(), name, code); err != nil {
		t.Fatal(err)
	}
	var outputs [][]byte
	for i, chunk := range p.Chunks() {
		r, err := box.Run(t.Context(), sandbox.Task{Module: name, Input: chunk, Unmetered: true})
		if err != nil || r.Status != sandbox.OK {
			t.Fatalf("chunk %d: %v %v %s", i, err, r.Status, r.Detail)
		}
		outputs = append(outputs, r.Output)
	}
	assembled, err := p.Assemble(outputs)
	if err != nil {
		t.Fatal(err)
	}
	return assembled
}

// TestOutputsMatchTheLock checks that the modules' outputs match outputs.lock. The default
// parameters take half a minute, so they run only with SHARDY_SLOW_TESTS or -rewrite.
func TestOutputsMatchTheLock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	sets := []bool{true}
	if *rewrite || os.Getenv("SHARDY_SLOW_TESTS") != "" {
		sets = append(sets, false)
	}
	box := newSandbox(t)
	var lines []string
	for _, name := range Names() {
		for _, quick := range sets {
			p := New(name, quick)
			begin := time.Now()
			assembled := compute(t, box, p)
			summary, err := p.Describe(assembled)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: %s (%s)", outputKey(name, quick), summary, time.Since(begin).Round(time.Millisecond))
			got := Digest(assembled)
			lines = append(lines, fmt.Sprintf("%x  %s\n", got, outputKey(name, quick)))
			if *rewrite {
				continue
			}
			want, err := Reference(name, quick)
			if err != nil {
				t.Fatal(err)
			}
			if got != want {
				t.Errorf("%s: output hash = %x, want %x from the lock", outputKey(name, quick), got, want)
			}
		}
	}
	if *rewrite {
		if err := os.WriteFile("outputs.lock", []byte(strings.Join(lines, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
