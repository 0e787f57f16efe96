// Package vector has the innermost loops of the network interpreter in AVX2 and AVX-512. Each performs the operations of
// its counterpart in actors/workload/inference/interpreter/c in the same order, without fused multiply-add. The results therefore have
// the same bits, except for the sign and payload of a NaN.
//
// The assembly touches only the slices that it is given: a method panics if one of them is empty or too short.
package vector

//go:generate go run ./generate .

// A Set holds the loops for one instruction set, and their temporary memory. It is not safe for concurrent use.
type Set struct {
	lanes int // words in a vector
	rows  int // rows in the largest tile of a product

	functions                    [functionCount]loop
	withVector, withScalar, fold [operatorCount]loop
	widen                        [formatCount]loop
	toPairs                      loop
	floatTile, pairTile          [maxRows + 1][3]tile // by the numbers of rows and vectors
	largest                      func(x *float32, n int) uint32
	depthwise                    func(y, x, w, bias *float32, taps *[2]uint32, count, channels, pixels, xs int)
	lines                        [transformCount]func(y, x *float32, ys, xs, yl, xl, n, count int)
	strips                       stripLoops

	// Local variables would escape to the heap, because the loops are called indirectly.
	scalars [4]float32
	bias    [maxColumns]float32
	edge    [maxRows * maxColumns]float32
	half    [maxPoints * maxPoints * transformChannels]float32
}

type (
	loop func(y, x, z *float32, n int)
	tile func(y, x, w, bias, next *float32, ys, xs, terms, panels int)
)

// first returns the address of a slice of which a loop will touch n > 0 words.
func first(v []float32, n int) *float32 {
	_ = v[n-1]
	return &v[0]
}

// span returns the words that count rows of n words cover.
func span(count, stride, n int) int {
	if count < 1 || n < 1 || uint(count|stride|n) >= 1<<31 {
		panic("vector: invalid shape")
	}
	return (count-1)*stride + n
}
