package vector

import "math"

// A Function maps each element by itself.
type Function int

// The comments give the functions that have the parameters a, b and c.
const (
	Abs    Function = iota + 1
	Affine          // x*a + b
	Ceil
	Clip // to the range from a to b
	DividedSwish
	Elu // (exp(x*b) - 1) * a for a negative x
	Erf
	Exp
	Floor
	FromInteger
	HardSigmoid // x*a + b, clipped to the range from 0 to 1
	HardSwish
	Leaky // x*a for a negative x
	Negate
	Quantize // round(x) + a, clipped to the range from b to c
	Reciprocal
	Round
	Sigmoid
	Sqrt
	Swish
	Tanh
	Trunc
	functionCount
)

// Map applies a function in place.
func (s *Set) Map(f Function, y []float32, parameters ...float32) {
	copy(s.scalars[:], parameters)
	s.functions[f](&y[0], &y[0], &s.scalars[0], len(y))
}

// An Operator combines two elements.
type Operator int

// Least and Most return their first operand unless the second is less or greater.
const (
	Add Operator = iota
	Subtract
	Multiply
	Divide
	Least
	Most
	operatorCount
)

// Combine sets each y[i] to x[i] op z[i].
func (s *Set) Combine(op Operator, y, x, z []float32) {
	s.withVector[op](&y[0], first(x, len(y)), first(z, len(y)), len(y))
}

// CombineScalar sets each y[i] to x[i] op z.
func (s *Set) CombineScalar(op Operator, y, x []float32, z float32) {
	s.scalars[0] = z
	s.withScalar[op](&y[0], first(x, len(y)), &s.scalars[0], len(y))
}

// Fold combines the whole groups of four words in x, lane by lane and in order. op is Add, Least or Most.
func (s *Set) Fold(op Operator, x []float32) [4]float32 {
	if len(x) < 8 {
		return [4]float32(x)
	}
	s.fold[op](&s.scalars[0], &x[4], &x[0], len(x)/4-1)
	return s.scalars
}

// Largest returns the largest magnitude in x, or NaN if x has one.
func (s *Set) Largest(x []float32) float32 { return math.Float32frombits(s.largest(&x[0], len(x))) }

// ToPairs stores the differences of x from zero as 16-bit integers, in groups of four words.
func (s *Set) ToPairs(y, x []float32, zero float32, groups int) {
	s.scalars[0] = zero
	s.toPairs(first(y, 4*groups), first(x, 8*groups), &s.scalars[0], groups)
}

// A Format is a narrow type of weights.
type Format int

// Bytes are unsigned and become 16-bit integers. The other formats become float32.
const (
	Bytes Format = iota
	Float16
	BFloat16
	formatCount
)

// MinWiden is the fewest words that Widen can write.
const MinWiden = 16

// Widen fills an even number of words from half as many. It subtracts the offset from bytes.
func (s *Set) Widen(f Format, y, x []float32, offset uint16) {
	s.scalars[0] = math.Float32frombits(uint32(offset))
	last := len(y) - s.lanes // The last vector may overlap the one before it.
	s.widen[f](&y[last], first(x[last/2:], s.lanes/2), &s.scalars[0], 1)
	s.widen[f](&y[0], &x[0], &s.scalars[0], len(y)/s.lanes)
}
