package wgsl

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// The numbers of kernels that Samples returns, without and with workgroup memory.
const (
	plainSamples  = 8
	sharedSamples = 4
)

// Samples returns the kernels that test a GPU, each with an input. They are the same in every
// process.
func Samples() iter.Seq2[*Kernel, []byte] {
	return func(yield func(*Kernel, []byte) bool) {
		for seed := range uint64(plainSamples + sharedSamples) {
			draw := Sample
			if seed >= plainSamples {
				draw = SampleShared
			}
			if !yield(draw(seed)) {
				return
			}
		}
	}
}

// Sample returns a random kernel of nested arithmetic, loops and look-ups, and an input for it. The
// same seed always gives the same result. A GPU is given kernels only if its results for the
// samples equal those of their WebAssembly modules.
func Sample(seed uint64) (*Kernel, []byte) { return sample(seed, SampleText) }

// SampleShared is like Sample, but the kernel's invocations exchange values through workgroup
// memory and barriers.
func SampleShared(seed uint64) (*Kernel, []byte) { return sample(seed, SharedText) }

func sample(seed uint64, text func(seed, try uint64) string) (*Kernel, []byte) {
	for try := uint64(0); ; try++ {
		k, err := Parse([]byte(text(seed, try)))
		if err != nil {
			continue // The random source is invalid, for example because it divides by a constant zero.
		}
		input := make([]byte, k.Input())
		d := rand.New(rand.NewPCG(seed, try))
		for i := range input {
			input[i] = byte(d.Uint32())
		}
		return k, input
	}
}

// randomSource is the part of a seeded random number generator that sampler uses.
type randomSource interface {
	IntN(n int) int
	Uint32() uint32
}

// sampler generates random kernel source.
type sampler struct {
	randomSource
	strings.Builder
	names  map[string][]string // readable variables, by type
	arrays map[string]string   // readable array for each type
	next   int                 // counter for unique names
	calls  bool                // whether helper functions may be called
}

// SampleText returns random source that is usually a valid kernel.
func SampleText(seed, try uint64) string {
	r := &sampler{randomSource: rand.New(rand.NewPCG(seed, try)), arrays: map[string]string{"i32": "own", "u32": "data"}}
	r.WriteString(`//! dispatch first 2 1 1
//! dispatch second 4 1 2
@group(0) @binding(0) var<storage, read> data: array<u32, 64>;
@group(0) @binding(1) var<storage, read_write> sums: array<atomic<u32>, 8>;
@group(0) @binding(2) var<storage, read_write> between: array<i32, 64>;
@group(0) @binding(3) var<storage, read_write> result: array<i32, 320>;
`)
	for _, kind := range []string{"i32", "u32"} {
		r.names = map[string][]string{"i32": {"a"}, "u32": {"b"}}
		fmt.Fprintf(r, "fn help_%s(a: i32, b: u32) -> %s {\n  var own: array<i32, 8>;\n  var sum: i32 = a;\n", kind, kind)
		r.body(1, "  ")
		fmt.Fprintf(r, "  return %s(sum);\n}\n", kind)
	}
	r.calls = true
	r.entry("first", "32", "let y: u32 = data[id.x];\n  let x: i32 = i32(data[id.x ^ 21u]);",
		"between[id.x] = sum;\n  atomic"+r.pick("Add", "Sub", "Min", "Max", "And", "Or", "Xor")+"(&sums[own[sum]], u32(sum));")
	r.entry("second", "4, 2", "let x: i32 = between[(id.x * 4u) + id.y];\n  let y: u32 = atomicLoad(&sums[id.x & 7u]);",
		"let at: u32 = (((id.z * 16u) + id.x) * 2u + id.y) * 5u;\n  for (var i = 0u; i < 3u; i++) { result[at + i] = own[i] ^ own[i + 4u]; }\n"+
			"  result[at + 3u] = sum;\n  result[at + 4u] += sum;")
	return r.String()
}

func (r *sampler) entry(name, size, before, after string) {
	r.names = map[string][]string{"i32": {"x", "sum"}, "u32": {"id.x", "y"}}
	fmt.Fprintf(r, "@compute @workgroup_size(%s)\nfn %s(@builtin(global_invocation_id) id: vec3<u32>) {\n", size, name)
	fmt.Fprintf(r, "  var own: array<i32, 8>;\n  var sum: i32 = 1;\n  %s\n", before)
	r.body(2, "  ")
	fmt.Fprintf(r, "  %s\n}\n", after)
}

func (r *sampler) pick(list ...string) string { return list[r.IntN(len(list))] }

func (r *sampler) literal(kind string) string {
	n := []uint32{0, 1, 2, 3, 7, 31, 32, 33, 127, 128, 255, 65535, 1 << 30, 1<<31 - 1}[r.IntN(14)]
	if r.IntN(3) == 0 {
		n = r.Uint32() >> 1
	}
	if kind == "i32" {
		return fmt.Sprintf("%s%di", r.pick("", "-"), n)
	}
	return fmt.Sprintf("%du", n)
}

func (r *sampler) boolExpression(depth int) string {
	if depth > 0 && r.IntN(4) == 0 {
		return fmt.Sprintf("(%s %s %s)", r.boolExpression(depth-1), r.pick("&&", "||"), r.boolExpression(depth-1))
	}
	kind := r.pick("i32", "u32")
	return fmt.Sprintf("(%s %s %s)", r.value(kind, depth-1), r.pick("<", ">", "<=", ">=", "==", "!="), r.value(kind, depth-1))
}

// value returns a random expression of the given type.
func (r *sampler) value(kind string, depth int) string {
	if depth <= 0 {
		return r.pick(r.names[kind]...)
	}
	d := depth - 1
	other := map[string]string{"i32": "u32", "u32": "i32"}[kind]
	switch r.IntN(19) {
	case 14:
		return fmt.Sprintf("(%s %s %s)", r.value(kind, d), r.pick("+", "-", "*", "&", "|", "^"), r.literal(kind))
	case 15:
		return fmt.Sprintf("(%s %s %du)", r.value(kind, d), r.pick("<<", ">>"), r.IntN(32))
	case 16:
		return fmt.Sprintf("(%s %s %d)", r.value(kind, d), r.pick("/", "%"), 1+r.IntN(99))
	case 17: // an untyped constant, which takes its type from its context
		return fmt.Sprintf("%s(%d %s %s)", kind, 1+r.IntN(99), r.pick("<<", ">>"), r.value("u32", d))
	case 18: // no inner parentheses, to exercise operator precedence
		return fmt.Sprintf("(%s %s %s %s %d)", r.value(kind, d), r.pick("+", "-"), r.value(kind, d), r.pick("*", "/", "%"), 1+r.IntN(99))
	case 0, 1, 2, 3:
		return fmt.Sprintf("(%s %s %s)", r.value(kind, d), r.pick("+", "-", "*", "&", "|", "^"), r.value(kind, d))
	case 4, 5:
		return fmt.Sprintf("(%s %s %s)", r.value(kind, d), r.pick("/", "%"), r.value(kind, d))
	case 6:
		return fmt.Sprintf("(%s %s %s)", r.value(kind, d), r.pick("<<", ">>"), r.value("u32", d))
	case 7:
		return fmt.Sprintf("%s(%s, %s)", r.pick("min", "max"), r.value(kind, d), r.value(kind, d))
	case 8:
		return fmt.Sprintf("%s(%s)", r.pick("abs", "countOneBits", "countLeadingZeros", "countTrailingZeros", "firstLeadingBit"), r.value(kind, d))
	case 9:
		return fmt.Sprintf("select(%s, %s, %s)", r.value(kind, d), r.value(kind, d), r.boolExpression(d))
	case 10:
		if r.IntN(2) == 0 {
			return fmt.Sprintf("clamp(%s, %s, %s)", r.value(kind, d), r.value(kind, d), r.value(kind, d))
		}
		return fmt.Sprintf("extractBits(%s, %s, %s)", r.value(kind, d), r.value("u32", d), r.value("u32", d))
	case 11:
		return fmt.Sprintf("dot4%s8Packed(%s, %s)", strings.ToUpper(kind[:1]), r.value("u32", d), r.value("u32", d))
	case 12:
		if r.calls && r.IntN(2) == 0 {
			return fmt.Sprintf("help_%s(%s, %s)", kind, r.value("i32", d), r.value("u32", d))
		}
		return fmt.Sprintf("%s[%s]", r.arrays[kind], r.value(r.pick("i32", "u32"), d))
	}
	return fmt.Sprintf("%s(%s)", kind, r.value(other, d))
}

// inner writes a nested block and then discards the names that it declared.
func (r *sampler) inner(depth int, indent string) {
	outer := maps.Clone(r.names)
	for kind, names := range outer {
		r.names[kind] = slices.Clip(names)
	}
	r.body(depth, indent)
	r.names = outer
}

func (r *sampler) body(depth int, indent string) {
	for range 2 + r.IntN(4) {
		kind := r.pick("i32", "u32")
		r.next++
		switch n := r.IntN(8); {
		case n < 3:
			name := fmt.Sprintf("%s_%d", kind, r.next)
			fmt.Fprintf(r, "%svar %s: %s = %s;\n", indent, name, kind, r.value(kind, 3))
			r.names[kind] = append(r.names[kind], name)
		case n == 3 && depth > 0:
			k := fmt.Sprintf("k%d", r.next)
			fmt.Fprintf(r, "%sfor (var %s: %s = %d; %s < %d; %s += %d) {\n", indent, k, kind, r.IntN(3), k, 3+r.IntN(9), k, 1+r.IntN(3))
			r.inner(depth-1, indent+"  ")
			if r.IntN(2) == 0 {
				fmt.Fprintf(r, "%s  if %s { %s; }\n%s  sum += %s;\n", indent, r.boolExpression(1), r.pick("break", "continue"), indent, r.value("i32", 2))
			}
			fmt.Fprintf(r, "%s}\n", indent)
		case n == 4 && depth > 0:
			fmt.Fprintf(r, "%sif %s {\n", indent, r.boolExpression(2))
			r.inner(depth-1, indent+"  ")
			fmt.Fprintf(r, "%s} else {\n", indent)
			r.inner(depth-1, indent+"  ")
			fmt.Fprintf(r, "%s}\n", indent)
		case n == 5:
			fmt.Fprintf(r, "%sown[%s] = %s;\n", indent, r.value(kind, 2), r.value("i32", 3))
		default:
			fmt.Fprintf(r, "%ssum = (sum * 31) + %s;\n", indent, r.value("i32", 3))
		}
	}
}
