package engines

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// endlessRecursion returns a program whose function keeps values of a type alive across a call of itself, as its
// locals, its operands or its parameters.
func endlessRecursion(t string, values int, place string) string {
	var declarations, before, arguments, after strings.Builder
	for n := range values {
		load := fmt.Sprintf("(%s.load offset=%d (i32.const 0))", t, 16*n)
		store := fmt.Sprintf("(%s.store offset=%d (i32.const 0) (local.get %d))", t, 16*n, n)
		switch place {
		case "local":
			fmt.Fprintf(&before, "(local.set %d %s)", n, load)
		case "param":
			arguments.WriteString(load)
		case "operand":
			fmt.Fprintf(&before, "(i32.const %d) %s", 16*n, load)
			fmt.Fprintf(&after, "(%s.store)", t)
			continue
		}
		fmt.Fprintf(&declarations, "(%s %s)", place, t)
		after.WriteString(store)
	}
	// The remainder makes metering add all its locals.
	const remainder = "(i32.store (i32.const 0) (i32.rem_u (i32.load (i32.const 0)) (i32.const 7)))"
	return fmt.Sprintf(`(module (memory 1) (func $f %s %s %s (call $f %s) %s) (func (export "_start") (call $f %s)))`,
		&declarations, remainder, &before, &arguments, &after, &arguments)
}

// An engine whose own stack overflows returns an error instead of a result.
func TestDepthLimitComesBeforeEveryEnginesOwn(t *testing.T) {
	f := newFleet(t)
	for _, valueType := range []string{"i32", "f32", "f64", "v128"} {
		for _, values := range []int{1, 8, 20, 300} {
			for _, place := range []string{"local", "param", "operand"} {
				t.Run(fmt.Sprint(values, " ", valueType, " ", place), func(t *testing.T) {
					module := assemble(t, endlessRecursion(valueType, values, place))
					r := f.compare(t, task{Module: module, Fuel: generatedFuel})
					if r.Status != sandbox.Trap {
						t.Errorf("the status is %s", r.Status)
					}
					resumable, err := link.Bind(module, link.Settings{Resumable: true})
					check(t, err)
					if text := difference(f.compare(t, task{Module: resumable, Fuel: generatedFuel}), r); text != "" {
						t.Errorf("the resumable module differs: %s", text)
					}
				})
			}
		}
	}
}
