package wasm

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Vectors are made canonical where their bits are seen, outside of loops if that can be.
func TestNaNRepairPlacement(t *testing.T) {
	const (
		x, toX, p = "\x20\x02", "\x21\x02", "\x20\x00" // a vector, and a condition
		sum       = x + x + "\xfd\xe4\x01" + toX
		sumF64    = x + x + "\xfd\xf0\x01" + toX
		load      = p + "\xfd\x00\x00\x00" + toX
		store     = p + x + "\xfd\x0b\x00\x00"
		loop, end = "\x03\x40", p + "\x0d\x00\x0b"
		ifs, fi   = p + "\x04\x40", "\x0b"
	)
	for _, c := range []struct {
		name, body string
		first, now []int // loops around each place
	}{
		{"summed up in a loop, stored behind it", loop + sum + end + store, []int{1}, []int{0}},
		{"stored in the loop", loop + sum + store + end, []int{1}, []int{1}},
		{"made before the loop that stores it", sum + loop + store + end, []int{0}, []int{0}},
		{"stored twice", sum + store + store, []int{0}, []int{0}},
		{"loaded, or summed up in a loop", load + "\x02\x40" + p + "\x0d\x00" + loop + sum + end + fi + store, []int{1}, []int{0}},
		{"loaded, perhaps changed in a loop", load + loop + ifs + sum + fi + end + store, []int{1}, []int{1}},
		{"either type", ifs + sum + "\x05" + sumF64 + fi + store, []int{0, 0}, []int{0, 0}},
		{"seen as the other type", sum + sumF64, []int{0, 0}, []int{0}},
		{"only compared", sum + x + x + "\xfd\x41\xfd\x53\x1a", []int{0}, nil},
		{"left in a local", loop + sum + end, []int{1}, nil},
		{"never reached", "\x00" + sum + store, []int{0}, nil},
		{"taken by a branch", "\x02\x7b" + x + x + "\xfd\xe4\x01\x0c\x00\x0b" + toX, []int{0}, []int{0}},
	} {
		m, err := parse(withRunBody("\x01\x01\x7b", c.body).bytes(), Limits{}.withDefaults())
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		for _, first := range []bool{true, false} {
			want := c.now
			if first {
				want = c.first
			}
			if got := repairLoopDepths(m, first); !slices.Equal(got, want) {
				t.Errorf("%s, first %v: in %v loops, want %v", c.name, first, got, want)
			}
		}
	}
}

// repaired tells how many loops are around each place where shardy_run makes a vector canonical.
func repairLoopDepths(m *module, first bool) (loops []int) {
	c, locals, _ := m.openBody(1, Limits{}.withDefaults())
	edits := m.planVectors(1, c.at, locals, first)
	var open []bool
	for !c.done() {
		i := m.decode(c, locals)
		switch i.op {
		case opBlock, opIf, opLoop:
			open = append(open, i.op == opLoop)
		case opEnd:
			open = open[:max(len(open)-1, 0)]
		}
		for ; len(edits) > 0 && edits[0].at <= i.end; edits = edits[1:] {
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

// The shape of every instruction is right: the stack of real code comes out even.
func TestShippedModulesCanBeTraced(t *testing.T) {
	all := shipped(t)
	b, err := os.ReadFile("../challenge/challenge.wasm")
	if err != nil {
		t.Fatal(err)
	}
	all["challenge"] = b
	for name, b := range all {
		m, err := parse(b, Limits{}.withDefaults())
		if err != nil {
			t.Fatal(err)
		}
		for f := range m.bodies {
			c, locals, _ := m.openBody(f, Limits{}.withDefaults())
			if _, ok := m.planRepairs(f, c.at, locals); !ok {
				t.Errorf("%s: function %d is not followed", name, f)
			}
		}
	}
}

// A function that would take long to follow is rewritten as by the first version.
func TestTracingIsBounded(t *testing.T) {
	body := strings.Repeat("\x02\x40\x20\x00\x0d\x00\x0b", 3000) + "\x20\x02\x20\x02\xfd\xe4\x01\x21\x02"
	m := withRunBody("\x01\x84\x07\x7b", body).bytes() // 900 vectors
	p, err := parse(m, Limits{}.withDefaults())
	if err != nil {
		t.Fatal(err)
	}
	c, locals, _ := p.openBody(1, Limits{}.withDefaults())
	if _, ok := p.planRepairs(1, c.at, locals); ok {
		t.Error("it was followed")
	}
	if got := repairLoopDepths(p, false); len(got) != 1 {
		t.Errorf("repaired %d times", len(got))
	}
}
