package wasm

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/x/wasmbin"
)

// A large function pays only for the blocks that it reaches. A small one is charged as a whole, as
// it is without Options.Blocks.
func TestBlocksAreChargedSeparately(t *testing.T) {
	arm, short := strings.Repeat("\x01", 150), strings.Repeat("\x01", 90)
	for _, c := range []struct {
		name, body string
		charges    []int64 // in order, omitting charges that were moved elsewhere
	}{
		{"two arms", "\x41\x00\x04\x40" + arm + "\x05" + arm + "\x0b\x01\x0b", []int64{4, 152, 151}},
		{"loop in the middle", arm + "\x03\x40" + arm + "\x0b" + arm + "\x0b", []int64{152, 151, 151}},
		{"block too small to charge", "\x41\x00\x04\x40\x01\x0b" + arm + arm + "\x0b", []int64{4, 301}},
		{"a small function", "\x41\x00\x04\x40" + short + "\x05" + short + "\x0b\x01\x0b", []int64{187}},
	} {
		var m wasmbin.Module
		m.AddFunction(wasmbin.Signature{}, []byte("\x00"+c.body))
		edits, _ := planBody(m.Code(0), Options{Blocks: true}, false)
		var got []int64
		for _, e := range edits {
			if e.kind == editCharge || e.kind == editChargeUnchecked {
				got = append(got, e.cost)
			}
		}
		if len(got) != len(c.charges) {
			t.Errorf("%s: charges %d, want %d", c.name, got, c.charges)
			continue
		}
		for i := range got {
			if got[i] != c.charges[i] {
				t.Errorf("%s: charges %d, want %d", c.name, got, c.charges)
				break
			}
		}
	}
}
