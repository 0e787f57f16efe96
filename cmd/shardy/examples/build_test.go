package examples

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// buildArgs holds the arguments of build.sh for each module: the memory size in bytes and extra
// compiler flags.
var buildArgs = map[string][]string{
	"raytrace": {"16777216"},
	"cnn8":     {"16777216", "-msimd128"},
	"primes":   {"1048576"},
	"collatz":  {"131072", "-Wl,--stack-first"},
	"mc":       {"1048576"},
	"xf":       {"67108864", "-msimd128"},
	"matmul8":  {"67108864", "-msimd128"},
}

// build compiles a source file and returns the module. It skips the test if the compiler is
// missing.
func build(t *testing.T, source string, extraArgs []string, env ...string) []byte {
	t.Helper()
	soaktest.Need(t, soaktest.Programs("clang-19", "wasm-ld-19"))
	out := filepath.Join(t.TempDir(), "out.wasm")
	args := append([]string{extraArgs[0], source, out}, extraArgs[1:]...)
	cmd := exec.CommandContext(t.Context(), "./build.sh", args...)
	cmd.Env = append(os.Environ(), env...)
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	b, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestModulesMatchTheirSourcesAndTheLock checks that the committed modules match modules.lock and
// can be reproduced from their sources. With -rewrite, it regenerates the modules and the lock.
func TestModulesMatchTheirSourcesAndTheLock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var lines []string
	names := append(Names(), "collatz") // That is a WASI program, which only the demo runs.
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			want, err := lockedHash(moduleLock, name)
			if !*rewrite && (err != nil || sha256.Sum256(Module(name)) != want) {
				t.Errorf("module hash = %x, want %x from the lock (error: %v)", sha256.Sum256(Module(name)), want, err)
			}
			b := build(t, "c/"+name+".c", buildArgs[name], "LOCKED_LAYOUT=1")
			if *rewrite {
				lines = append(lines, fmt.Sprintf("%x  %s\n", sha256.Sum256(b), name))
				if err := os.WriteFile("wasm/"+name+".wasm", b, 0o644); err != nil {
					t.Fatal(err)
				}
			} else if !bytes.Equal(b, Module(name)) {
				t.Error("the source compiles to a different module; rebuild with -rewrite, or use Debian's clang-19")
			}
		})
	}
	if *rewrite && len(lines) == len(names) {
		if err := os.WriteFile("modules.lock", []byte(strings.Join(lines, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestTemplate checks that the template for new modules passes validation and behaves as
// documented.
func TestTemplate(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	code, err := wasm.Rewrite(build(t, "template/template.c", []string{"1048576"}), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	box := newSandbox(t)
	if err := box.Load(t.Context(), wasm.Name(code), code); err != nil {
		t.Fatal(err)
	}
	chunk := binary.LittleEndian.AppendUint64(nil, 2) // blocks of two bytes
	chunk = append(chunk, 10, 20, 7)
	r, err := box.Run(t.Context(), sandbox.Task{Module: wasm.Name(code), Input: chunk, FuelLimit: 10_000})
	if err != nil || r.Status != sandbox.OK {
		t.Fatalf("%v: %s %s", err, r.Status, r.Detail)
	}
	var want []byte
	for _, v := range []uint32{15 << 16, 20, 7 << 16, 7} {
		want = binary.LittleEndian.AppendUint32(want, v)
	}
	if !bytes.Equal(r.Output, want) {
		t.Errorf("got %v, want %v", r.Output, want)
	}
	r, err = box.Run(t.Context(), sandbox.Task{Module: wasm.Name(code), Input: chunk[:5], FuelLimit: 10_000})
	if err != nil || r.Status != sandbox.Trap {
		t.Errorf("short chunk: %v, %s", err, r.Status)
	}
}

func TestStackOverflowOfAModuleTraps(t *testing.T) {
	soaktest.SkipShort(t)
	source := filepath.Join(t.TempDir(), "stack.c")
	const program = `static volatile char global[200000];
__attribute__((export_name("shardy_alloc"))) int alloc(int size) { return (int)global + size; }
__attribute__((export_name("shardy_run"))) long long run(int at, int size) {
	volatile char local[100000];
	local[size] = at;
	return local[size] & global[size];
}`
	if err := os.WriteFile(source, []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	box := newSandbox(t)
	for flag, want := range map[string]sandbox.Status{"-O3": sandbox.Trap, "-Wl,-z,stack-size=524288": sandbox.OK} {
		code, err := wasm.Rewrite(build(t, source, []string{"1048576", flag}), wasm.Options{})
		if err == nil {
			err = box.Load(t.Context(), wasm.Name(code), code)
		}
		if err != nil {
			t.Fatal(err)
		}
		r, err := box.Run(t.Context(), sandbox.Task{Module: wasm.Name(code), Input: []byte{1}, FuelLimit: 10_000})
		if err != nil || r.Status != want {
			t.Errorf("with %s: got %s, %v, want %s", flag, r.Status, err, want)
		}
	}
}
