package wgsl

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// limited is the start of a kernel that has more invocations than its result has elements.
const limited = `//! dispatch main 3 2 1
@group(0) @binding(0) var<storage, read> data: array<u32, 64>;
@group(0) @binding(1) var<storage, read_write> out: array<u32, 70>;
var<workgroup> tile: array<u32, 32>;
@compute @workgroup_size(8, 4)
fn main(@builtin(global_invocation_id) id: vec3<u32>, @builtin(local_invocation_id) at: vec3<u32>, @builtin(workgroup_id) group: vec3<u32>, @builtin(local_invocation_index) i: u32) {
`

func TestConditionsAccepted(t *testing.T) {
	for _, body := range []string{
		"if (i == 0) { out[group.y * 3 + group.x] = 1; }",
		"if (i == 0 && group.x == 2 && group.y == 1) { out[5] = out[6]; out[6] = 1; }",
		"if (id.x == 9 && id.y == 4) { out[5] = out[data[0]]; }", // a single invocation cannot race
		"if (id.x < 10 && id.y < 7) { out[id.y * 10 + id.x] = 1; }",
		"if (id.x >= 10 || id.y >= 7) { return; } out[id.y * 10 + id.x] = 1;",
		"if (id.x >= 10) { return; } else if (7 <= id.y) { return; } else { out[id.y * 10 + id.x] = 1; }",
		"if (!(id.x < 10 && id.y < 7)) { } else { out[id.y * 10 + id.x] += 1; }",
		"let x = id.x * 2; if (x + 1 <= 20 && id.y == 0) { out[x] = 1; out[x + 1] = 1; }",
		"for (var k = 0u; k < 9; k++) { let to = (id.y * 24 + id.x) * 9 + k; if (to > 69) { break; } out[to] = 1; }",
		"for (var k = 0u; k < 9; k++) { if (id.y * 216 + id.x * 9 + k > 69) { continue; } out[id.y * 216 + id.x * 9 + k] = 1; }",
		"if (i32(id.x) - 10 < 0 && id.y == 3) { out[id.x] = 1; }",
		"if (i != 0) { return; } out[group.y * 3 + group.x] = 1;",
		"if (i < 16) { tile[i] += tile[i + 16]; } workgroupBarrier(); if (i < 5) { tile[i] += tile[i + 5]; }",
		"if (i > 0) { return; } for (var k = 1; k < 32; k++) { tile[0] += tile[k]; } out[group.y * 3 + group.x] = tile[data[0]];",
	} {
		parsed(t, limited+body+"\n}\n")
	}
}

func TestConditionsRefused(t *testing.T) {
	for body, want := range map[string]string{
		"if (id.x < 10) { } out[id.y * 24 + id.x] = 1;":                     "this index ranges from 0 to 191",
		"if (id.x < 10) { out[id.y * 10 + id.x] = 1; } ":                    "this index ranges from 0 to 79",
		"if (id.x < 10 || id.y < 7) { out[id.y * 10 + id.x] = 1; }":         "out has 70 elements",
		"if (id.x < 11 && id.y < 5) { out[id.y * 10 + id.x] = 1; }":         "two invocations might write",
		"if (id.x < 10 && id.y < 7) { return; } out[id.y * 10 + id.x] = 1;": "out has 70 elements",
		// group.y is unconstrained
		"if (i == 0) { out[group.x] = 1; }":                                                       "two invocations might write",
		"if (i == 0) { out[0] = 1; }":                                                             "two invocations might write",
		"if (i < 2) { out[group.y * 3 + group.x] = 1; }":                                          "two invocations might write",
		"if (i != 0) { out[group.y * 3 + group.x] = 1; }":                                         "two invocations might write",
		"if (id.x == 0 && id.y == 0) { out[0] = 1; } if (id.x == 1 && id.y == 0) { out[0] = 2; }": "two invocations might write",
		// a var could be reassigned
		"var zero = i; if (zero == 0) { out[group.y * 3 + group.x] = 1; }":                                         "two invocations might write",
		"if (id.x - 1 < 10 && id.y == 0) { out[id.x + 60] = 1; }":                                                  "this index ranges from 60 to 83", // 0 - 1 is 2^32 - 1
		"if (id.x * 1073741824 < 1 && id.y == 0) { out[id.x + 60] = 1; }":                                          "this index ranges from 60 to 83", // 4 * 2^30 is 0
		"if (id.x - id.y == 0) { out[id.x] = 1; } out[id.x] = 2;":                                                  "two invocations might write",
		"for (var k = 0u; k < 9; k++) { if (k == 8) { break; } } if (i == 0) { out[group.x * 40 + group.y] = 1; }": "this index ranges from 0 to 81",
		"if (i < 16) { tile[i] += tile[i + 15]; }":                                                                 "one invocation might read",
		"if (i < 16) { tile[i] = 1; } tile[i + 16] = 1;":                                                           "tile has 32 elements",
	} {
		refused(t, limited+body+"\n}\n", want)
	}
}

// guards pairs an index with a condition under which a store to it is valid.
var guards = [][2]string{
	{"group.y * 3 + group.x", "i == 0"},
	{"id.y * 10 + id.x", "id.x < 10 && id.y < 7"},
	{"id.y * 24 + id.x", "id.y * 24 + id.x < 70"},
	{"id.x + 60", "id.x <= 9 && 2 == id.y"},
	{"id.x * 2 + at.y", "id.x * 2 + 1 < 48 && id.y < 2"},
	{"i * 2", "i < 35 && id.x + id.y - i == 0"},
	{"7", "id.x == 9 && id.y < 1"},
}

// condition returns the guard's condition, a variant of it with other constants, or a random
// condition. Some conditions wrap around.
func (r *sampler) condition(depth int, guard [2]string) string {
	if depth > 0 && r.IntN(2) == 0 {
		return fmt.Sprintf("(%s %s %s)", r.condition(depth-1, guard), r.pick("&&", "&&", "||"), r.condition(depth-1, guard))
	}
	if r.IntN(2) == 0 {
		if r.IntN(4) == 0 {
			return "(" + strings.NewReplacer("0", "1", "1", "2", "7", r.pick("6", "8"), " < ", r.pick(" <= ", " != ")).Replace(guard[1]) + ")"
		}
		return "(" + guard[1] + ")"
	}
	value := r.pick("("+guard[0]+")", "i", "id.x", "id.y", "group.x", "(id.x + id.y)")
	switch op, limit := r.pick("==", "<", "<", "<=", ">", ">=", "!="), r.pick("0", "1", "5", "7", "10", "69"); r.IntN(4) {
	case 0:
		return fmt.Sprintf("(%s - %du %s %s)", value, 1+r.IntN(9), op, limit)
	case 1:
		return fmt.Sprintf("(id.x * %s %s %s)", r.pick("2", "3", "1073741824", "4294967295"), op, limit)
	case 2:
		return fmt.Sprintf("(i32(%s) - %d %s %d)", value, r.IntN(9), op, r.IntN(9)-4)
	default:
		return fmt.Sprintf("(%s %s %s)", value, op, limit)
	}
}

// guarded generates one or two stores that are enclosed or preceded by conditions.
func (r *sampler) guarded() string {
	guard := guards[r.IntN(len(guards))]
	index, jump := guard[0], "return"
	inLoop := r.IntN(4) == 0
	if inLoop {
		index, jump = r.pick(index, index+" + k"), r.pick("return", "continue", "break")
		fmt.Fprintf(r, "for (var k = %du; k < %du; k += %du) {\n", r.IntN(2), 2+r.IntN(4), 1+r.IntN(3))
	}
	for range 1 + r.IntN(2) {
		name := r.pick("out", "out", "out", "tile")
		store := fmt.Sprintf("%s[%s] %s= %s;", name, index, r.pick("", "+"), r.pick("1", "data[i]", name+"["+index+" + 16]"))
		switch r.IntN(5) {
		case 0:
			fmt.Fprintf(r, "if !%s { %s; }\n%s\n", r.condition(1, guard), jump, store)
		case 1:
			fmt.Fprintf(r, "if !%s { } else { %s }\n", r.condition(1, guard), store)
		case 2:
			fmt.Fprintf(r, "if %s { if %s { %s } }\n", r.condition(1, guard), r.condition(1, guard), store)
		default:
			fmt.Fprintf(r, "if %s { %s }\n", r.condition(1, guard), store)
		}
	}
	if inLoop {
		r.WriteString("}\n")
	}
	return r.String()
}

// TestGuardedStoresHaveNoRaces generates kernels that are accepted only because of their
// conditions, and checks that their stores stay in bounds and do not race.
func TestGuardedStoresHaveNoRaces(t *testing.T) {
	t.Parallel()
	seeds, needed := soaktest.Size(100, 750, 3000), 0
	for seed := range uint64(seeds) {
		r := &sampler{randomSource: rand.New(rand.NewPCG(seed, 0))}
		text := limited + r.guarded() + "}\n"
		k, err := Parse([]byte(text))
		if err != nil {
			continue
		}
		if _, err := Parse([]byte(unconditional(text))); err == nil {
			continue
		}
		needed++
		if race := findRace(k, seed); race != nil {
			t.Fatalf("seed %d: %v\n%s", seed, race, text)
		}
	}
	if needed < seeds/10 {
		t.Errorf("only %d kernels were accepted because of their conditions", needed)
	}
}

// unconditional replaces every condition in text with one that implies no constraints.
func unconditional(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		for line != "" {
			before, rest, ok := strings.Cut(line, "if ")
			b.WriteString(before)
			if ok {
				b.WriteString("if (data[0] == 0) ")
				rest = rest[strings.Index(rest, "{"):]
			}
			line = rest
		}
	}
	return b.String()
}
