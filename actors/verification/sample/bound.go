package sample

import "sort"

const (
	// Unbounded is the bound, in wrong chunks per million, that says nothing.
	Unbounded = 1_000_000
	// WeakestBound is the highest bound that a statement gives.
	WeakestBound = 990_000
	// ConfidencePercent is the least probability that a report is true.
	ConfidencePercent = 95
)

// risk returns the probability with which a pipeline's draw may lead to a false statement.
func risk(draw uint32) float64 {
	if draw <= 1 {
		return 0.045
	}
	return 0.005 / float64(uint64(draw)*uint64(draw-1))
}

// leastToMeet returns the least k for which a random choice of k among the chunks misses a set of
// the given size with no more than the draw's risk. That probability is symmetric in the two sizes.
//
// A replay must get the same number. The loop has no addition that a compiler could fuse with a
// multiplication, so it rounds in the same way on every CPU.
func leastToMeet(chunks, size, draw uint32) uint32 {
	limit := risk(draw)
	miss := 1.0
	k := uint32(0)
	for miss > limit && k < chunks {
		miss = miss * float64(chunks-size-k) / float64(chunks-k)
		k++
	}
	return k
}

// Bound returns the share of wrong chunks, per million, that a stage stays below if a sample has
// found none. It is 0 if the sample has all chunks.
func Bound(chunks, sampled, draw uint32) uint32 {
	switch {
	case sampled >= chunks:
		return 0
	case sampled == 0:
		return Unbounded
	}
	wrong := uint64(leastToMeet(chunks, sampled, draw))
	return uint32((wrong*Unbounded + uint64(chunks) - 1) / uint64(chunks))
}

// Size returns the size of the smallest sample that establishes a bound.
func Size(chunks, perMillion, draw uint32) uint32 {
	return uint32(sort.Search(int(chunks), func(n int) bool {
		return Bound(chunks, uint32(n), draw) <= perMillion
	}))
}
