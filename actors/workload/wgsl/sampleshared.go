package wgsl

import (
	"fmt"
	"math/rand/v2"
)

// SharedText returns random source that is usually a valid kernel with barriers. Its workgroups are
// larger than the number of invocations that a GPU runs in lockstep, so a driver that omits a
// barrier or does not zero workgroup memory produces different results.
func SharedText(seed, try uint64) string {
	r := &sampler{randomSource: rand.New(rand.NewPCG(seed, try))}
	size := [][3]int{{128, 1, 1}, {16, 8, 1}, {4, 32, 1}, {8, 4, 4}}[r.IntN(4)]
	fmt.Fprintf(r, `//! dispatch main 2 2 1
@group(0) @binding(0) var<storage, read> data: array<u32, 64>;
@group(0) @binding(1) var<storage, read_write> result: array<i32, 1024>;
var<workgroup> tile: array<i32, 512>;
var<workgroup> words: array<u32, 300>;
@compute @workgroup_size(%d, %d, %d)
fn main(@builtin(global_invocation_id) id: vec3<u32>, @builtin(local_invocation_id) at: vec3<u32>, @builtin(local_invocation_index) index: u32) {
  var own: array<i32, 8>;
  var sum: i32 = 1;
  let x: i32 = i32(data[id.x]);
`, size[0], size[1], size[2])
	r.names = map[string][]string{"i32": {"x", "sum"}, "u32": {"index", "at.x", "id.y"}}
	r.exchange(2, "  ")
	fmt.Fprintf(r, "  let to = ((id.z * %du + id.y) * %du + id.x) * 2u;\n", size[1]*2, size[0]*2)
	r.WriteString("  result[to] = sum;\n  result[to + 1u] = tile[index] ^ i32(words[index]) ^ own[sum];\n}\n")
	return r.String()
}

// exchange generates code in which invocations exchange values. It alternates between two phases
// that are separated by barriers: in the first, all invocations read workgroup memory, and in the
// second, each writes only its own elements.
func (r *sampler) exchange(depth int, indent string) {
	for range 1 + r.IntN(2) {
		if depth > 0 && r.IntN(2) == 0 {
			r.next++
			k := fmt.Sprintf("k%d", r.next)
			fmt.Fprintf(r, "%sfor (var %s = 0u; %s < %du; %s++) {\n", indent, k, k, 1+r.IntN(3), k)
			outer := r.names
			r.names = map[string][]string{"i32": append([]string{}, outer["i32"]...), "u32": append([]string{k}, outer["u32"]...)}
			r.exchange(depth-1, indent+"  ")
			r.names = outer
			fmt.Fprintf(r, "%s}\n", indent)
		}
		r.arrays = map[string]string{"i32": "tile", "u32": "words"}
		r.body(1, indent)
		fmt.Fprintf(r, "%sworkgroupBarrier();\n", indent)
		r.arrays = map[string]string{"i32": "own", "u32": "data"}
		switch r.IntN(4) {
		case 0:
			fmt.Fprintf(r, "%stile[index * 4u + %du] = %s;\n", indent, r.IntN(4), r.value("i32", 3))
		case 1:
			r.next++
			fmt.Fprintf(r, "%sfor (var i%d = 0u; i%d < 4u; i%d++) { tile[i%d * 128u + index] = %s; }\n", indent, r.next, r.next, r.next, r.next, r.value("i32", 2))
		case 2:
			r.arrays["i32"] = "tile"
			fmt.Fprintf(r, "%swords[index * 2u + %du] = %s;\n", indent, r.IntN(45), r.value("u32", 3))
		case 3:
			r.arrays["u32"] = "words"
			fmt.Fprintf(r, "%sif %s { tile[index] += %s; }\n", indent, r.boolExpression(1), r.value("i32", 3))
		}
		fmt.Fprintf(r, "%sworkgroupBarrier();\n", indent)
	}
}
