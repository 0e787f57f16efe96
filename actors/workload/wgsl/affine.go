package wgsl

import (
	"maps"
	"math"
)

// affine is a linear expression: base plus the sum of factor * variable over its terms. Its value
// never wraps around. Affine forms are used to prove that indices are in bounds and that different
// invocations access different elements.
type affine struct {
	base  int64
	terms map[*variable]int64
}

// affineVariable returns the affine form that consists of v alone.
func affineVariable(v *variable) *affine { return &affine{terms: map[*variable]int64{v: 1}} }

func (a *affine) span() (lo, hi int64) { return (*constraints)(nil).box(a) }

func (a *affine) plus(b *affine, factor int64) *affine {
	sum := &affine{a.base + factor*b.base, maps.Clone(a.terms)}
	if sum.terms == nil {
		sum.terms = map[*variable]int64{}
	}
	for v, f := range b.terms {
		if sum.terms[v] += factor * f; sum.terms[v] == 0 {
			delete(sum.terms, v)
		}
	}
	return sum
}

// times returns a multiplied by factor, or nil if the result could not fit any 32-bit type.
func (a *affine) times(factor int64) *affine {
	lo, hi := a.span()
	if math.Abs(float64(factor))*float64(max(-lo, hi)) > 1<<33 {
		return nil
	}
	return (&affine{}).plus(a, factor)
}

// formOf returns the affine form of e, or nil if e is not linear or could wrap around.
func formOf(e *expression) *affine {
	a := linear(e)
	if a == nil || len(a.terms) > 16 {
		return nil
	}
	lo, hi := a.span()
	if e.kind == u32 && (lo < 0 || hi > math.MaxUint32) || e.kind == i32 && (lo < math.MinInt32 || hi > math.MaxInt32) {
		return nil
	}
	return a
}

func linear(e *expression) *affine {
	switch e.op {
	case "literal":
		return &affine{base: e.value}
	case "variable":
		return e.v.form
	case "call":
		if e.name == "i32" || e.name == "u32" {
			return formOf(e.args[0])
		}
	case "+", "-", "*", "<<":
		a, b := formOf(e.args[0]), formOf(e.args[1])
		if a == nil || b == nil {
			return nil
		}
		switch {
		case e.op == "+":
			return a.plus(b, 1)
		case e.op == "-":
			return a.plus(b, -1)
		case e.op == "<<" && len(b.terms) == 0:
			return a.times(1 << (b.base & 31))
		case e.op == "*" && len(b.terms) == 0:
			return a.times(b.base)
		case e.op == "*" && len(a.terms) == 0:
			return b.times(a.base)
		}
	}
	return nil
}
