package crew

import (
	"math/rand/v2"
	"testing"
)

func TestLineIsFIFOAndReleasesValues(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var l Line[int]
	in, out := 0, 0
	for _, burst := range []int{2, 5, 100, 3 * maxKept} {
		for range 200 {
			for range rng.IntN(burst) {
				in++
				l.Push(in)
			}
			for range rng.IntN(l.Len() + 1) {
				if out++; l.Pop() != out || l.Len() != in-out {
					t.Fatalf("pop %d of %d: wrong value, or wrong length %d", out, in, l.Len())
				}
			}
		}
		for ; l.Len() > 0; out++ {
			l.Pop()
		}
		for _, v := range append(l.single[:], l.values[:cap(l.values)]...) {
			if v != 0 || cap(l.values) > maxKept {
				t.Fatalf("the empty queue retains the value %d, with capacity %d", v, cap(l.values))
			}
		}
	}
}
