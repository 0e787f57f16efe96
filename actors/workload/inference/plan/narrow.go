package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// Products read float32 or 16-bit integers. In a large network, weights of a narrower type keep that
// type in the plan, and an additional step widens them into the working memory just before their
// product. That costs time for every sample, and gives the same bits.

// The kinds of the step Widen.
const (
	widenBytes = iota
	widenFloat16
)

// A narrowForm is the alternative to a product's wide weights.
type narrowForm struct {
	wide *deferredBlock
	// widen emits the step that writes the content of wide into a buffer.
	widen func(b *builder, to *buffer)
}

func (b *builder) emitWiden(kind int, from *deferredBlock, offset int64, to *buffer) {
	b.emit(stepWiden, nil, word(kind), b.deferredAt(from), arg{in: to}, word(to.size), word(int(offset)))
}

// narrowFloats returns the narrow form of p.floats(scale), or nil if there is none.
func (p storedPanels) narrowFloats(scale []float64) *narrowForm {
	s := p.w.stored
	byOutput := len(s.scales) <= 1 || s.stride == p.w.strides[0] && len(s.scales) == p.w.dims[0]
	if s.kind == onnx.Float32 || s.toFloat16 || !byOutput || !allEqual(scale, 1) {
		return nil
	}
	perChannel := func(numbers []float32, fallback float32) []float32 {
		return packChannels(p.groups, p.w.dims[0], func(o int) float32 {
			if numbers == nil {
				return fallback
			}
			return numbers[s.channel(p.start(o))]
		})
	}
	return &narrowForm{wide: p.floats(scale), widen: func(b *builder, to *buffer) {
		from := p.unconverted()
		if s.kind == onnx.Float16 {
			b.emitWiden(widenFloat16, from, 0, to)
			return
		}
		b.generalAll(opDequantizePanels, nil, nil, int(s.kind), from.units, p.terms())
		b.appendParameters(b.deferredAt(from), b.constantAt(perChannel(s.zeros, 0)),
			b.constantAt(perChannel(s.scales, 1)), arg{in: to})
	}}
}

// narrowPairs returns the narrow form of an integer product's wide weights. It returns nil unless all
// channels have the same zero point, because the differences could otherwise need nine bits.
func (p storedPanels) narrowPairs(wide *deferredBlock, zeros []int64) *narrowForm {
	low, _ := quantizedRange(p.w.kind)
	offset := zeros[0] - int64(low)
	if !allEqual(zeros, zeros[0]) || offset < 0 || offset > 255 {
		return nil
	}
	return &narrowForm{wide: wide, widen: func(b *builder, to *buffer) {
		b.emitWiden(widenBytes, p.pairs(zeros, offset, 1), offset, to)
	}}
}

// narrowWeights switches products to their narrow forms if their wide weights exceed limit bytes.
func (b *builder) narrowWeights(limit int64) {
	total := 0
	seen := map[*deferredBlock]bool{}
	for _, s := range b.steps {
		// The number of steps in a branch is already fixed, and Winograd's algorithm keeps its own copy.
		if s.guarded || s.code == stepWinograd {
			s.narrow = nil
		}
		if s.narrow != nil && !seen[s.narrow.wide] {
			seen[s.narrow.wide] = true
			total += s.narrow.wide.words()
		}
	}
	if limit == 0 || 4*int64(total) <= limit {
		return
	}
	steps := b.steps
	work := b.work
	added := int64(0)
	b.steps = nil
	for _, s := range steps {
		// The buffer for a dominant matrix would take more memory than all narrow forms save.
		if s.narrow != nil && s.narrow.wide.words() <= total/2 {
			added += b.widenBefore(s, added)
		}
		s.work += added
		b.steps = append(b.steps, s)
	}
	b.work = work + added
}

// widenBefore emits the step that widens the weights of a product, and returns its work. earlier is the
// work of the previous such steps.
func (b *builder) widenBefore(product *step, earlier int64) int64 {
	const wordsPerWork = 6
	wide := &buffer{size: product.narrow.wide.words()}
	product.narrow.widen(b, wide)
	s := b.steps[len(b.steps)-1]
	s.node = product.node
	s.operations = product.operations
	s.work = product.work + earlier
	product.args[weightsArg] = arg{in: wide}
	product.guarded = true
	return stepWork + int64(wide.size/wordsPerWork)
}
