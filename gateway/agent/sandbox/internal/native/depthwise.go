package native

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"

const maxDepthwiseWidth = 1 << 12 // BAND / PANEL in depthwise.h

func (o *convolve) declareDepthwise(s *step) {
	wide := roundUp(int(o.in), 4)
	s.require(o.out == o.in && o.left >= 0 && o.ow <= maxDepthwiseWidth)
	s.z = s.reads(&o.weights, size(o.taps(), wide))
	s.bias = s.reads(&o.bias, wide)
	s.temporary = interval{start: bandAt, end: bandEnd}
	s.work = float64(o.pixels()) * float64(o.taps()) * float64(wide)
}

func (o *convolve) computeDepthwise(s *step) bool {
	// The terms of the padding are omitted. With finite weights they are zeros, which change no sum that started at +0.
	if !s.isFinite(s.z) {
		return false
	}
	channels := int(o.in)
	words := int(o.ow) * channels
	for line := range size(o.n, o.oh) {
		y := s.y[line*words:][:words]
		for ox := 0; ox < int(o.ow); {
			pixels := 1
			for o.isInside(ox) && ox+pixels < int(o.ow) && o.isInside(ox+pixels) {
				pixels++
			}
			s.taps = o.appendTaps(s.taps[:0], line/int(o.oh), line%int(o.oh), ox)
			if len(s.taps) == 0 {
				s.set.CombineScalar(vector.Add, y[ox*channels:][:channels], s.bias, 0)
				ox++
				continue
			}
			s.set.Depthwise(y[ox*channels:], s.x, s.z, s.bias[:channels], s.taps, pixels, size(o.sw, o.in))
			ox += pixels
		}
		if !s.finish(y, &o.f) {
			return false
		}
	}
	return true
}

// appendTaps lists the terms of one pixel in the module's order, which takes each row of the kernel backwards.
func (o *convolve) appendTaps(taps []vector.Tap, image, oy, ox int) []vector.Tap {
	wide := roundUp(int(o.in), 4)
	for ky := range int(o.kh) {
		start, hasRow := o.row(image, oy, ky)
		for kx := int(o.kw) - 1; hasRow && kx >= 0; kx-- {
			if ix, ok := o.column(ox, kx); ok {
				taps = append(taps, vector.Tap{uint32(start+ix) * o.in, uint32((ky*int(o.kw) + kx) * wide)})
			}
		}
	}
	return taps
}
