package shader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	bindings      = 5  // buffers for intermediate values, in addition to those for weights, samples and results
	maxCallDepth  = 12 // depth of calls between value functions
	groupSize     = 64
	maxWorkgroups = 65535 // per dimension of a dispatch
)

// kernel returns the kernel's source: the helper routines, and then the code for each value in the
// order in which the values are computed. Each value that is stored in memory gets its own pass
// (dispatch).
func (w *writer) kernel() string {
	for _, out := range w.l.Outputs {
		w.markUsed(w.values[out.At.Buffer], true)
	}
	var all []*value
	for _, v := range slices.Concat(w.copiesForProducts, w.values) { // a copy must precede the product that reads it
		if v.uses > 0 && !v.input {
			all = append(all, v)
		}
	}
	slices.SortStableFunc(all, func(a, b *value) int { return cmp.Compare(a.order, b.order) })
	sizes := w.allocate(all)
	var parts []fragment
	var products []int
	for _, in := range w.l.Inputs {
		parts = append(parts, fragment{text: w.sample(w.values[in.At.Buffer])})
	}
	for _, v := range all {
		if v.product != nil {
			products = append(products, len(parts))
			parts = append(parts, w.pass(v))
		} else if v.stored {
			p := w.store(v)
			p.text = fmt.Sprintf("fn f%s(n: u32, i: u32) -> %s {\n%s}\n", v.name, v.kind(), v.body()) + p.text
			parts = append(parts, p)
		} else {
			parts = append(parts, fragment{text: fmt.Sprintf("fn %s(n: u32, i: u32) -> %s {\n%s}\n", v.name, v.kind(), v.body())})
		}
		if v.stored && v.called {
			parts = append(parts, fragment{text: v.fetch()})
		}
	}
	last, result := w.result()
	parts = append(parts, last)
	head := w.buffers(sizes, result)
	text := joinFragments(head, parts)
	slices.SortStableFunc(products, func(a, b int) int {
		return cmp.Compare(parts[a].product.product.operations(), parts[b].product.product.operations())
	})
	// While the source is too long, compute fewer columns per invocation, which needs less code.
	// Start with the cheapest products.
	for columns := maxColumns / 2; columns > 0 && len(text) > maxText; columns /= 2 {
		for _, i := range products {
			if v := parts[i].product; len(text) > maxText {
				v.product.columns = columns
				parts[i] = w.pass(v)
				text = joinFragments(head, parts)
			}
		}
	}
	return text
}

const maxText = 64 << 10 // limit on a kernel's source, in bytes

// fragment is a piece of the kernel's source, which may define a pass.
type fragment struct {
	text    string
	entry   string // entry point of the pass, or ""
	groups  [3]int
	product *value // the product that the pass computes, or nil
}

// joinFragments returns the complete source, with indentation removed.
func joinFragments(buffers string, parts []fragment) string {
	var directives, text strings.Builder
	for _, p := range parts {
		if p.entry != "" {
			fmt.Fprintf(&directives, "//! dispatch %s %d %d %d\n", p.entry, p.groups[0], p.groups[1], p.groups[2])
		}
		text.WriteString(p.text)
	}
	lines := strings.Split(directives.String()+buffers+withRoutines(text.String())+text.String(), "\n")
	for i := range lines {
		lines[i] = strings.TrimLeft(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}

// buffers returns the declarations of the buffers: weights, samples, intermediate values and
// results.
func (w *writer) buffers(sizes []int, results int) string {
	var head strings.Builder
	binding := 0
	buffer := func(access, name string, words int) {
		fmt.Fprintf(&head, "@group(0) @binding(%d) var<storage, %s> %s: array<u32, %d>;\n", binding, access, name, words)
		binding++
	}
	if len(w.data) > 0 {
		buffer("read", "w", len(w.data))
	}
	buffer("read", "samples", w.chunkWords())
	for i, n := range sizes {
		buffer("read_write", fmt.Sprint("m", i), n)
	}
	buffer("read_write", "results", results)
	return head.String()
}

// markUsed counts a use of v and, on its first use, of its sources. The called argument says
// whether the user calls v's function, as opposed to reading its memory directly.
func (w *writer) markUsed(v *value, called bool) {
	v.called = v.called || called
	if v.uses++; v.uses > 1 {
		return
	}
	for _, from := range v.sources {
		w.markUsed(from, v.product == nil)
	}
}

// cheap reports whether each element of v depends on at most one quantised byte. Such a value is a
// table look-up, which is cheaper to repeat than to store.
func (v *value) cheap() bool { return v.byteFormula != nil && len(v.byteFormula.inputs) < 2 }

// allocate decides which values are stored in memory instead of being recomputed, and assigns each
// a buffer and an offset. A pass never reads the buffer that it writes. allocate returns the size
// of each buffer in words.
func (w *writer) allocate(all []*value) (sizes []int) {
	for _, v := range slices.Backward(all) {
		if v.cheap() && (v.uses > 1 || v.reread) {
			for _, from := range v.sources {
				from.reread = true
			}
		}
	}
	depth := map[*value]int{}
	reads := map[*value]map[*value]bool{} // stored values that are read to compute each value
	var kept []*value
	for _, v := range all {
		reads[v] = map[*value]bool{}
		for _, from := range v.sources {
			if from.stored {
				reads[v][from] = true
			} else if !from.input {
				maps.Copy(reads[v], reads[from])
				depth[v] = max(depth[v], depth[from]+1)
			}
		}
		if !v.cheap() && (v.uses > 1 || v.reread) || depth[v] > maxCallDepth {
			v.stored = true
		}
		if !v.stored {
			continue
		}
		depth[v] = 0
		if v.bytes && v.inner == 0 {
			v.inner = v.size
		}
		if v.words = v.size; v.inner > 0 {
			v.words = (v.size + v.inner - 1) / v.inner * v.pitch()
		}
		v.first, v.last = len(kept), len(kept)
		kept = append(kept, v)
		for from := range reads[v] {
			from.last = v.first
		}
	}
	for _, out := range w.l.Outputs {
		v := w.values[out.At.Buffer]
		for from := range reads[v] {
			if !v.stored {
				from.last = len(kept)
			}
		}
		v.last = len(kept)
	}
	for i, v := range kept {
		taken := make([]bool, bindings)
		for from := range reads[v] {
			taken[from.binding] = true
		}
		if v.binding = slices.Index(taken, false); v.binding < 0 {
			w.refuse(v.node, fmt.Sprintf("on a GPU, one pass can read at most %d intermediate buffers, and this node needs more", bindings-1))
		}
		sizes = w.assignOffset(v, kept[:i], sizes)
	}
	return sizes
}

// assignOffset places v in the first gap between the live values in its buffer, and returns the
// updated buffer sizes.
func (w *writer) assignOffset(v *value, before []*value, sizes []int) []int {
	var alive []*value
	for _, o := range before {
		if o.binding == v.binding && o.last >= v.first {
			alive = append(alive, o)
		}
	}
	slices.SortFunc(alive, func(a, b *value) int { return cmp.Compare(a.at, b.at) })
	for _, o := range alive {
		if v.at+v.words*w.samples <= o.at {
			break
		}
		v.at = max(v.at, o.at+o.words*w.samples)
	}
	for len(sizes) <= v.binding {
		sizes = append(sizes, 1)
	}
	sizes[v.binding] = max(sizes[v.binding], v.at+v.words*w.samples)
	return sizes
}

// fetch returns the WGSL function that reads a stored value.
func (v *value) fetch() string {
	begin := fmt.Sprintf("fn %s(n: u32, i: u32) -> %s {\n", v.name, v.kind())
	at := fmt.Sprintf("m%d[%d + n * %d + ", v.binding, v.at, v.words)
	switch {
	case !v.bytes && v.inner%4 == 0:
		return begin + returning("%si]", at) + "}\n"
	case !v.bytes:
		return begin + returning("%si / %d * %d + i %% %d]", at, v.inner, v.pitch(), v.inner) + "}\n"
	case v.inner == v.size || v.inner%4 == 0:
		return begin + returning("byte(%si / 4], i)%s", at, plusConstant(v.low+128)) + "}\n"
	}
	return begin + returning("byte(%si / %d * %d + i %% %d / 4], i %% %d)%s", at, v.inner, v.pitch(), v.inner, v.inner, plusConstant(v.low+128)) + "}\n"
}

// sample returns the WGSL function that reads an input.
func (w *writer) sample(v *value) string {
	if !v.called {
		return ""
	}
	begin := fmt.Sprintf("fn %s(n: u32, i: u32) -> %s {\n", v.name, v.kind())
	if w.l.Inputs[0].Pixels { // packed bytes
		return begin + fmt.Sprintf("  let k = n * %d + i;\n", v.size) + returning("i32((samples[k / 4] >> (8 * (k %% 4))) & 0xff)") + "}\n"
	}
	if v.bytes {
		return begin + returning("whole(samples[n * %d + %d + i])", w.input, v.at) + "}\n"
	}
	return begin + returning("samples[n * %d + %d + i]", w.input, v.at) + "}\n"
}

// chunkWords returns the size of a chunk in words.
func (w *writer) chunkWords() int {
	if w.l.Inputs[0].Pixels {
		return (w.samples*w.input + 3) / 4
	}
	return w.samples * w.input
}

// elementwisePass returns a pass with one invocation per output word. The body, given by format and
// args, has the word's index in j.
func elementwisePass(entry string, words int, format string, args ...any) fragment {
	count := (words + groupSize - 1) / groupSize
	x, y, j := count, 1, "id.x"
	if count > maxWorkgroups {
		x, y = 1<<15, (count+1<<15-1)>>15
		j = fmt.Sprintf("id.x + id.y * %d", x*groupSize)
	}
	text := fmt.Sprintf("@compute @workgroup_size(%d)\nfn %s(@builtin(global_invocation_id) id: vec3<u32>) {\n  let j = %s;\n", groupSize, entry, j)
	if x*y*groupSize != words {
		text += fmt.Sprintf("  if (j >= %d) { return; }\n", words)
	}
	return fragment{text: text + fmt.Sprintf(format, args...) + "}\n", entry: entry, groups: [3]int{x, y, 1}}
}

// store returns the pass that computes and stores a value.
func (w *writer) store(v *value) fragment {
	entry, words := "p"+v.name, v.words*w.samples
	if !v.bytes {
		return elementwisePass(entry, words, "  m%d[%d + j] = f%s(j / %d, j %% %d);\n", v.binding, v.at, v.name, v.words, v.words)
	}
	first := fmt.Sprintf("j %% %d", v.words)
	if v.inner%4 == 0 || v.inner == v.size {
		first += " * 4"
	} else {
		first = fmt.Sprintf("%s / %d * %d + j %% %d * 4", first, v.pitch(), v.inner, v.pitch())
	}
	return elementwisePass(entry, words, `  let from = %s;
  var all = 0u;
  for (var k = 0u; k < 4; k++) { all |= (u32(f%s(j / %d, from + k)%s) & 0xff) << (8 * k); }
  m%d[%d + j] = all;
`, first, v.name, v.words, plusConstant(-v.low-128), v.binding, v.at)
}

// result returns the final pass, which concatenates each sample's outputs as float32, and the size
// of the result in words.
func (w *writer) result() (p fragment, words int) {
	one, all := 0, ""
	for i, out := range w.l.Outputs {
		o := operand{value: w.values[out.At.Buffer], index: "i" + plusConstant(out.At.N-one)}
		one += out.Count()
		if i+1 < len(w.l.Outputs) {
			all += fmt.Sprintf("  if (i < %d) { return %s; }\n", one, w.bits(o))
		} else {
			all += returning("%s", w.bits(o))
		}
	}
	p = elementwisePass("finish", one*w.samples, "  results[j] = output(j / %d, j %% %d);\n", one, one)
	p.text = "fn output(n: u32, i: u32) -> u32 {\n" + all + "}\n" + p.text
	return p, one * w.samples
}
