package wasm

import "testing"

// FuzzSeparate checks that the state fits into the memory, and that none of it remains in the code.
func FuzzSeparate(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		p, ok := Separate(b, Limits{})
		if !ok {
			return
		}
		for _, s := range p.Data {
			if uint64(s.Address)+uint64(len(s.Bytes)) > uint64(p.Pages)<<16 {
				t.Fatalf("the segment at %d lies outside the memory", s.Address)
			}
		}
		again, ok := Separate(p.code, Limits{})
		if !ok || again.Pages != 0 || len(again.Data) != 0 || again.CodeName() != p.CodeName() {
			t.Fatalf("the code has the parts %+v", again)
		}
	})
}
