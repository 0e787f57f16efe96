package native

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"

const pieceBytes = 4 * 256 * vector.StripColumns // the size of the union Piece in project.h

// project is a product with the weights or the cache of a language model.
type project struct{ format, x, w, y, rows, terms, strips, count, stride, step uint32 }

func (o *project) declare(s *step) {
	format := vector.StripFormat(o.format)
	terms := size(o.terms)
	s.require(format <= vector.Q6K && terms%format.Unit() == 0 && size(o.terms, o.strips, o.count) > 0)
	if s.rejected {
		return
	}
	// The distances depend on the size of the cache, but the fuel does not.
	s.stride = size(o.stride)
	s.distance = size(o.step)
	o.stride = 0
	o.step = 0
	s.x = s.reads(&o.x, size(size(o.count, o.rows), format.InputWords(terms)))
	s.kernels = s.reads(&o.w, size(size(o.count-1), s.distance)+size(size(o.strips-1), s.stride)+format.StripWords(terms))
	s.y = s.writes(&o.y, size(o.count, o.rows, o.strips, vector.StripColumns))
	s.temporary = interval{start: bandAt, end: bandAt + pieceBytes}
	s.work = float64(len(s.y)) * float64(terms) / 4
}

func (o *project) compute(s *step) bool {
	format := vector.StripFormat(o.format)
	count, rows, strips := int(o.count), int(o.rows), int(o.strips)
	for i := range count {
		x := s.x[i*(len(s.x)/count):]
		y := s.y[i*(len(s.y)/count):]
		s.set.MultiplyStrips(format, y, x, s.kernels[i*s.distance:], s.stride, strips, rows, int(o.terms))
	}
	return !s.hasNaN(s.y)
}
