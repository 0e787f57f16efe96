package native

import (
	"slices"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// The codes of activations that need special treatment; see functions.h.
const (
	toBytes = 27
	toWords = 28
	scaled  = 256
)

// functions has the native form of each activation, or 0.
var functions = [scaled]vector.Function{
	1: vector.Clip, 2: vector.HardSwish, 3: vector.HardSigmoid, 4: vector.Sigmoid, 5: vector.Swish, 6: vector.Sqrt,
	7: vector.Exp, 8: vector.Tanh, 9: vector.Abs, 10: vector.Negate, 11: vector.Leaky, 12: vector.Reciprocal,
	13: vector.Floor, 14: vector.Ceil, 15: vector.Round, 17: vector.Erf, 18: vector.Elu, 26: vector.Trunc,
	toBytes: vector.Quantize, toWords: vector.Quantize, 29: vector.DividedSwish,
}

type activation struct {
	code               uint32
	a, b, scale, shift float32
}

func (f *activation) isSupported() bool { return f.code%scaled == 0 || functions[f.code%scaled] != 0 }

// runWords is the number of results that stay in the first-level cache between two passes.
const runWords = 2048

// finish applies an activation, and reports whether all results are numbers.
func (s *step) finish(y []float32, f *activation) bool {
	code := f.code % scaled
	highest := f.b + 255
	if code == toWords {
		highest = f.b + 65535
	}
	for run := range slices.Chunk(y, runWords) {
		if code != 0 {
			s.set.Map(functions[code], run, f.a, f.b, highest)
		}
		if f.code&scaled != 0 {
			s.set.Map(vector.Affine, run, f.scale, f.shift)
		}
		if s.hasNaN(run) {
			return false
		}
	}
	return true
}
