package shader

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// intArgs returns the N field of each argument.
func intArgs(a []plan.Arg) []int {
	out := make([]int, len(a))
	for i := range a {
		out[i] = a[i].N
	}
	return out
}

// pool translates max or average pooling. It sums in the same order as the CPU program.
func (w *writer) pool(v *value, s *plan.Step) {
	a := intArgs(s.Args[2:18])
	height, width, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, mean, padded := a[1], a[2], a[3], a[4], a[5], a[6], a[7], a[8], a[9], a[10], a[11], a[12], a[13], a[14] != 0, a[15] != 0
	x := w.operandBy("at", s.Args[0], []axis{{1, 1, 1}})
	act := activationOf(s.Args[18:])
	if _, inShader := act.supported(); !inShader || act.code == plan.Bytes {
		w.refuse(s.Node, "")
	}
	if missesInput(oh, sh, top, kh, dh, height) || missesInput(ow, sw, left, kw, dw, width) {
		w.refuse(s.Node, "on a GPU, every pooling window must overlap the image")
	}
	if x.value == nil {
		w.refuse(s.Node, "")
	}
	w.addSources(v, x)
	x.reread = x.reread || kh > sh || kw > sw
	largest := !mean && x.bytes && act.code == 0
	if largest {
		v.form = x.form
	}
	v.body = func() string {
		begin, next, value, end := "0u", "sum(all, %s)", w.bits(x), "all"
		switch {
		case largest:
			begin, next, value = fmt.Sprint(v.low), "max(all, %s)", w.asInt(x)
		case !mean:
			begin, next = "0xff800000u", "most(all, %s)"
		case padded:
			end = "quotient(all, " + literal(float32(kh*kw)) + ")"
		default:
			end = "quotient(all, number(count))"
		}
		var t strings.Builder
		fmt.Fprintf(&t, "  let above = i / %d %% %d * %d - %d;\n", in*ow, oh, sh, top)
		fmt.Fprintf(&t, "  let before = i / %d %% %d * %d - %d;\n", in, ow, sw, left)
		fmt.Fprintf(&t, "  var all = %s;\n", begin)
		if strings.Contains(end, "count") {
			t.WriteString("  var count = 0;\n")
		}
		fmt.Fprintf(&t, "  for (var j = 0u; j < %d; j++) {\n    let r = above + j * %d;\n", kh, dh)
		fmt.Fprintf(&t, "    for (var k = 0u; k < %d; k++) {\n      let c = before + k * %d;\n      if (r < %d && c < %d) {\n", kw, dw, height, width)
		fmt.Fprintf(&t, "        let at = ((i / %d * %d + r) * %d + c) * %d + i %% %d;\n", in*ow*oh, height, width, in, in)
		fmt.Fprintf(&t, "        all = "+next+";\n", value)
		if strings.Contains(end, "count") {
			t.WriteString("        count++;\n")
		}
		t.WriteString("      }\n    }\n  }\n")
		return t.String() + returning("%s", act.text(end))
	}
}

// missesInput reports whether the window, at any of its positions along an axis, covers only
// padding.
func missesInput(out, stride, before, kernel, dilation, size int) bool {
	for i := range out {
		hit := false
		for k := range kernel {
			at := i*stride + k*dilation - before
			hit = hit || at >= 0 && at < size
		}
		if !hit {
			return true
		}
	}
	return false
}

// Reduction codes, as in the C program that executes plans.
const (
	reduceSum = iota
	reduceMean
	reduceMax
	reduceMin
)

// reduce translates a reduction of n elements that are a fixed stride apart.
func (w *writer) reduce(v *value, s *plan.Step) {
	op, n, step := s.Args[0].N, s.Args[4].N, s.Args[5].N
	act := activationOf(s.Args[6:])
	_, inShader := act.supported()
	if op > reduceMin || !inShader || act.code == plan.Bytes {
		w.refuse(s.Node, "")
	}
	x := w.operandBy("at", s.Args[1], []axis{{1, 1, 1}})
	if x.value == nil {
		w.refuse(s.Node, "")
	}
	w.addSources(v, x)
	// Force x to be stored. Otherwise the one invocation that reduces x would also compute all its
	// elements.
	x.reread = true
	v.body = func() string {
		begin := fmt.Sprintf("  let from = i / %d * %d + i %% %d;\n", step, n*step, step)
		next := map[int]string{reduceMax: "most", reduceMin: "least"}[op]
		end := "all"
		if op == reduceMean {
			end = "quotient(all, " + literal(float32(n)) + ")"
		}
		switch {
		case next != "":
			begin += fmt.Sprintf("  var at = from;\n  var all = %s;\n  for (var k = 0u; k < %d; k++) {\n    at = from + k * %d;\n    all = %s(all, %s);\n  }\n",
				w.bits(x), n, step, next, w.bits(x))
		case step == 1 && n >= 4:
			begin += w.sumByLanes(x, n)
		default:
			begin += w.sumByRuns(x, n, step)
		}
		return begin + returning("%s", act.text(end))
	}
}

// sumByRuns returns WGSL that sums in runs of 64 elements, as the CPU program does.
func (w *writer) sumByRuns(x operand, n, step int) string {
	return fmt.Sprintf(`  var all = 0u;
  for (var k = 0u; k < %d; k += 64) {
    var run = 0x80000000u;
    for (var j = 0u; j < %d; j++) {
      let at = from + (k + j) * %d;
      if (k + j < %d) { run = sum(run, %s); }
    }
    all = select(sum(all, run), run, k == 0);
  }
`, n, min(n, 64), step, n, w.bits(x))
}

// sumByLanes returns WGSL that sums in four interleaved lanes, each in runs of 64 elements, as the
// CPU program does.
func (w *writer) sumByLanes(x operand, n int) string {
	text := fmt.Sprintf("  var lanes: array<u32, 4>;\n  for (var q = 0u; q < 4; q++) {\n    var at = from + q;\n    lanes[q] = %s;\n", w.bits(x))
	if n >= 8 {
		text += fmt.Sprintf(`    for (var k = 4u; k <= %[2]d; k += 256) {
      var run = 0x80000000u;
      for (var j = 0u; j < %[3]d; j += 4) {
        at = from + k + j + q;
        if (k + j <= %[2]d) { run = sum(run, %[1]s); }
      }
      lanes[q] = sum(lanes[q], run);
    }
`, w.bits(x), n-4, min(256, n/4*4))
	}
	text += "  }\n"
	if n%4 != 0 {
		text += fmt.Sprintf("  for (var k = %du; k < %d; k++) {\n    let at = from + k;\n    lanes[0] = sum(lanes[0], %s);\n  }\n", n/4*4, n, w.bits(x))
	}
	return text + "  let all = sum(sum(lanes[0], lanes[2]), sum(lanes[1], lanes[3]));\n"
}
