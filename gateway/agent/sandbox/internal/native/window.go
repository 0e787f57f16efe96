package native

import "math"

// A window describes n images, whose channels are innermost, and the movement of a kernel over them.
type window struct {
	n, h, w, in    uint32
	kh, kw, sh, sw uint32 // the kernel's sizes and strides
	top, left      int32  // padding
	dh, dw, oh, ow uint32 // the dilations, and the sizes of the output
}

// isModest reports whether no coordinate overflows, which would make it wrap around in the module.
func (v *window) isModest() bool {
	for _, n := range [...]int{size(v.oh, v.sh), size(v.ow, v.sw), size(v.kh, v.dh), size(v.kw, v.dw)} {
		if n == 0 || n == tooLarge {
			return false
		}
	}
	return min(v.top, v.left) >= math.MinInt16 && max(v.top, v.left) <= math.MaxInt16 && v.taps() <= maxTerms
}

func (v *window) taps() int       { return size(v.kh, v.kw) }
func (v *window) pixels() int     { return size(v.n, v.oh, v.ow) }
func (v *window) inputWords() int { return size(v.n, v.h, v.w, v.in) }

// row returns the first pixel of the input row under a row of the kernel, or false for padding.
func (v *window) row(image, oy, ky int) (int, bool) {
	iy := oy*int(v.sh) + ky*int(v.dh) - int(v.top)
	return (image*int(v.h) + iy) * int(v.w), uint(iy) < uint(v.h)
}

// column returns the input column under a column of the kernel, or false for padding.
func (v *window) column(ox, kx int) (int, bool) {
	ix := ox*int(v.sw) + kx*int(v.dw) - int(v.left)
	return ix, uint(ix) < uint(v.w)
}

// isInside reports whether no column of the kernel lies in the padding.
func (v *window) isInside(ox int) bool {
	_, first := v.column(ox, 0)
	_, last := v.column(ox, int(v.kw)-1)
	return first && last
}

// gather fills rows with the inputs under the kernel, for the output pixels from first on. It takes the given number of
// words from each pixel of x, and those pixels are stride words apart.
func (v *window) gather(rows, x []float32, first, words, stride int) {
	ox := first % int(v.ow)
	oy := first / int(v.ow) % int(v.oh)
	image := first / int(v.ow) / int(v.oh)
	for len(rows) > 0 {
		run := words
		runs := int(v.kw)
		if v.dw == 1 && words == stride && v.isInside(ox) {
			run *= runs
			runs = 1
		}
		for ky := range int(v.kh) {
			start, hasRow := v.row(image, oy, ky)
			for kx := range runs {
				if ix, ok := v.column(ox, kx); ok && hasRow {
					copy(rows[:run], x[(start+ix)*stride:])
				} else {
					clear(rows[:run])
				}
				rows = rows[run:]
			}
		}
		ox++
		if ox == int(v.ow) {
			ox = 0
			oy++
		}
		if oy == int(v.oh) {
			oy = 0
			image++
		}
	}
}
