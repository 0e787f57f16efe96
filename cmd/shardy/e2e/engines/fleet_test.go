package engines

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	m.Run()
}

type task struct {
	Module []byte
	Input  []byte
	Fuel   uint64
}

type engine struct {
	name string
	run  func(task) (sandbox.Result, error)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tool runs a program in dir, and returns its standard output.
func tool(t *testing.T, dir string, input []byte, name string, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %.2000s", cmd, err, &stderr)
	}
	return out
}

func inSandbox(t *testing.T, name string, cfg sandbox.Config) engine {
	cfg.CompileTimeout = 10 * time.Minute
	cfg.RunTimeout = 10 * time.Minute
	cfg.Nice = -1
	box, err := sandbox.New(cfg)
	check(t, err)
	t.Cleanup(func() { _ = box.Close() })
	return engine{name: name, run: func(x task) (sandbox.Result, error) {
		sum := wasm.Name(x.Module)
		if err := box.Load(t.Context(), sum, x.Module); err != nil {
			return sandbox.Result{}, err
		}
		return box.Run(t.Context(), sandbox.Task{Module: sum, Input: x.Input, FuelLimit: x.Fuel})
	}}
}

func inV8(t *testing.T, name string, flags ...string) engine {
	const stack = "--stack-size=500" // in KiB, as for a worker thread in Chromium
	cmd := exec.CommandContext(t.Context(), "node", append(flags, stack, "testdata/serve.mjs")...)
	cmd.Stderr = os.Stderr
	tasks, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	results := json.NewDecoder(out)
	var loaded []byte
	return engine{name: name, run: func(x task) (r sandbox.Result, err error) {
		if bytes.Equal(x.Module, loaded) {
			x.Module = nil
		} else {
			loaded = x.Module
		}
		if err := json.NewEncoder(tasks).Encode(x); err != nil {
			return r, err
		}
		err = results.Decode(&r)
		return r, err
	}}
}

// buildChild builds a sandbox's child for this machine or for ARM64, and returns the command that starts it.
func buildChild(t *testing.T, arch string, flags ...string) []string {
	child := filepath.Join(t.TempDir(), "child")
	command := []string{child, sandbox.Argument}
	if arch != runtime.GOARCH {
		flags = append(flags, "-gcflags=all=-dwarf=false")
		command = append([]string{"qemu-aarch64"}, command...)
	}
	build := []string{"GOARCH=" + arch, "go", "build", "-buildvcs=false", "-ldflags=-w", "-o", child}
	tool(t, ".", nil, "env", append(append(build, flags...), "./testdata/child")...)
	return command
}

// earlierChild is like buildChild for a sandbox that compiles modules as it receives them.
func earlierChild(t *testing.T, arch string) []string {
	const files = `{"Replace": {"../../../../gateway/agent/sandbox/portable.go": "testdata/unchanged.go"}}`
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	check(t, os.WriteFile(overlay, []byte(files), 0o600))
	return buildChild(t, arch, "-overlay", overlay)
}

func needTools(t *testing.T) {
	soaktest.Only(t)
	soaktest.NeedExtra(t, soaktest.Programs("node", "qemu-aarch64", "wat2wasm", "csmith"), soaktest.WASICompiler())
}

const emulated = "wazero on ARM64"

// A fleet has one of each engine. The first is the reference.
type fleet []engine

func newFleet(t *testing.T) fleet {
	needTools(t)
	f := fleet{
		inV8(t, "V8's Liftoff", "--liftoff", "--no-wasm-tier-up", "--no-wasm-dynamic-tiering"),
		inV8(t, "V8's TurboFan", "--no-liftoff"),
		inSandbox(t, emulated, sandbox.Config{Command: earlierChild(t, "arm64")}),
	}
	for _, name := range sandbox.Engines() {
		f = append(f, inSandbox(t, name, sandbox.Config{Engine: name}))
	}
	return f
}

// compare admits a module, runs it on every engine, and returns the reference's result.
func (f fleet) compare(t *testing.T, x task) sandbox.Result {
	t.Helper()
	form, err := link.Prepare(x.Module, false)
	check(t, err)
	x.Module = form.Metered
	want, err := f[0].run(x)
	check(t, err)
	for _, e := range f[1:] {
		got, err := e.run(x)
		if err != nil {
			t.Errorf("%s: %v", e.name, err)
		} else if text := difference(got, want); text != "" {
			t.Errorf("%s differs from %s: %s", e.name, f[0].name, text)
		}
	}
	return want
}

// difference describes how two results differ, or returns "".
func difference(got, want sandbox.Result) string {
	for at := range min(len(got.Output), len(want.Output)) {
		if got.Output[at] != want.Output[at] {
			return fmt.Sprintf("the output from byte %d is %.16x, want %.16x", at, got.Output[at:], want.Output[at:])
		}
	}
	if got.Status != want.Status || got.FuelUsed != want.FuelUsed || len(got.Output) != len(want.Output) {
		return fmt.Sprintf("%s with %d bytes after %d units, want %s with %d after %d",
			got.Status, len(got.Output), got.FuelUsed, want.Status, len(want.Output), want.FuelUsed)
	}
	return ""
}
