package native

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"

const (
	axes  = 6
	inner = axes - 1
)

type (
	sizes   [axes]uint32
	strides [axes]int32
)

// reach returns the offset of the first element that a walk visits from the lowest one, and the words that it spans.
func (n *sizes) reach(by *strides) (origin, words int) {
	words = 1
	for a, stride := range by {
		distance := size(n[a]-1, uint32(max(stride, -stride)))
		words = size(words + distance)
		if stride < 0 {
			origin = size(origin + distance)
		}
	}
	return origin, words
}

// lower moves an address to the lowest element of a walk, and returns the words that the walk spans.
func (s *step) lower(address *uint32, n *sizes, by *strides) (*uint32, int) {
	origin, words := n.reach(by)
	count := size(n[:]...)
	s.require(count > 0 && count < tooLarge && size(*address) >= origin && size(*address) < tooLarge)
	*address -= uint32(origin)
	s.work = float64(count) + callWork*float64(size(n[:inner]...))
	return address, words
}

// A walk visits the rows along the innermost axis, and tracks their offsets in two operands.
type walk struct {
	n     *sizes
	by    [2]*strides
	index sizes
	at    [2]int
}

func newWalk(n *sizes, first, second *strides) walk {
	w := walk{n: n, by: [2]*strides{first, second}}
	w.at[0], _ = n.reach(first)
	w.at[1], _ = n.reach(second)
	return w
}

func (w *walk) advance() {
	for a := inner - 1; a >= 0; a-- {
		w.index[a]++
		steps := 1
		if w.index[a] == w.n[a] {
			steps -= int(w.n[a])
			w.index[a] = 0
		}
		w.at[0] += steps * int(w.by[0][a])
		w.at[1] += steps * int(w.by[1][a])
		if steps == 1 {
			return
		}
	}
}

// gatherRow fills y with the elements of x that are stride words apart. Inlined, its loop would not keep its
// variables in registers.
//
//go:noinline
func gatherRow(y, x []float32, at, stride int) {
	if stride == 1 {
		copy(y, x[at:])
		return
	}
	for i := range y {
		y[i] = x[at]
		at += stride
	}
}

// copying is Copy in elements.h.
type copying struct {
	x, y   uint32
	n      sizes
	xs, ys strides
}

func (o *copying) declare(s *step) {
	s.x = s.reads(s.lower(&o.x, &o.n, &o.xs))
	s.y = s.writes(s.lower(&o.y, &o.n, &o.ys))
}

func (o *copying) compute(s *step) bool {
	planes := o.n
	planes[inner-1] = 1
	w := newWalk(&o.n, &o.xs, &o.ys)
	w.n = &planes
	for range size(planes[:inner]...) {
		o.copyPlane(s, w.at[0], w.at[1])
		w.advance()
	}
	return true
}

// copyPlane copies along the two innermost axes. A transposition takes a few columns at a time, whose cache lines serve
// many rows. That changes the order of the stores, so the rows of y must not overlap.
func (o *copying) copyPlane(s *step, from, to int) {
	n := int(o.n[inner])
	xs := int(o.xs[inner])
	ys := int(o.ys[inner])
	block := n
	if xs != 1 && ys == 1 && int(o.ys[inner-1]) >= n {
		block = 64
	}
	for column := 0; column < n; column += block {
		x := from + column*xs
		y := to + column
		for range o.n[inner-1] {
			if ys == 1 {
				gatherRow(s.y[y:][:min(block, n-column)], s.x, x, xs)
			} else {
				for i := range n {
					s.y[y+i*ys] = s.x[x+i*xs]
				}
			}
			x += int(o.xs[inner-1])
			y += int(o.ys[inner-1])
		}
	}
}

// takeFirst is FIRST in elements.h. The four operators of arithmetic have the codes of vector.Operator there.
const takeFirst = 14

type combine struct {
	op, x, z, y uint32
	n           sizes
	xs, zs      strides
	f           activation
}

func (o *combine) declare(s *step) {
	s.require(o.f.isSupported() && (o.op <= uint32(vector.Divide) || o.op == takeFirst))
	s.x = s.reads(s.lower(&o.x, &o.n, &o.xs))
	s.z = s.reads(s.lower(&o.z, &o.n, &o.zs))
	s.y = s.writes(&o.y, size(o.n[:]...))
}

func (o *combine) compute(s *step) bool {
	w := newWalk(&o.n, &o.xs, &o.zs)
	n := int(o.n[inner])
	finished := 0
	for done := 0; done < len(s.y); w.advance() {
		for i := 0; i < n; i += runWords {
			y := s.y[done:][:min(n-i, runWords)]
			o.computeRun(s, y, w.at[0]+i*int(o.xs[inner]), w.at[1]+i*int(o.zs[inner]))
			done += len(y)
			if done-finished < runWords/2 {
				continue
			}
			if !s.finish(s.y[finished:done], &o.f) {
				return false
			}
			finished = done
		}
	}
	return s.finish(s.y[finished:], &o.f)
}

func (o *combine) computeRun(s *step, y []float32, xAt, zAt int) {
	x := s.x[xAt:]
	if o.xs[inner] != 1 || o.op == takeFirst {
		gatherRow(y, s.x, xAt, int(o.xs[inner]))
		x = y
	}
	switch op := vector.Operator(o.op); {
	case o.op == takeFirst:
	case o.zs[inner] == 0:
		s.set.CombineScalar(op, y, x, s.z[zAt])
	case o.zs[inner] == 1:
		s.set.Combine(op, y, x, s.z[zAt:])
	default:
		z := s.buffer(0, len(y))
		gatherRow(z, s.z, zAt, int(o.zs[inner]))
		s.set.Combine(op, y, x, z)
	}
}
