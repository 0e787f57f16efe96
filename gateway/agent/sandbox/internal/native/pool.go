package native

import (
	"math"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

type pool struct {
	x, y uint32
	window
	mean, padded uint32
	f            activation
}

func (o *pool) declare(s *step) {
	s.require(o.isModest() && o.f.isSupported())
	s.x = s.reads(&o.x, o.inputWords())
	s.y = s.writes(&o.y, size(o.n, o.oh, o.ow, o.in))
	s.work = float64(o.pixels()) * float64(o.taps()) * float64(o.in+callWork)
}

func (o *pool) compute(s *step) bool {
	none := float32(math.Inf(-1))
	if o.mean != 0 {
		none = 0
	}
	start := s.buffer(0, min(int(o.in), runWords))
	for i := range start {
		start[i] = none
	}
	words := size(o.ow, o.in)
	for line := range size(o.n, o.oh) {
		y := s.y[line*words:][:words]
		for at := 0; at < words; at += len(start) {
			copy(y[at:], start)
		}
		for ox := range int(o.ow) {
			o.computePixel(s, y[ox*int(o.in):][:o.in], line/int(o.oh), line%int(o.oh), ox)
		}
		if !s.finish(y, &o.f) {
			return false
		}
	}
	return true
}

func (o *pool) computePixel(s *step, y []float32, image, oy, ox int) {
	op := vector.Most
	if o.mean != 0 {
		op = vector.Add
	}
	count := 0
	for ky := range int(o.kh) {
		start, hasRow := o.row(image, oy, ky)
		for kx := 0; hasRow && kx < int(o.kw); kx++ {
			if ix, ok := o.column(ox, kx); ok {
				s.set.Combine(op, y, y, s.x[(start+ix)*len(y):])
				count++
			}
		}
	}
	if o.padded != 0 {
		count = o.taps()
	}
	if o.mean != 0 {
		s.set.CombineScalar(vector.Divide, y, y, float32(count))
	}
}
