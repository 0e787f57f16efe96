package wasm

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Vectors are canonicalised where their bits become observable, and outside loops where possible.
func TestNaNRepairPlacement(t *testing.T) {
	const (
		x, toX, p = "\x20\x02", "\x21\x02", "\x20\x00" // get and set a vector local; get a condition
		sum       = x + x + "\xfd\xe4\x01" + toX
		sumF64    = x + x + "\xfd\xf0\x01" + toX
		load      = p + "\xfd\x00\x00\x00" + toX
		store     = p + x + "\xfd\x0b\x00\x00"
		loop, end = "\x03\x40", p + "\x0d\x00\x0b"
		ifs, fi   = p + "\x04\x40", "\x0b"
	)
	for _, c := range []struct {
		name, body string
		first, now []int // loop depth of each repair, with Options.First and without
	}{
		{"summed in a loop, stored after it", loop + sum + end + store, []int{1}, []int{0}},
		{"stored in the loop", loop + sum + store + end, []int{1}, []int{1}},
		{"produced before the loop that stores it", sum + loop + store + end, []int{0}, []int{0}},
		{"stored twice", sum + store + store, []int{0}, []int{0}},
		{"loaded or summed in a loop", load + "\x02\x40" + p + "\x0d\x00" + loop + sum + end + fi + store, []int{1}, []int{0}},
		{"loaded and conditionally changed in a loop", load + loop + ifs + sum + fi + end + store, []int{1}, []int{1}},
		{"either type", ifs + sum + "\x05" + sumF64 + fi + store, []int{0, 0}, []int{0, 0}},
		{"read as the other type", sum + sumF64, []int{0, 0}, []int{0}},
		{"only compared", sum + x + x + "\xfd\x41\xfd\x53\x1a", []int{0}, nil},
		{"left in a local", loop + sum + end, []int{1}, nil},
		{"never reached", "\x00" + sum + store, []int{0}, nil},
		{"passed by a branch", "\x02\x7b" + x + x + "\xfd\xe4\x01\x0c\x00\x0b" + toX, []int{0}, []int{0}},
	} {
		m := decode(withRunBody("\x01\x01\x7b", c.body).bytes(), Limits{}.withDefaults())
		for _, first := range []bool{true, false} {
			want := c.now
			if first {
				want = c.first
			}
			if got := repairLoopDepths(m, first); !slices.Equal(got, want) {
				t.Errorf("%s, first=%v: repairs at loop depths %v, want %v", c.name, first, got, want)
			}
		}
	}
}

// repairLoopDepths returns the loop depth of each point at which shardy_run canonicalises a vector.
func repairLoopDepths(m *wasmbin.Module, first bool) (loops []int) {
	c := m.Code(1)
	edits := planVectors(m, 1, first)
	var open []bool
	for !c.Done() {
		i := c.Next()
		switch i.Op {
		case op.Block, op.If, op.Loop:
			open = append(open, i.Op == op.Loop)
		case op.End:
			open = open[:max(len(open)-1, 0)]
		}
		for ; len(edits) > 0 && edits[0].at <= i.End; edits = edits[1:] {
			n := 0
			for _, isLoop := range open {
				if isLoop {
					n++
				}
			}
			loops = append(loops, n)
		}
	}
	return loops
}

// Tracing real code succeeds only if the stack balances, which checks the stack effect of every
// instruction that the code uses.
func TestShippedModulesCanBeTraced(t *testing.T) {
	all := shipped(t)
	b, err := os.ReadFile("../../admission/challenge/challenge.wasm")
	if err != nil {
		t.Fatal(err)
	}
	all["challenge"] = b
	for name, b := range all {
		m := decode(b, Limits{}.withDefaults())
		for f := range m.Functions {
			if _, ok := planRepairs(m, f); !ok {
				t.Errorf("%s: tracing function %d failed", name, f)
			}
		}
	}
}

// A function that is too expensive to trace falls back to the eager canonicalisation of version 1.
func TestTracingIsBounded(t *testing.T) {
	body := strings.Repeat("\x02\x40\x20\x00\x0d\x00\x0b", 3000) + "\x20\x02\x20\x02\xfd\xe4\x01\x21\x02"
	m := withRunBody("\x01\x84\x07\x7b", body).bytes() // 900 vector locals
	p := decode(m, Limits{}.withDefaults())
	if _, ok := planRepairs(p, 1); ok {
		t.Error("tracing succeeded, want it to exceed its budget")
	}
	if got := repairLoopDepths(p, false); len(got) != 1 {
		t.Errorf("got %d repairs, want 1", len(got))
	}
}
