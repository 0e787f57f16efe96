package gpu

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
)

func testKernel(t *testing.T, name string) *kernel.Kernel {
	t.Helper()
	text, err := os.ReadFile("../../../actors/admission/kernel/testdata/" + name + ".wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := kernel.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// TestRead finds the plan in what admission writes, and nothing in modules that are cut off.
func TestRead(t *testing.T) {
	k := testKernel(t, "tiles")
	_, module, _ := k.Twin()
	got := Read(module)
	if got == nil || got.Input() != k.Input() || got.Output() != k.Output() || got.Cost != k.Cost() || got.Shader != k.Plan().Shader {
		t.Fatalf("read %+v", got)
	}
	for range 1000 {
		if Read(module[:rand.IntN(len(module))]) != nil {
			t.Fatal("half a module is a kernel")
		}
	}
}

// TestHostilePlans: plans that admission would not have written are none.
func TestHostilePlans(t *testing.T) {
	_, module, _ := testKernel(t, "reduce").Twin()
	for name, spoil := range map[string]func(*kernel.Plan){
		"no buffers":        func(p *kernel.Plan) { p.Buffers = nil },
		"an empty buffer":   func(p *kernel.Plan) { p.Buffers[0].Bytes = 0 },
		"half a word":       func(p *kernel.Plan) { p.Buffers[0].Bytes++ },
		"a buffer of 4 GiB": func(p *kernel.Plan) { p.Buffers[0].Bytes = 1<<32 - 4 },
		"more than there may be": func(p *kernel.Plan) {
			p.Buffers[0].Bytes, p.Buffers[1].Bytes = kernel.MaxBuffer, kernel.MaxBuffer
		},
		"a result that is read":  func(p *kernel.Plan) { p.Buffers[2].Write = false },
		"no passes":              func(p *kernel.Plan) { p.Passes = nil },
		"no workgroups":          func(p *kernel.Plan) { p.Passes[0].Groups[1] = 0 },
		"2^32 workgroups":        func(p *kernel.Plan) { p.Passes[0].Groups[0] = 1<<32 - 1 },
		"a workgroup of nobody":  func(p *kernel.Plan) { p.Passes[0].Size = 0 },
		"a pass above the whole": func(p *kernel.Plan) { p.Passes[0].Cost = p.Cost + 1 },
		"an endless one":         func(p *kernel.Plan) { p.Cost = 1 << 63 },
		"no shader":              func(p *kernel.Plan) { p.Shader = "" },
	} {
		plan := Read(module).Plan
		if text, _ := json.Marshal(plan); parse(text) == nil {
			t.Fatal("the plan itself is refused")
		}
		spoil(&plan)
		if text, _ := json.Marshal(plan); parse(text) != nil {
			t.Errorf("%s: taken", name)
		}
	}
}

// TestPieces: whatever fits into each, pieces have every workgroup once.
func TestSplitWorkgroups(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		side := rapid.Uint32Range(1, 9)
		groups := [3]uint32{side.Draw(t, "x"), side.Draw(t, "y"), side.Draw(t, "z")}
		seen := map[[3]uint32]bool{}
		for p := range splitWorkgroups(groups, func() float64 { return rapid.Float64Range(0, 200).Draw(t, "room") }) {
			for x := range p.size[0] {
				for y := range p.size[1] {
					for z := range p.size[2] {
						at := [3]uint32{p.at[0] + x, p.at[1] + y, p.at[2] + z}
						if seen[at] || at[0] >= groups[0] || at[1] >= groups[1] || at[2] >= groups[2] {
							t.Fatalf("%v, in %v", at, p)
						}
						seen[at] = true
					}
				}
			}
		}
		if len(seen) != int(groupCount(groups)) {
			t.Fatalf("%d of %v", len(seen), groups)
		}
	})
}

// TestZeroed: each entry point fills the arrays that it or its functions use, and no others.
func TestZeroWorkgroupMemory(t *testing.T) {
	k, err := kernel.Parse([]byte(`//! dispatch main 2 1 1
//! dispatch next 1 1 1
//! dispatch plain 1 1 1
@group(0) @binding(0) var<storage, read> data: array<u32, 64>;
@group(0) @binding(1) var<storage, read_write> out: array<u32, 64>;
var<workgroup> few: array<u32, 3>;
var<workgroup> tile: array<i32, 100>;

@compute @workgroup_size(8, 4)
fn main(@builtin(workgroup_id) g: vec3<u32>, @builtin(local_invocation_index) i: u32) {
  if (i < 3) { few[i] = i; }
  workgroupBarrier();
  out[g.x * 32 + i] = few[0];
}

@compute @workgroup_size(64)
fn next(@builtin(local_invocation_index) i: u32) { out[i] += u32(tile[i]); }

@compute @workgroup_size(64)
fn plain(@builtin(local_invocation_index) i: u32) { out[i] += 1; }
`))
	if err != nil {
		t.Fatal(err)
	}
	text := zeroWorkgroupMemory(k.Plan().Shader)
	var added []string
	for line := range strings.Lines(text) {
		if !strings.Contains(k.Plan().Shader, line) || strings.Contains(line, "zero") {
			added = append(added, strings.TrimSpace(line))
		}
	}
	want := "for (var zero = index; zero < 3u; zero += 32u) {|w0[zero] = u32();|" +
		"for (var zero = index; zero < 100u; zero += 64u) {|w1[zero] = i32();"
	if got := strings.Join(added, "|"); got != want || strings.Count(text, "workgroupBarrier") != 3 {
		t.Errorf("%s\nin\n%s", got, text)
	}
	if plain := testKernel(t, "matmul").Plan().Shader; zeroWorkgroupMemory(plain) != plain {
		t.Error("a shader without workgroup memory is changed")
	}
}
