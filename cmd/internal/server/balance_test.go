package server

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTransfers(t *testing.T) {
	for _, c := range []struct {
		name  string
		loads []int
		want  []int // sent by the first member
	}{
		{"alone", []int{100}, []int{0}},
		{"a difference of one", []int{2, 1, 1}, []int{0, 0, 0}},
		{"a difference of a tenth", []int{1000, 900}, []int{0, 0}},
		{"all at one member", []int{6, 0, 0}, []int{0, 2, 2}},
		{"a twentieth in a round", []int{2000, 0, 0}, []int{0, 50, 50}},
		{"a receiver sends nothing", []int{0, 9}, []int{0, 0}},
	} {
		if got := transfers(c.loads, 0); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v sends %v, want %v", c.name, c.loads, got, c.want)
		}
	}
}

// TestTransfersConverge lets every member carry out its part of the plan, round after round.
func TestTransfersConverge(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		loads := make([]int, 2+random.IntN(6))
		for i := range loads {
			loads[i] = random.IntN(2) * random.IntN(1<<random.IntN(13))
		}
		for round := 0; ; round++ {
			next := slices.Clone(loads)
			for from := range loads {
				for to, n := range transfers(loads, from) {
					next[from] -= n
					next[to] += n
				}
			}
			if slices.Equal(next, loads) {
				break
			}
			if loads = next; round > 50 || slices.Min(loads) < 0 {
				t.Fatalf("seed %d: %v after %d rounds", seed, loads, round)
			}
		}
		if most := slices.Max(loads); most-slices.Min(loads) > max(1, most/10) {
			t.Errorf("seed %d: ended at %v", seed, loads)
		}
	}
}
