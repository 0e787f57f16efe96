package native

import (
	"slices"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// The module reduces a row in four lanes, which determines the order of a sum. Reductions along other axes are rare, and
// are left to it.
const lanes = 4

// apply is the scalar form of an operator that Fold takes.
func apply(op vector.Operator, a, b float32) float32 {
	switch {
	case op == vector.Add:
		return a + b
	case op == vector.Most && a < b, op == vector.Least && b < a:
		return b
	}
	return a
}

// reduceRow combines at least four elements, as reduce in elements.h does.
func (s *step) reduceRow(op vector.Operator, x []float32) float32 {
	whole := len(x) / lanes * lanes
	run := whole
	if op == vector.Add {
		run = 64 * lanes
	}
	all := [lanes]float32(x)
	for part := range slices.Chunk(x[lanes:whole], run) {
		for lane, v := range s.set.Fold(op, part) {
			all[lane] = apply(op, all[lane], v)
		}
	}
	for _, v := range x[whole:] {
		all[0] = apply(op, all[0], v)
	}
	return apply(op, apply(op, all[0], all[2]), apply(op, all[1], all[3]))
}

// reduceLongRow is like reduceRow, but faster for an extreme. The order of the comparisons matters only for the sign of a
// zero, and for a NaN that starts a lane.
func (s *step) reduceLongRow(op vector.Operator, x []float32) float32 {
	const width = 256
	if op == vector.Add || len(x) < 2*width || s.hasNaN(x[:width]) {
		return s.reduceRow(op, x)
	}
	all := s.buffer(0, width)
	copy(all, x)
	for part := range slices.Chunk(x, width) {
		s.set.Combine(op, all[:len(part)], all, part)
	}
	if extreme := s.reduceRow(op, all); extreme != 0 {
		return extreme
	}
	return s.reduceRow(op, x)
}

const mean = 1

// reductions has the operators of the first reductions in elements.h.
var reductions = [...]vector.Operator{vector.Add, mean: vector.Add, vector.Most, vector.Least}

type reduce struct {
	op, x, y, outer, n, inner uint32
	f                         activation
}

func (o *reduce) declare(s *step) {
	s.require(o.op < uint32(len(reductions)) && o.inner == 1 && o.n >= lanes && o.f.isSupported())
	s.x = s.reads(&o.x, size(o.outer, o.n))
	s.y = s.writes(&o.y, size(o.outer))
	s.work = float64(len(s.x))
}

func (o *reduce) compute(s *step) bool {
	for i := range s.y {
		s.y[i] = s.reduceLongRow(reductions[o.op], s.x[i*int(o.n):][:o.n])
	}
	if o.op == mean {
		s.set.CombineScalar(vector.Divide, s.y, s.y, float32(o.n))
	}
	return s.finish(s.y, &o.f)
}

type softmax struct{ x, y, outer, n, inner, logs uint32 }

func (o *softmax) declare(s *step) {
	s.require(o.inner == 1 && o.n >= lanes && o.logs == 0)
	s.x = s.reads(&o.x, size(o.outer, o.n))
	s.y = s.writes(&o.y, len(s.x))
	s.work = float64(len(s.x))
}

func (o *softmax) compute(s *step) bool {
	n := int(o.n)
	x := s.x
	for block := range slices.Chunk(s.y, roundUp(runWords, n)) {
		// The module finds the maximum in another order. That affects only the sign of a zero, which the exponential
		// ignores, and rows with a NaN.
		for y := range slices.Chunk(block, n) {
			s.set.CombineScalar(vector.Subtract, y, x, s.reduceRow(vector.Most, x[:n]))
			x = x[n:]
		}
		s.set.Map(vector.Exp, block)
		for y := range slices.Chunk(block, n) {
			sum := s.set.Fold(vector.Add, y)
			for lane, v := range y[n/lanes*lanes:] {
				sum[lane] += v
			}
			s.set.CombineScalar(vector.Multiply, y, y, 1/((sum[0]+sum[1])+(sum[2]+sum[3])))
		}
		if s.hasNaN(block) {
			return false
		}
	}
	return true
}
