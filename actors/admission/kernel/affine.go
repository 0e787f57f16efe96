package kernel

import (
	"maps"
	"math"
)

// affine is base + the sum of factor * variable, and never wraps. It proves that indices lie inside and never meet.
type affine struct {
	base  int64
	terms map[*variable]int64
}

// itself is the form of a variable that is made of nothing else.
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

// times returns nil where the product is beyond all types.
func (a *affine) times(factor int64) *affine {
	lo, hi := a.span()
	if math.Abs(float64(factor))*float64(max(-lo, hi)) > 1<<33 {
		return nil
	}
	return (&affine{}).plus(a, factor)
}

// formOf returns nil for what is not linear, or could wrap.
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
