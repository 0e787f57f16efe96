package gpu

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

func testKernel(t *testing.T, name string) *wgsl.Kernel {
	t.Helper()
	text, err := os.ReadFile("../../../actors/workload/wgsl/testdata/" + name + ".wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Read finds the plan in a kernel's twin, and none in a truncated module.
func TestRead(t *testing.T) {
	k := testKernel(t, "tiles")
	_, module, _ := k.Twin()
	got := Read(module)
	if got == nil || got.Input() != k.Input() || got.Output() != k.Output() || got.Cost != k.Cost() || got.Shader != k.Plan().Shader {
		t.Fatalf("Read returned %+v", got)
	}
	for range 1000 {
		if Read(module[:rand.IntN(len(module))]) != nil {
			t.Fatal("Read found a kernel in a truncated module")
		}
	}
}

// Plans that module validation would not have written are rejected.
func TestHostilePlans(t *testing.T) {
	_, module, _ := testKernel(t, "reduce").Twin()
	for name, spoil := range map[string]func(*wgsl.Plan){
		"no buffers":        func(p *wgsl.Plan) { p.Buffers = nil },
		"an empty buffer":   func(p *wgsl.Plan) { p.Buffers[0].Bytes = 0 },
		"half a word":       func(p *wgsl.Plan) { p.Buffers[0].Bytes++ },
		"a buffer of 4 GiB": func(p *wgsl.Plan) { p.Buffers[0].Bytes = 1<<32 - 4 },
		"too much memory": func(p *wgsl.Plan) {
			p.Buffers[0].Bytes, p.Buffers[1].Bytes = wgsl.MaxBuffer, wgsl.MaxBuffer
		},
		"a read-only result buffer":              func(p *wgsl.Plan) { p.Buffers[2].Write = false },
		"no passes":                              func(p *wgsl.Plan) { p.Passes = nil },
		"no workgroups":                          func(p *wgsl.Plan) { p.Passes[0].Groups[1] = 0 },
		"2^32 workgroups":                        func(p *wgsl.Plan) { p.Passes[0].Groups[0] = 1<<32 - 1 },
		"a workgroup of size 0":                  func(p *wgsl.Plan) { p.Passes[0].Size = 0 },
		"a pass that costs more than the kernel": func(p *wgsl.Plan) { p.Passes[0].Cost = p.Cost + 1 },
		"excessive cost":                         func(p *wgsl.Plan) { p.Cost = 1 << 63 },
		"no shader":                              func(p *wgsl.Plan) { p.Shader = "" },
	} {
		plan := Read(module).Plan
		if text, _ := json.Marshal(plan); parse(text) == nil {
			t.Fatal("the unmodified plan was rejected")
		}
		spoil(&plan)
		if text, _ := json.Marshal(plan); parse(text) != nil {
			t.Errorf("%s: the plan was accepted", name)
		}
	}
}

// For any capacities, the boxes contain every workgroup exactly once.
func TestSplitWorkgroups(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		side := rapid.Uint32Range(1, 9)
		groups := [3]uint32{side.Draw(t, "x"), side.Draw(t, "y"), side.Draw(t, "z")}
		seen := map[[3]uint32]bool{}
		for p := range splitWorkgroups(groups, func() float64 { return rapid.Float64Range(0, 200).Draw(t, "capacity") }) {
			for x := range p.size[0] {
				for y := range p.size[1] {
					for z := range p.size[2] {
						at := [3]uint32{p.at[0] + x, p.at[1] + y, p.at[2] + z}
						if seen[at] || at[0] >= groups[0] || at[1] >= groups[1] || at[2] >= groups[2] {
							t.Fatalf("workgroup %v of box %v is repeated or out of range", at, p)
						}
						seen[at] = true
					}
				}
			}
		}
		if len(seen) != int(groupCount(groups)) {
			t.Fatalf("covered %d workgroups of the grid %v", len(seen), groups)
		}
	})
}

// Each entry point zeroes the arrays that it uses, directly or through other functions, and no
// others.
func TestZeroWorkgroupMemory(t *testing.T) {
	k, err := wgsl.Parse([]byte(`//! dispatch main 2 1 1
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
		t.Error("a shader without workgroup memory was changed")
	}
}
