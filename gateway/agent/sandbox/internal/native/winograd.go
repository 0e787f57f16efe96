package native

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"

const (
	skew             = 16   // words added to the stride between two points
	maxTiledChannels = 1024 // WIDTH in temporary.h
	moderate         = 1 << 20
)

type winograd struct {
	convolve
	m, batch, kernels, scratch, ready uint32
}

func (o *winograd) side() int { return int(o.m) + 2 }

func (o *winograd) points() int { return o.side() * o.side() }

// kernelStride returns the words between the transformed kernels of two points.
func (o *winograd) kernelStride() int { return roundUp(int(o.out), vector.Panel)*int(o.in) + skew }

func (o *winograd) declare(s *step) {
	s.require((o.m == 2 || o.m == 4) && max(o.in, o.out) <= maxTiledChannels)
	if !o.declareImages(s, 0) {
		return
	}
	s.z = s.reads(&o.weights, 9*(o.kernelStride()-skew))
	s.bias = s.reads(&o.bias, int(o.out))
	s.scratch = s.writes(&o.scratch, size(o.batch, uint32(o.points()), o.in+o.out+2*skew))
	s.kernels = s.writes(&o.kernels, o.points()*o.kernelStride())
	s.temporary = interval{start: productAt, end: bandAt}
	s.work = float64(o.tiles()) * float64(len(s.kernels))
}

func (o *winograd) tiles() int {
	return int(o.n) * divideUp(int(o.oh), int(o.m)) * divideUp(int(o.ow), int(o.m))
}

// transform returns the transform for this size of tile, given the one for the size 2.
func (o *winograd) transform(t vector.Transform) vector.Transform {
	if o.m == 4 {
		return t - vector.Kernel2 + vector.Kernel4
	}
	return t
}

func square(words []float32, side, stride int) vector.Grid {
	return vector.Grid{Words: words, Down: side * stride, Across: stride}
}

func (o *winograd) compute(s *step) bool {
	if !(s.set.Largest(s.x) < moderate) || o.ready == 0 && !o.prepareKernels(s) {
		return false
	}
	in := int(o.in)
	out := int(o.out)
	p := vector.Product{Terms: in, Columns: out, XStride: o.points() * (in + skew), YStride: o.points() * (out + skew)}
	bias := s.buffer(1, size(o.m, o.m, o.out)) // for all pixels of a tile
	for at := 0; at < len(bias); at += out {
		copy(bias[at:], s.bias)
	}
	sums := s.scratch[int(o.batch)*p.XStride:]
	for first := 0; first < o.tiles(); first += p.Rows {
		p.Rows = min(int(o.batch), o.tiles()-first)
		for i := range p.Rows {
			values := square(s.scratch[i*p.XStride:], o.side(), in+skew)
			s.set.Transform(o.transform(vector.Input2), values, o.inputTile(s, first+i), in)
		}
		for point := range o.points() {
			p.X = s.scratch[point*(in+skew):]
			p.W = s.kernels[point*o.kernelStride():]
			p.Y = sums[point*(out+skew):]
			s.set.Multiply(&p)
		}
		for i := range p.Rows {
			if !o.writeTile(s, first+i, square(sums[i*p.YStride:], o.side(), out+skew), bias) {
				return false
			}
		}
	}
	return true
}

func (o *winograd) prepareKernels(s *step) bool {
	if !(s.set.Largest(s.z) < 1<<100) { // The transform could otherwise produce a NaN.
		return false
	}
	words := int(o.in) * vector.Panel
	for panel := range divideUp(int(o.out), vector.Panel) {
		points := square(s.kernels[panel*words:], o.side(), o.kernelStride())
		s.set.Transform(o.transform(vector.Kernel2), points, square(s.z[9*panel*words:], 3, words), words)
	}
	return true
}

// position returns the image and the first output pixel of a tile.
func (o *winograd) position(tile int) (image, y, x int) {
	i := uint32(tile)
	across := (o.ow + o.m - 1) / o.m
	down := (o.oh + o.m - 1) / o.m
	return int(i / across / down), int(i / across % down * o.m), int(i % across * o.m)
}

// inputTile returns the pixels under a tile. At an edge they are a copy with padding.
func (o *winograd) inputTile(s *step, tile int) vector.Grid {
	image, y, x := o.position(tile)
	y -= int(o.top)
	x -= int(o.left)
	in := int(o.in)
	side := o.side()
	pixels := s.x[image*size(o.h, o.w, o.in):]
	if min(x, y) >= 0 && y+side <= int(o.h) && x+side <= int(o.w) {
		return vector.Grid{Words: pixels[(y*int(o.w)+x)*in:], Down: int(o.w) * in, Across: in}
	}
	padded := s.buffer(0, o.points()*in)
	clear(padded)
	left := max(x, 0)
	right := min(x+side, int(o.w))
	for iy := max(y, 0); left < right && iy < min(y+side, int(o.h)); iy++ {
		copy(padded[((iy-y)*side+left-x)*in:], pixels[iy*int(o.w)*in:][left*in:right*in])
	}
	return square(padded, side, in)
}

func (o *winograd) writeTile(s *step, tile int, sums vector.Grid, bias []float32) bool {
	m := int(o.m)
	out := int(o.out)
	pixels := s.buffer(0, m*m*out)
	s.set.Transform(o.transform(vector.Sums2), square(pixels, m, out), sums, out)
	if s.hasNaN(pixels) { // Every sum contributes to some pixel, so this covers the scratch buffer too.
		return false
	}
	s.set.Combine(vector.Add, pixels, pixels, bias)
	if !s.finish(pixels, &o.f) {
		return false
	}
	image, y, x := o.position(tile)
	words := min(m, int(o.ow)-x) * out
	for row := range min(m, int(o.oh)-y) {
		copy(s.y[((image*int(o.oh)+y+row)*int(o.ow)+x)*out:][:words], pixels[row*m*out:])
	}
	return true
}
