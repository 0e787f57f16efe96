package wasm

import (
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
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
		if got := chargesOf(c.body, false); !slices.Equal(got, c.charges) {
			t.Errorf("%s: charges %d, want %d", c.name, got, c.charges)
		}
	}
}

func chargesOf(body string, merges bool) (charges []int64) {
	var m wasmbin.Module
	m.AddFunction(wasmbin.Signature{}, []byte("\x00"+body))
	p := planner{options: Options{Blocks: true}, merges: merges}
	edits, _ := p.planBody(m.Code(0))
	for _, e := range edits {
		if e.kind == editCharge || e.kind == editChargeUnchecked {
			charges = append(charges, e.cost)
		}
	}
	return charges
}

// A charge that may be skipped, or that lies outside the block's loop, must not pay for it.
func TestSmallBlocksAreMergedIntoTheirDominators(t *testing.T) {
	const ifs, elses, loop, end = "\x41\x00\x04\x40", "\x05", "\x03\x40", "\x0b"
	large, small := strings.Repeat("\x01", 300), strings.Repeat("\x01", 20)
	for name, c := range map[string]struct {
		body    string
		charges []int64
	}{
		"after an arm":     {body: ifs + large + elses + small + end + small + end, charges: []int64{3 + 10 + 10, 302}},
		"in a loop":        {body: large + loop + ifs + small + end + end + end, charges: []int64{302, 3 + 10}},
		"beyond the limit": {body: large + strings.Repeat(ifs+small+end, 3) + end, charges: []int64{303 + 11 + 11, 21}},
	} {
		if got := chargesOf(c.body, true); !slices.Equal(got, c.charges) {
			t.Errorf("%s: charges %d, want %d", name, got, c.charges)
		}
	}
}
