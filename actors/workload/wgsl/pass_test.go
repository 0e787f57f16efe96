package wgsl

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// stateOf interprets the first passes of a kernel and returns the resulting state.
func stateOf(k *Kernel, passes int, input []byte) (state []byte) {
	part := *k
	part.passes = k.passes[:passes]
	memory := compute(&part, input, rand.New(rand.NewPCG(1, 1))).memory
	for _, v := range k.buffers {
		if v.writable {
			for _, word := range memory[v] {
				state = binary.LittleEndian.AppendUint32(state, word)
			}
		}
	}
	return state
}

// TestAfter checks that the kernel returned by After computes the state that those passes leave.
func TestAfter(t *testing.T) {
	t.Parallel()
	for seed := range soaktest.Size[uint64](3, 20, 60) {
		draw := Sample
		if seed%3 == 0 {
			draw = SampleShared
		}
		k, input := draw(seed)
		for passes := 1; passes < len(k.passes); passes++ {
			after := k.After(passes)
			if after == nil {
				t.Fatalf("seed %d: After(%d) returned nil for\n%s", seed, passes, k.plan.Source)
			}
			want := stateOf(k, passes, input)
			if got := interpret(after, input, rand.New(rand.NewPCG(2, 2))); !slices.Equal(got, want) || len(got) != k.State() {
				t.Errorf("seed %d: wrong state after pass %d of\n%s", seed, passes, k.plan.Source)
			}
			if _, module, _ := after.Twin(); Of(module) == nil {
				t.Errorf("seed %d: Of does not recognise the twin of the new kernel", seed)
			}
		}
	}
}

// After must handle directives and entry points at any position, and a source that already uses the
// name that it generates.
func TestAfterWithUnusualSource(t *testing.T) {
	const text = "\ufeff/* traced\n é */ @group(0) @binding(0) var<storage, read> a: array<u32, 4>; //! dispatch one 4 1 1\r\n" +
		"@compute @workgroup_size(1) fn two(@builtin(workgroup_id) id: vec3<u32>) { c[id.x] = b[3 - id.x]; //! dispatch two 4 1 1\n" +
		"/* //! dispatch two 4 1 1 */ } @compute @workgroup_size(1) fn one(@builtin(workgroup_id) id: vec3<u32>) { b[id.x] = a[id.x] + 1; }\n"
	k, err := Parse([]byte(strings.Replace(text, "@compute",
		"@group(0) @binding(1) var<storage, read_write> b: array<u32, 4>; @group(0) @binding(2) var<storage, read_write> c: array<u32, 4>; @compute", 1)))
	if err != nil {
		t.Fatal(err)
	}
	after := k.After(1)
	if after == nil {
		t.Fatal("After(1) returned nil")
	}
	input := make([]byte, 16)
	if got, want := interpret(after, input, rand.New(rand.NewPCG(2, 2))), stateOf(k, 1, input); !slices.Equal(got, want) || got[0] != 1 {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, passes := range []int{0, 2, 3, -1} {
		if k.After(passes) != nil {
			t.Errorf("After(%d) returned a kernel, want nil for a kernel with 2 passes", passes)
		}
	}
}

// The limits on kernels also apply to those that After returns.
func TestAfterRespectsLimits(t *testing.T) {
	kernel := func(buffers int, length int) *Kernel {
		var b strings.Builder
		b.WriteString("//! dispatch f 1 1 1\n//! dispatch g 1 1 1\n@group(0) @binding(0) var<storage, read> a: array<u32, 1>;\n")
		for i := 1; i < buffers; i++ {
			fmt.Fprintf(&b, "@group(0) @binding(%d) var<storage, read_write> b%d: array<u32, %d>;\n", i, i, length)
		}
		b.WriteString("@compute @workgroup_size(1) fn f() { b1[0] = a[0]; }\n@compute @workgroup_size(1) fn g() { b2[0] = b1[0]; }\n")
		return parsed(t, b.String())
	}
	if kernel(MaxBuffers-1, 9).After(1) == nil || kernel(3, MaxResult/8).After(1) == nil {
		t.Error("After returned nil for a state within the limits")
	}
	if kernel(MaxBuffers, 9).After(1) != nil || kernel(3, MaxResult/8+1).After(1) != nil {
		t.Error("After returned a kernel for a state that exceeds the limits")
	}
}

// TestChanges checks which workgroups are reported to write a word of the state in each pass.
func TestChanges(t *testing.T) {
	k := parsed(t, `//! dispatch f 4 1 1
//! dispatch g 2 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 8>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 8>;
@group(0) @binding(2) var<storage, read_write> n: array<atomic<u32>, 1>;
@group(0) @binding(3) var<storage, read_write> c: array<u32, 4>;
@compute @workgroup_size(2) fn f(@builtin(global_invocation_id) id: vec3<u32>) { b[id.x] = a[id.x]; atomicAdd(&n[0], 1); }
@compute @workgroup_size(2) fn g(@builtin(global_invocation_id) id: vec3<u32>) { c[id.x] = b[id.x] + atomicLoad(&n[0]); }
`)
	for _, c := range []struct {
		pass, word int
		groups     [][3]uint32
		ok         bool
	}{
		{0, 5, [][3]uint32{{2, 0, 0}}, true},
		{1, 5, nil, true},
		{0, 8, nil, false},
		{1, 8, nil, true}, // the pass only reads the word
		{0, 9, nil, true},
		{1, 11, [][3]uint32{{1, 0, 0}}, true},
		{1, 13, nil, false},
	} {
		if groups, ok := k.Changes(c.pass, c.word); ok != c.ok || !slices.Equal(groups, c.groups) {
			t.Errorf("pass %d, word %d: %v, %v; want %v, %v", c.pass, c.word, groups, ok, c.groups, c.ok)
		}
	}
}
