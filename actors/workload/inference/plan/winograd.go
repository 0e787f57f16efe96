package plan

import (
	"cmp"
	"slices"
)

// A 3x3 convolution with many channels is two to four times faster with Winograd's minimal
// filtering; see c/winograd.h in package interpreter. The plan contains only the ordinary weights. The
// program transforms them once, which takes additional memory.

const (
	minTiledChannels = 32   // with fewer, the transforms take much of the time that is saved
	maxTiledChannels = 1024 // WIDTH in c/temporary.h
	tileBatch        = 32   // the most tiles whose products are computed together
	tileRows         = 4    // ROWS in c/temporary.h
	tileSkew         = 16   // SKEW in c/winograd.h

	// Transformed weights take at most maxTransformedWords, and only as much as keeps the whole
	// network within maxTiledNetworkWords. So they never cause a network to be split or refused.
	maxTransformedWords  = 128 << 20 / 4
	maxTiledNetworkWords = 384 << 20 / 4
)

// A tiling divides the output of a convolution into squares for Winograd's algorithm.
type tiling struct {
	side, tiles int // output pixels along a side of a tile, and tiles in all images
	pixels      int // output pixels in all images
	in, out     int // channels
}

// chooseTiling returns the tiling that needs the fewest multiplications, or nil if none saves
// enough.
func chooseTiling(images, in, out, groups int, win window) (best *tiling) {
	if groups != 1 || win.kernel != [2]int{3, 3} || win.stride != [2]int{1, 1} || win.dilation != [2]int{1, 1} ||
		min(in, out) < minTiledChannels || max(in, out) > maxTiledChannels || in%4 != 0 || out%4 != 0 {
		return nil
	}
	pixels := images * win.out[0] * win.out[1]
	fewest := 7 * pixels // The direct method needs 9 per pixel.
	for _, side := range []int{2, 4} {
		t := &tiling{side, images * divideUp(win.out[0], side) * divideUp(win.out[1], side), pixels, in, out}
		// With very few tiles, reading the larger weights takes longer than the products.
		if n := t.points() * divideUp(t.tiles, tileRows) * tileRows; n < fewest && t.tiles >= 2*tileRows {
			best, fewest = t, n
		}
	}
	return best
}

func divideUp(n, unit int) int { return (n + unit - 1) / unit }

func (t *tiling) points() int { return (t.side + 2) * (t.side + 2) }

// batch returns the number of tiles per batch, which divides the tiles about evenly.
func (t *tiling) batch() int {
	return divideUp(divideUp(t.tiles, divideUp(t.tiles, tileBatch)), tileRows) * tileRows
}

func (t *tiling) kernelWords() int { return t.points() * (padded(t.out)*t.in + tileSkew) }

func (t *tiling) scratchWords() int { return t.batch() * t.points() * (t.in + t.out + 2*tileSkew) }

// applyTilings converts convolutions to Winograd's algorithm as far as memory allows, starting with
// those that have the largest outputs. It considers the whole network, so that the results do not
// depend on the number of stages.
func (b *builder) applyTilings() {
	var steps []*step
	for _, s := range b.steps {
		// The program checks its inputs against a similar limit, so the transforms cannot overflow.
		if s.tiling != nil && s.weights.largestScaled() < 1<<40 {
			steps = append(steps, s)
		}
	}
	if len(steps) == 0 {
		return
	}
	slices.SortStableFunc(steps, func(x, y *step) int { return cmp.Compare(y.tiling.pixels, x.tiling.pixels) })
	whole := b.wholeSection()
	// With an orchestrator of an earlier release, a job holds two copies of the weights.
	free := min(maxTransformedWords, maxTiledNetworkWords-2*b.weights.size()-whole.allocateBuffers()-whole.heapSize())
	for _, s := range steps {
		if t := s.tiling; t.kernelWords() <= free {
			free -= t.kernelWords()
			kernels, scratch := &buffer{size: t.kernelWords(), persistent: true}, &buffer{size: t.scratchWords()}
			s.code, s.args = stepWinograd, append(s.args, word(t.side), word(t.batch()), arg{in: kernels}, arg{in: scratch}, word(0))
		}
	}
}

// largestScaled returns a bound on the magnitudes of a convolution's packed weights.
func (f *foldableWeights) largestScaled() float64 {
	return f.largest * max(slices.Max(f.scale), -slices.Min(f.scale))
}

// savedOperations returns the multiplications and additions that the section's tilings avoid.
func (b *section) savedOperations() (saved int64) {
	for _, s := range b.steps {
		if t := s.tiling; s.code == stepWinograd {
			saved += 2 * int64(t.in*t.out) * (9*int64(t.pixels) - int64(t.points())*int64(t.tiles))
		}
	}
	return saved
}
