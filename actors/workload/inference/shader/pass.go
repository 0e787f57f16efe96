package shader

import (
	"fmt"
	"math"
	"strings"
)

// maxColumns is the number of adjacent output columns that one invocation computes, so that it
// loads each weight once for all of them.
const maxColumns = 4

// pass builds the WGSL for the pass that computes a convolution or a matrix product. In an
// invocation's id, x selects four output channels, y selects a run of columns, and z selects a row
// among all images of all samples.
type pass struct {
	strings.Builder
	*product
	to *value

	// rows is the number of output rows in all images of all samples, height and width are the size
	// of an input image, and outColumns is the width of the output.
	rows, height, width, outColumns int
	row                             int // words per input pixel
	count, fours, runs              int // columns per invocation; invocations in x; invocations in y
	loops                           int // number of open loops
}

func (p *pass) add(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (w *writer) pass(v *value) fragment {
	p := &pass{product: v.product, to: v, row: v.product.from.rowWords(v.product.in), fours: (v.product.out + 3) / 4}
	p.rows, p.height, p.width, p.outColumns = w.samples*p.images*p.oh, p.product.height, p.product.width, p.ow
	if p.kh*p.kw*p.sh*p.sw == 1 && p.top+p.left == 0 && p.oh == p.height && p.ow == p.width && p.at == 0 && p.from.words == p.images*p.height*p.width*p.row {
		p.width *= p.rows // pixels are independent in a 1x1 convolution, so treat all images as one long row
		p.rows, p.height, p.outColumns = 1, 1, p.width
	}
	p.count = min(p.columns, p.outColumns)
	p.runs = (p.outColumns + p.count - 1) / p.count
	x, y := workgroupShape(p.fours, p.runs)
	p.add("@compute @workgroup_size(%d, %d)\nfn p%s(@builtin(global_invocation_id) id: vec3<u32>) {", x, y, v.name)
	if p.runs%y != 0 {
		p.add("if (id.y >= %d) { return; }", p.runs)
	}
	for c := range p.count {
		for k := range 4 {
			p.add("var %s = 0;", accumulator(c, k))
		}
	}
	p.accumulate()
	if v.bytes {
		p.storeBytes()
	} else {
		p.storeSums()
	}
	p.add("}")
	return fragment{p.String(), "p" + v.name, [3]int{p.fours / x, (p.runs + y - 1) / y, p.rows}, v}
}

// accumulator returns the name of the WGSL variable that holds the sum for a column and a channel.
func accumulator(column, channel int) string { return string(rune('A' + column*4 + channel)) }

// loop opens a loop and reports whether it did. A loop with a single iteration is omitted.
func (p *pass) loop(name string, count int) bool {
	if count > 1 {
		p.add("for (var %s = 0u; %s < %d; %s++) {", name, name, count, name)
		p.loops++
	}
	return count > 1
}

// accumulate emits the loops over the taps (the positions in the convolution kernel) and, within
// each tap, over the input channels.
func (p *pass) accumulate() {
	tap := p.words * p.planes * 4 // words of weights per tap
	line, column := fmt.Sprintf("id.z %% %d * %d - %d", p.oh, p.sh, p.top), fmt.Sprintf("id.y * %d - %d", p.count*p.sw, p.left)
	if p.rows == 1 {
		line = fmt.Sprintf("%du", uint32(-p.top))
	}
	weight := fmt.Sprintf("%d + id.x * %d", p.weights, p.kh*p.kw*tap)
	if p.loop("j", p.kh) {
		line += fmt.Sprintf(" + j * %d", p.dh)
		weight += fmt.Sprintf(" + j * %d", p.kw*tap)
	}
	if p.loop("k", p.kw) {
		column += fmt.Sprintf(" + k * %d", p.dw)
		weight += fmt.Sprintf(" + k * %d", tap)
	}
	p.add("let r = %s;\nlet u = %s;\nlet f = %s;", line, column, p.pixel())
	bordered := p.border()
	next := ""
	if p.loop("c", p.words*p.planes) {
		if next = " + c"; p.planes > 1 {
			next = fmt.Sprintf(" + c %% %d", p.words)
		}
		weight += " + c * 4"
	}
	p.add("let q = %s;", weight)
	for k := range 4 {
		p.add("let w%d = w[q%s];", k, plusConstant(k))
	}
	for c := range p.count {
		read := fmt.Sprintf("m%d[f%s%s]", p.from.binding, next, plusConstant(c*p.sw*p.row))
		if bordered {
			read = fmt.Sprintf("(%s & in%d) | out%d", read, c, c)
		}
		p.add("let x%d = %s;", c, read)
		for k := range 4 {
			p.add("%s += dot4I8Packed(x%d, w%d);", accumulator(c, k), c, k)
		}
	}
	p.add("%s", strings.Repeat("}", p.loops))
}

// pixel returns the WGSL for the address of the input pixel at row r and column u.
func (p *pass) pixel() string {
	at := fmt.Sprintf("(r * %d + u) * %d + %d", p.width, p.row, p.from.at+p.at)
	if p.rows > 1 {
		if p.images > 1 {
			at = fmt.Sprintf("id.z / %d %% %d * %d + %s", p.oh, p.images, p.height*p.width*p.row, at)
		}
		at = fmt.Sprintf("id.z / %d * %d + %s", p.oh*p.images, p.from.words, at)
	}
	if p.groups > 1 {
		at += fmt.Sprintf(" + id.x / %d * %d", p.product.fours, p.words)
	}
	return at
}

// border emits masks that replace pixels outside the image with the zero point. It returns false,
// and emits nothing, if the window never leaves the image.
func (p *pass) border() bool {
	lowest, last := (p.oh-1)*p.sh+(p.kh-1)*p.dh-p.top, (p.runs*p.count-1)*p.sw+(p.kw-1)*p.dw-p.left
	if p.top+p.left == 0 && (lowest < p.height || p.rows == 1 && p.height == 1 && p.kh == 1) && last < p.width {
		return false
	}
	for c := range p.count {
		p.add("let in%d = select(0u, 0xffffffffu, r < %d && u%s < %d);", c, p.height, plusConstant(c*p.sw), p.width)
		p.add("let out%d = 0x%xu & ~in%d;", c, p.paddingWord, c)
	}
	return true
}

// storeBytes emits code that requantises the sums and stores them as bytes.
func (p *pass) storeBytes() {
	p.add("let to = %d + id.z * %d + id.y * %d + id.x;", p.to.at, p.outColumns*p.fours, p.count*p.fours)
	for c := range p.count {
		p.store(c, fmt.Sprintf("m%d[to%s] = four(%s, %s, %s, %s, %d + id.x * 8, %d);",
			p.to.binding, plusConstant(c*p.fours), accumulator(c, 0), accumulator(c, 1), accumulator(c, 2), accumulator(c, 3), p.biasesAndScales, p.outputOffset))
	}
}

// storeSums emits code that stores the sums as float32.
func (p *pass) storeSums() {
	act := activationOf(p.step.Args[21:])
	p.add("let to = %d + id.z * %d + id.y * %d + id.x * 4;", p.to.at, p.outColumns*p.fours*4, p.count*p.fours*4)
	for c := range p.count {
		var text strings.Builder
		for k := range 4 {
			sum := fmt.Sprintf("number(%s + i32(w[%d + id.x * 8]))", accumulator(c, k), p.biasesAndScales+k)
			fmt.Fprintf(&text, "m%d[to%s] = %s; ", p.to.binding, plusConstant(c*p.fours*4+k), act.text(sum))
		}
		p.store(c, text.String())
	}
}

// store emits text, guarded by a bounds check if the column may lie beyond the end of the row.
func (p *pass) store(column int, text string) {
	if p.outColumns%p.count != 0 && column > 0 {
		text = fmt.Sprintf("if (id.y * %d + %d < %d) { %s }", p.count, column, p.outColumns, text)
	}
	p.add("%s", text)
}

// workgroupShape chooses a workgroup size for outs x runs invocations that leaves few of them idle.
// The x size must divide outs exactly, or kernel validation could not prove that invocations write
// different words.
func workgroupShape(outs, runs int) (x, y int) {
	const usual, largest = 64, 256
	best := math.Inf(1)
	for i := 1; i <= min(outs, largest); i++ {
		if outs%i != 0 {
			continue
		}
		for j := 1; j <= min(runs, max(usual/i, 1)); j++ {
			if cost := float64((runs+j-1)/j*j) * (1 + 4/float64(i*j)); cost < best {
				best, x, y = cost, i, j
			}
		}
	}
	return x, y
}
