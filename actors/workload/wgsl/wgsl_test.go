package wgsl

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const buffers = `//! dispatch main 4 1 1
@group(0) @binding(0) var<storage, read> data: array<u32, 256>;
@group(0) @binding(1) var<storage, read_write> count: array<atomic<u32>, 4>;
@group(0) @binding(2) var<storage, read_write> out: array<u32, 256>;
`

const idle = "@compute @workgroup_size(1) fn main() {}"

const head = buffers + `@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
`

// refused checks that Parse rejects text with an *Error whose Text contains want.
func refused(t *testing.T, text, want string) {
	t.Helper()
	_, err := Parse([]byte(text))
	var refusal *Error
	if !errors.As(err, &refusal) || !errors.Is(err, ErrRefused) || !strings.Contains(refusal.Text, want) {
		t.Errorf("%.300s\n  got  %v\n  want %s", text, err, want)
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		"let x: f32 = 1.5;":                           noFloats,
		"let x = 1.5;":                                noFloats,
		"while (true) {}":                             noLoops,
		"loop {}":                                     noLoops,
		"for (var i: u32 = 0; i < id.x; i++) {}":      "expected a constant",
		"for (var i: u32 = 0; i < 4; i--) {}":         "must count upwards",
		"for (var i: u32 = 4; i < 4; i++) {}":         "never runs",
		"for (var i: u32 = 0; i < 9; i++) { i = 0; }": "cannot be assigned",
		"out[0] = 1;":                                 "two invocations might write",
		"out[id.x / 2] = 1;":                          "must be linear",
		"out[id.x + 1] = 1;":                          "out has 256 elements, but this index ranges from 1 to 256",
		"out[data[id.x]] = 1;":                        "must be linear",
		"out[id.x] = 1; out[255 - id.x] = 1;":         "two invocations might write",
		"out[id.x] = out[id.x ^ 1];":                  "might read an element of out that another one writes",
		"out[id.x] = out[255 - id.x];":                "might read an element of out that another one writes",
		// the index is clamped to 255
		"out[id.x] = out[id.x + 256];":                                "might read an element of out that another one writes",
		"data[id.x] = 1;":                                             "only read_write",
		"let x = count[0];":                                           "atomicLoad(&count[...])",
		"atomicExchange(&count[0], 1);":                               "order of invocations",
		"let x = atomicAdd(&count[0], 1);":                            "is undefined",
		"atomicAdd(&count[0], 1); atomicMax(&count[1], 1);":           "would depend on their order",
		"atomicAdd(&count[0], 1); out[id.x] = atomicLoad(&count[0]);": "both updates and reads",
		"let x = subgroupAdd(id.x);":                                  "is undefined",
		"let x = id.x << 32;":                                         "invalid right operand",
		"let x = id.x / 0;":                                           "invalid right operand",
		"let x = 2147483647i + 1i;":                                   "does not fit",
		"let x = 4294967295 * 4294967295;":                            "does not fit",
		"let x = data[256];":                                          "index 256 is out of bounds",
		"let x: i32 = id.x;":                                          "expected i32, found u32",
		"let x = id.x & 3 == 1;":                                      "requires parentheses",
		"let x = id.x + 1 << 1;":                                      "requires parentheses",
		"let x = id.x > 1 && id.y > 1 || id.z > 1;":                   "requires parentheses",
		"let x = main(id);":                                           "is undefined",
		"let x = extractBits(id.x, 30, 4);":                           "exceed 32 bits",
		"let x = clamp(id.x, 4, 3);":                                  "clamp has a lower bound of 4",
		"storageBarrier();":                                           noStorage,
		"let x = workgroupBarrier();":                                 noBarrier,
		"let x = arrayLength(&out);":                                  "array lengths are fixed",
		"return; let x = 1;":                                          "unreachable code",
		"let min = 1;":                                                "is a reserved name",
		"let é = 1;":                                                  "ASCII",
		"for (var i: u32 = 0; i < 60000; i++) { for (var j: u32 = 0; j < 60000; j++) {} }": "use shorter loops",
		"out[id.x] = id.x" + strings.Repeat(" + 1", 101) + ";":                             "operators are nested too deeply",
		"let x: u32 = 1 << id.x;": "expected u32, found i32",
	} {
		refused(t, head+body+"\n}\n", want)
	}
	var doubled strings.Builder
	doubled.WriteString("fn f0(x: u32) -> u32 { return x * x; }\n")
	for i := range 20 {
		fmt.Fprintf(&doubled, "fn f%d(x: u32) -> u32 { return f%d(x) + f%d(x); }\n", i+1, i, i)
	}
	var long strings.Builder // every call of f is inlined
	long.WriteString("fn f(x: u32) -> u32 { return " + strings.Repeat("extractBits(", 7) + "x" + strings.Repeat(", x, x)", 7) + "; }\n")
	long.WriteString("fn g(x: u32) -> u32 { var y = x; " + strings.Repeat("y = f(y); ", 1500) + "return y; }\n")
	for source, want := range map[string]string{
		"fn f(x: u32) -> u32 { atomicAdd(&count[0], 1); return x; }":                                                                     "only entry points",
		"fn f(x: u32) -> u32 { out[x] = 1; return x; }":                                                                                  "only entry points",
		"fn f(x: u32) -> u32 { var a: array<u32, 2049>; return a[x]; }":                                                                  "more than 8192 bytes of arrays",
		"fn f(x: u32) -> u32 { var a: array<u32, 1025>; return a[x]; } fn g(x: u32) -> u32 { var a: array<u32, 1024>; return a[f(x)]; }": "g and the functions that it calls declare more than",
		"fn f(x: u32) -> u32 { for (var i = 0; i < 2000000000; i++) { for (var j = 0; j < 2000000000; j++) {} } return x; }\n" +
			// the total cost overflows 64 bits
			"fn g(x: u32) -> u32 { return f(x) + f(x) + f(x) + f(x); }\n" + idle: "f may take",
		"const x = data[0];": "expected a constant",
		"fn f(x: u32) -> u32 { return abs(x); } const y = f(1);": "expected a constant",
		long.String() + idle:                                              "too much code to run on a CPU",
		"fn f(x: u32) -> u32 { return f(x); }":                            "is undefined",
		"fn f(x: u32) -> u32 { if (x > 1) { return 1; } }":                "end with a return",
		"fn f(x: u32) -> u32 { return " + strings.Repeat("(", 200) + "x;": "nested too deeply",
		doubled.String():                  "after its calls are inlined",
		"override n: u32 = 4;":            "cannot be changed after validation",
		"var<private> s: array<u32, 64>;": "@binding(3)",
		"enable f16;":                     noExtensions,
		"struct S { x: u32 }":             "buffers must be arrays",
		"/* /* */":                        "unterminated block comment",
		"":                                "there is no entry point main",
	} {
		refused(t, buffers+source, want)
	}
	refused(t, strings.Replace(head, "(64)", "(256)", 1)+"for (var i = 0; i < 150000; i++) {}\n}", "a workgroup of main may take")
	for _, size := range []string{"4 1", "4 1 1 1", "4 0 1", "4 1 65536", "4 1 -1"} {
		refused(t, strings.Replace(head, "4 1 1", size, 1)+"}", "expected '//! dispatch")
	}
	refused(t, strings.Replace(head, "//!", "//", 1)+"}", "how many workgroups")
	refused(t, strings.Repeat(" ", MaxBytes)+"x", "64 KiB")
}

// TestErrorPositions checks that an error gives the position of its cause.
func TestErrorPositions(t *testing.T) {
	for body, want := range map[string]string{
		"  let a = 1.5;":                   "line 7, column 11: 1.5: " + noFloats,
		"\n  out[id.x + 1] = 1;":           "line 8, column 12: out has 256 elements, but this index ranges from 1 to 256",
		"/* \n */ let x = id.x + (2 > 1);": "line 8, column 18: operator + cannot be applied to u32 and bool",
	} {
		if _, err := Parse([]byte(head + body + "\n}\n")); err == nil || err.Error() != want {
			t.Errorf("%s\n  got  %v\n  want %s", body, err, want)
		}
	}
}

func parsed(t *testing.T, text string) *Kernel {
	t.Helper()
	k, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return k
}

func TestAccepted(t *testing.T) {
	for _, body := range []string{
		"out[id.x] = data[data[id.x]];",
		"out[id.x] += 1; out[id.x]--;",
		"atomicAdd(&count[data[id.x]], 1);",
		"let x: u32 = id.x; if (x > 3) { out[x] = x; } else if x == 2 { out[x] = 0; }",
		"for (var i = 0; i < 4; i++) { if (i == 2) { continue; } out[id.x] = u32(i); }",
		"let a = id.x * 2 + 1 > 5 && (id.x & 1) == 0;",
		"// where a comment ends\rout[id.x] = 1;",
	} {
		parsed(t, head+body+"\n}\n")
	}
	for old, other := range map[string]string{
		"vec3<u32>": "vec3u", "@group(0) @binding(0)": "@binding(0) @group(0)", "@compute @workgroup_size(64)": "@workgroup_size(64) @compute",
		"//! dispatch": "\ufeff//! dispatch", "\n": "\r\n",
	} {
		parsed(t, strings.ReplaceAll(head, old, other)+"}")
	}
}

// TestCanonical checks that the canonical shader spells out behaviour on which GPU drivers differ.
func TestCanonical(t *testing.T) {
	for body, want := range map[string]string{
		"let x = data[data[id.x]];":        "b0[min(b0[id.x], 255u)]",
		"let x = id.x << id.y;":            "id.x << (id.y & 31u)",
		"let x = 1 << id.y;":               "let v0: i32 = (1i << (id.y & 31u))",
		"let x = clamp(id.x, id.y, 9);":    "min(max(id.x, id.y), 9u)",
		"let x = i32(id.x) % i32(id.y);":   "remainder(i32(id.x), i32(id.y))",
		"var x: array<i32, 4>;":            "array<i32, 4>()",
		"let reserved: u32 = id.x + 0x10;": "let v0: u32 = (id.x + 16u);",
	} {
		if shader := parsed(t, head+body+"\n}\n").Plan().Shader; !strings.Contains(shader, want) {
			t.Errorf("%s\n  lacks %s:\n%s", body, want, shader)
		}
	}
}

// FuzzParse checks that no source crashes the parser, and that every accepted kernel compiles to a
// twin with a plan.
func FuzzParse(f *testing.F) {
	f.Add(head + "out[id.x] = data[id.x];\n}\n")
	f.Add(head + "for (var i = 0; i < 4; i++) { atomicMin(&count[i], id.x); }\n}\n")
	for seed := range uint64(8) {
		f.Add(SampleText(seed, 0))
		f.Add(SharedText(seed, 0))
	}
	f.Fuzz(func(t *testing.T, text string) {
		k, err := Parse([]byte(text))
		if err != nil {
			if !errors.Is(err, ErrRefused) {
				t.Fatal(err)
			}
			return
		}
		if _, metered, _ := k.Twin(); !bytes.Contains(metered, []byte(Section)) {
			t.Fatal("the twin has no plan")
		}
	})
}

// limit is a condition that bounds a linear expression.
type limit struct {
	form *affine
	bounds
}

func (a *affine) at(values map[*variable]int64) int64 {
	sum := a.base
	for v, factor := range a.terms {
		sum += factor * values[v]
	}
	return sum
}

// TestDisjoint checks by brute force that accesses that are proven disjoint do not collide, and
// that indices stay within their computed ranges.
func TestDisjoint(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	proven, byConditions := 0, 0
	cases := soaktest.Size(1200, 12_000, 60_000)
	for range cases {
		ids := []*variable{{hi: rng.Int64N(4)}, {hi: rng.Int64N(4)}}
		loopVar := &variable{lo: rng.Int64N(3), step: 1 + rng.Int64N(4)}
		loopVar.hi = loopVar.lo + rng.Int64N(3)*loopVar.step
		factors := []int64{rng.Int64N(9), rng.Int64N(9)}
		var accesses []access
		var limits [][]limit
		for range 1 + rng.IntN(2) {
			a := &affine{rng.Int64N(5) * []int64{1, 1, 4, 12}[rng.IntN(4)], map[*variable]int64{loopVar: rng.Int64N(5)}}
			for i, id := range ids {
				a.terms[id] = factors[i]
			}
			var met []limit
			var k *constraints
			for range rng.IntN(4) {
				l := limit{&affine{rng.Int64N(5) - 2, map[*variable]int64{}}, bounds{lo: rng.Int64N(20) - 4}}
				l.hi = l.lo + rng.Int64N(9)
				for i, v := range append(ids, loopVar) {
					if l.form.terms[v] = rng.Int64N(7) - 3; rng.IntN(2) == 0 {
						l.form.terms[v] = append(factors, 0)[i]
					}
				}
				if rng.IntN(3) == 0 {
					l.form.terms = map[*variable]int64{loopVar: 1}
				}
				met = append(met, l)
				k = k.addIfSatisfiable((&affine{}).plus(l.form, 1), l.bounds)
			}
			limits = append(limits, met)
			accesses = append(accesses, access{(&affine{}).plus(a, 1), k})
		}
		provenDisjoint := disjoint(accesses, ids)
		if provenDisjoint {
			proven++
			unconstrained := slices.Clone(accesses)
			for i := range unconstrained {
				unconstrained[i].constraints = nil
			}
			if !disjoint(unconstrained, ids) {
				byConditions++
			}
		}
		owner := map[int64][2]int64{}
		for x := range ids[0].hi + 1 {
			for y := range ids[1].hi + 1 {
				for n, s := range accesses {
					for i := loopVar.lo; i <= loopVar.hi; i += loopVar.step {
						values := map[*variable]int64{ids[0]: x, ids[1]: y, loopVar: i}
						if slices.ContainsFunc(limits[n], func(l limit) bool { at := l.form.at(values); return at < l.lo || at > l.hi }) {
							continue
						}
						at := s.index.at(values)
						if lo, hi := s.constraints.span(s.index); at < lo || at > hi {
							t.Fatalf("index %d is outside the computed range %d to %d: %+v, %+v", at, lo, hi, s, limits[n])
						}
						if other, ok := owner[at]; provenDisjoint && ok && other != [2]int64{x, y} {
							t.Fatalf("invocations %v and %v both access element %d: ids %+v %+v, loop variable %+v, %+v, %+v", other, [2]int64{x, y}, at, ids[0], ids[1], loopVar, accesses, limits)
						}
						owner[at] = [2]int64{x, y}
					}
				}
			}
		}
	}
	if proven < cases/60 || byConditions < cases/60 {
		t.Errorf("only %d cases were proven disjoint, %d of them by using conditions", proven, byConditions)
	}
}

// TestMutations mutates the tokens of valid kernels. Unlike random bytes, the results get past the
// scanner.
func TestMutations(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	rng := rand.New(rand.NewPCG(seed, 0))
	admitted := 0
	for range 300 {
		source := []func(seed, try uint64) string{SampleText, SharedText}[rng.IntN(2)]
		s := &scanner{text: source(rng.Uint64N(50), 0), line: 1}
		tokens := s.all()
		for range rng.IntN(4) { // a quarter of the kernels are not mutated
			from, to := rng.IntN(len(tokens)), rng.IntN(len(tokens))
			switch rng.IntN(3) {
			case 0:
				tokens[to] = tokens[from]
			case 1:
				tokens = slices.Delete(tokens, to, min(to+1+rng.IntN(3), len(tokens)))
			case 2:
				tokens = slices.Insert(tokens, to, slices.Clone(tokens[from:min(from+1+rng.IntN(9), len(tokens))])...)
			}
		}
		var text strings.Builder
		for _, n := range s.directives {
			text.WriteString("//! " + n.text + "\n")
		}
		for _, word := range tokens {
			text.WriteString(word.text + " ")
		}
		k, err := Parse([]byte(text.String()))
		if err == nil {
			admitted++
			k.Twin()
		} else if !errors.Is(err, ErrRefused) {
			t.Fatalf("seed %d: %v\n%s", seed, err, text.String())
		}
	}
	if admitted < 20 {
		t.Errorf("seed %d: only %d kernels were accepted", seed, admitted)
	}
}
