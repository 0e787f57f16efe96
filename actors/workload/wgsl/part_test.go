package wgsl

import (
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestWriters interprets random kernels and checks that Writers includes the workgroup that
// actually wrote each word.
func TestWriters(t *testing.T) {
	t.Parallel()
	written, named := 0, 0
	seeds := soaktest.Size(100, 750, 3000)
	for seed := range uint64(seeds) {
		r := &sampler{randomSource: rand.New(rand.NewPCG(seed, 0))}
		text := limited + r.guarded() + "}\n"
		k, err := Parse([]byte(text))
		if err != nil {
			continue
		}
		wrote := map[uint32][3]uint32{}
		for e, by := range compute(k, make([]byte, k.Input()), r.randomSource.(*rand.Rand)).seen {
			if e.v == k.buffers[1] && by.written {
				wrote[e.at] = [3]uint32{uint32(by.first>>8) & 0xffff, uint32(by.first>>24) & 0xffff, uint32(by.first >> 40)}
			}
		}
		for word := range k.buffers[1].length {
			groups, ok := k.Writers(int(word))
			if !ok {
				t.Fatalf("seed %d: too many workgroups may write word %d\n%s", seed, word, text)
			}
			named += len(groups)
			if group, ok := wrote[word]; ok {
				written++
				if !slices.Contains(groups, group) {
					t.Fatalf("seed %d: workgroup %v wrote word %d, but Writers returned %v\n%s", seed, group, word, groups, text)
				}
			}
		}
	}
	if written < seeds/3 || named > written*5/4 {
		t.Errorf("%d words were written and Writers returned %d workgroups; want at least %d words and few extra workgroups", written, named, seeds/3)
	}
}

// TestNoWriters checks that Writers returns false if other passes or atomic operations contribute
// to the result.
func TestNoWriters(t *testing.T) {
	for _, file := range []string{"primes", "reduce"} {
		text, err := os.ReadFile("testdata/" + file + ".wgsl")
		if err != nil {
			t.Fatal(err)
		}
		if groups, ok := parsed(t, string(text)).Writers(0); ok {
			t.Errorf("%s: Writers(0) = %v, true; want false", file, groups)
		}
	}
}
