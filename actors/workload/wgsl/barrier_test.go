package wgsl

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the golden files")

// shared is the start of a kernel with workgroup memory. The first statement after it is on line 9.
const shared = `//! dispatch main 2 1 1
@group(0) @binding(0) var<storage, read> data: array<u32, 64>;
@group(0) @binding(1) var<storage, read_write> out: array<u32, 128>;
var<workgroup> tile: array<u32, 64>;
var<workgroup> other: array<i32, 128>;
fn peek(x: u32) -> u32 { return tile[x]; }
@compute @workgroup_size(8, 8)
fn main(@builtin(global_invocation_id) id: vec3<u32>, @builtin(local_invocation_id) at: vec3<u32>, @builtin(local_invocation_index) i: u32) {
`

func TestBarrierRefusals(t *testing.T) {
	const left = "would skip a later barrier"
	for body, want := range map[string]string{
		"if (i < 4) { workgroupBarrier(); }":                                                         "9:14 a barrier is not allowed inside an if",
		"if (i < 4) { } else if (i < 5) { } else {\nworkgroupBarrier(); }":                           "10:1 a barrier is not allowed inside an if",
		"if (i < 4) { for (var k = 0; k < 4; k++) { workgroupBarrier(); } }":                         "9:44 a barrier is not allowed inside an if",
		"if (i < 4) { return; } workgroupBarrier();":                                                 "9:14 " + left,
		"for (var k = 0; k < 4; k++) { workgroupBarrier(); if (i < 4) { return; } }":                 "9:64 " + left,
		"for (var k = 0; k < 4; k++) { if (i < 4) { break; } workgroupBarrier(); }":                  "9:44 " + left,
		"for (var k = 0; k < 4; k++) { workgroupBarrier(); if (i < 4) { continue; } }":               "9:64 " + left,
		"for (var k = 0; k < 4; k++) { for (var l = 0; l < 4; l++) { workgroupBarrier(); } break; }": "9:83 " + left,
		"let x = workgroupBarrier();":                                                                "9:9 " + noBarrier,
		"workgroupBarrier(1);":                                                                       `9:18 expected ")"`,
		"tile[0] = 1;":                                                                               "9:6 two invocations might write the same element of tile",
		"tile[at.x] = 1;":                                                                            "9:6 two invocations might write",
		"tile[i] = 1;\ntile[63 - i] = 1;":                                                            "10:9 two invocations might write",
		"tile[i] = tile[i ^ 1];":                                                                     "9:6 one invocation might read an element of tile that another one writes",
		"tile[i] = tile[i + 64];":                                                                    "9:6 one invocation might read an element of tile that another one writes",
		"tile[i] = 1; let x = tile[0];":                                                              "9:27 one invocation might read",
		"tile[i] = 1;\n  let x = peek(i);":                                                           "10:11 one invocation might read",
		"tile[i] = 1; workgroupBarrier(); let x = tile[0]; tile[i] = 1;":                             "9:56 one invocation might read",
		"tile[data[i]] = 1;":                                                                         "9:11 the index of a write to tile must be linear",
		"tile[i + 1] = 1;":                                                                           "9:8 tile has 64 elements, but this index ranges from 1 to 64",
		// The end of one iteration shares an interval with the start of the next, and with the code
		// after the loop.
		"for (var k = 0; k < 4; k++) { tile[i] = 1; workgroupBarrier(); let x = tile[0]; }":                                 "9:36 one invocation might read",
		"for (var k = 0; k < 4; k++) { for (var l = 0; l < 4; l++) { tile[i] = 1; workgroupBarrier(); } let x = tile[0]; }": "9:66 one invocation might read",
		"for (var k = 0; k < 4; k++) { workgroupBarrier(); tile[i] = 1; }\nlet x = tile[0];":                                "10:14 one invocation might read",
		"let x = tile[0]; for (var k = 0; k < 4; k++) { tile[i] = 1; workgroupBarrier(); }":                                 "9:53 one invocation might read",
	} {
		place, _, _ := strings.Cut(want, " ")
		_, err := Parse([]byte(shared + body + "\n}\n"))
		e, ok := err.(*Error)
		if !ok || fmt.Sprintf("%d:%d", e.Line, e.Column) != place || !strings.Contains(e.Text, strings.TrimPrefix(want, place+" ")) {
			t.Errorf("%s\n  got  %v\n  want %s", body, err, want)
		}
	}
	for source, want := range map[string]string{
		"fn f(x: u32) -> u32 { workgroupBarrier(); return x; }":                         "a barrier is allowed only in an entry point",
		"var<workgroup> s: array<u32, 64>; fn f(x: u32) -> u32 { s[x] = 1; return x; }": "only entry points",
		"var<workgroup> s: array<u32, 4097>;":                                           "s has 16388 bytes; the limit on workgroup memory is 16384",
		"var<workgroup> s: array<atomic<u32>, 4>;":                                      "an array of i32 or u32",
		"var<workgroup> s: u32;":                                                        "an array of i32 or u32",
		"var<workgroup> s: array<u32, 4093>; var<workgroup> r: array<u32, 4>; fn f(x: u32) -> u32 { return s[x]; } @compute @workgroup_size(1) fn main() { r[0] = f(1); }": "main uses 16400 bytes",
	} {
		refused(t, buffers+source, want)
	}
}

func TestBarriersAccepted(t *testing.T) {
	for _, body := range []string{
		"tile[i] = 1; workgroupBarrier(); out[id.y * 16 + id.x] = 0; let x = peek(tile[data[i]]);",
		"tile[i] = 1; tile[i] += 2; out[id.y * 16 + id.x] = tile[at.y * 8 + at.x];",
		"for (var k = 0; k < 4; k++) { tile[i] = 1; workgroupBarrier(); let x = tile[0]; workgroupBarrier(); }",
		"for (var k = 0; k < 1; k++) { tile[i] = 1; workgroupBarrier(); let x = tile[0]; }", // no second iteration
		"for (var k = 0; k < 4; k++) { tile[i] = 1; workgroupBarrier(); } let x = tile[0];",
		"for (var k = 0u; k < 2; k++) { other[k * 64 + i] = 1; } workgroupBarrier(); if (i < 4) { return; } out[id.y * 16 + id.x] = 1;",
		"for (var k = 0; k < 2; k++) { workgroupBarrier(); for (var l = 0; l < 2; l++) { if (l == 1) { break; } continue; } }",
		"other[i * 2] = 1; other[i * 2 + 1] = 1; let x = tile[0];",
		"other[i] = 1; other[i + 64] = other[i];",
		"for (var k = 0u; k < 16; k += 8) { other[(k + at.y) * 8 + at.x] = 1; }",
		"other[at.y * 16 + at.x] = 1; other[at.y * 16 + at.x + 8] = 1;",
	} {
		parsed(t, shared+body+"\n}\n")
	}
}

// findRace interprets a kernel and returns the interpreter's panic value if it finds a data race,
// or nil.
func findRace(k *Kernel, seed uint64) (race any) {
	defer func() { race = recover() }()
	interpret(k, make([]byte, k.Input()), rand.New(rand.NewPCG(seed, 1)))
	return nil
}

// TestAcceptedKernelsHaveNoRaces generates kernels with random accesses to workgroup memory, and
// checks that the interpreter finds no race in those that Parse accepts.
func TestAcceptedKernelsHaveNoRaces(t *testing.T) {
	t.Parallel()
	seeds, admitted := soaktest.Size(100, 1000, 3000), 0
	for seed := range uint64(seeds) {
		d := &sampler{randomSource: rand.New(rand.NewPCG(seed, 0))}
		var write func(depth int, loopVar string)
		write = func(depth int, loopVar string) {
			for range 1 + d.IntN(3) {
				at := func() string {
					return d.pick("i", "i", "i", "i * 2", "i * 2 + 1", "i + 1", "at.y * 8 + at.x", "at.x * 4 + at.y", "at.x", "i + "+loopVar, "i * 2 + "+loopVar, loopVar+" * 32 + i", "5")
				}
				switch d.IntN(7) {
				case 0, 1:
					d.WriteString("workgroupBarrier();\n")
				case 2, 3:
					fmt.Fprintf(d, "tile[%s] = %s;\n", at(), d.pick("1", "tile["+at()+"]", "tile[data[i]]"))
				case 4:
					fmt.Fprintf(d, "sum += tile[%s];\n", at())
				case 5:
					fmt.Fprintf(d, "if (%s) { tile[%s] %s; }\n", d.pick("i < 3", "i < 8", "i == 0", "i > 7", "at.x == 1 && at.y < 2", "i + "+loopVar+" < 4"), at(), d.pick("+= 1", "= tile["+at()+" + 8]"))
				case 6:
					if depth > 0 {
						d.next++
						k := fmt.Sprintf("k%d", d.next)
						fmt.Fprintf(d, "for (var %s = 0u; %s < %du; %s++) {\n", k, k, 1+d.IntN(3), k)
						write(depth-1, k)
						d.WriteString("}\n")
					}
				}
			}
		}
		d.WriteString("var sum = 0u;\n")
		write(2, "0")
		text := strings.Replace(shared, "(8, 8)", "(4, 4)", 1) + d.String() + "out[id.x + id.y * 8] = sum;\n}\n"
		k, err := Parse([]byte(text))
		if err != nil {
			continue
		}
		admitted++
		if race := findRace(k, seed); race != nil {
			t.Fatalf("seed %d: %v\n%s", seed, race, text)
		}
	}
	if admitted < seeds/10 {
		t.Errorf("only %d kernels were accepted", admitted)
	}
	text, err := os.ReadFile("testdata/tiles.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	for _, left := range []int{2, 4} { // indices of the barriers in the loop
		k := parsed(t, string(text))
		k.passes[0].groups = [3]uint32{1, 1, 1}
		loop := k.passes[0].body[1]
		loop.body = slices.Delete(slices.Clone(loop.body), left, left+1)
		if race := fmt.Sprint(findRace(k, 0)); !strings.Contains(race, "race on") {
			t.Errorf("without the barrier at statement %d: got %s, want a race", left, race)
		}
	}
}

// TestSharedSamples interprets random kernels and compares the results with a golden file. The
// sandbox tests check their twins against the same file.
func TestSharedSamples(t *testing.T) {
	t.Parallel()
	const all = 40
	seeds := soaktest.Size(1, 8, all)
	if *rewrite {
		seeds = all
	}
	var got strings.Builder
	for seed := range uint64(seeds) {
		k, input := SampleShared(seed)
		fmt.Fprintf(&got, "%d %x\n", seed, sha256.Sum256(interpret(k, input, rand.New(rand.NewPCG(seed, 2)))))
	}
	const file = "testdata/shared.txt"
	if *rewrite {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil || bytes.Count(want, []byte("\n")) != all || !strings.HasPrefix(string(want), got.String()) {
		t.Errorf("the results of the random kernels differ from the golden file (read error: %v); their hashes are now:\n%s", err, got.String())
	}
}
