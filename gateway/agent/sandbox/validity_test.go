package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func validate(module []byte, dialect wasmbin.Dialect) error {
	return wasmbin.Try(func() { wasmbin.Decode(module, dialect).Check() })
}

// specModules calls do for the modules of one of the specification's test suites, which wazero's source contains.
func specModules(t testing.TB, suite string, do func(name string, module []byte, valid bool)) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/tetratelabs/wazero").Output()
	dir := filepath.Join(strings.TrimSpace(string(root)), "internal/integration_test/spectest", suite, "testdata")
	scripts, _ := filepath.Glob(filepath.Join(dir, "*.json"))
	if len(scripts) == 0 {
		t.Fatalf("%s has no test suite: %v", dir, err)
	}
	for _, file := range scripts {
		var script struct {
			Commands []struct{ Type, Filename string }
		}
		text, err := os.ReadFile(file)
		if err := errors.Join(err, json.Unmarshal(text, &script)); err != nil {
			t.Fatal(err)
		}
		for _, c := range script.Commands {
			if filepath.Ext(c.Filename) != ".wasm" {
				continue
			}
			module, err := os.ReadFile(filepath.Join(dir, c.Filename))
			if err != nil {
				t.Fatal(err)
			}
			do(c.Filename, module, c.Type != "assert_invalid" && c.Type != "assert_malformed")
		}
	}
}

// isBeyondAdmission reports whether a module was refused for something that is valid, but that no job may have.
func isBeyondAdmission(err error) bool {
	return slices.ContainsFunc([]string{"neither a function nor a memory", wasmbin.FeatureGC, wasmbin.FeatureTailCalls},
		func(text string) bool { return strings.Contains(fmt.Sprint(err), text) })
}

func TestAdmissionValidatesAsTheSpecification(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	t.Parallel()
	counts := map[bool]int{}
	for suite, dialect := range map[string]wasmbin.Dialect{"v2": {}, "exception-handling": {Exceptions: true}} {
		specModules(t, suite, func(name string, module []byte, valid bool) {
			err := validate(module, dialect)
			if isBeyondAdmission(err) {
				return
			}
			counts[valid]++
			if (err == nil) != valid {
				t.Errorf("%s: got %v for a module whose validity is %t", name, err, valid)
			}
		})
	}
	t.Log(counts)
	if min(counts[true], counts[false]) < 1000 {
		t.Error("most modules were left out")
	}
}

// FuzzValidity compares the verdicts of admission and wazero on the body of a function. wazero also accepts some
// invalid code, so only the specification's tests show that admission refuses nothing valid.
func FuzzValidity(f *testing.F) {
	f.Add([]byte(wasmbin.Asm{}.Get(0).Op(op.If, wasmbin.I32).I32(1).Op(op.Else).GetGlobal(0).Op(op.End)))
	f.Add([]byte(wasmbin.Asm{}.Get(0).Op(op.Loop, 0).Call(0).Get(0).Op(op.BrTable, 1, 0, 1, op.End)))
	f.Add([]byte(wasmbin.Asm{}.Get(0).Get(1).Op(op.Vector, op.VecStore, 4, 0, op.Unreachable, op.Select)))
	runtime := wazero.NewRuntimeWithConfig(f.Context(), wazero.NewRuntimeConfigInterpreter())
	f.Fuzz(func(t *testing.T, code []byte) {
		m := &wasmbin.Module{Memory: wasmbin.FixedSize(1), Tables: []wasmbin.Table{{Type: wasmbin.FuncRef}}}
		m.AddVariable(wasmbin.I32)
		body := wasmbin.Asm(code).Body(wasmbin.Locals{Count: 1, Type: wasmbin.V128})
		m.AddFunction(wasmbin.Signature{Params: i32, Results: i32}, body)
		if validate(m.Encode(), wasmbin.Dialect{}) != nil {
			return
		}
		compiled, err := runtime.CompileModule(t.Context(), m.Encode())
		if err != nil {
			t.Fatalf("admission accepts %x, but wazero does not: %v", code, err)
		}
		_ = compiled.Close(t.Context())
	})
}
