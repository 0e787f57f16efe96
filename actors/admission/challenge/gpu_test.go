package challenge

import (
	"errors"
	"testing"
)

func TestGPUModules(t *testing.T) {
	for side := MinSide; side <= MaxSide; side *= 2 {
		module, fuel, err := GPUModule(side)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("side %d: %d bytes, %d fuel, %d operations", side, len(module), fuel, GPUWork(side))
	}
	for _, side := range []int{0, MinSide / 2, MinSide + 1, 2 * MaxSide} {
		if _, _, err := GPUModule(side); !errors.Is(err, ErrSize) {
			t.Errorf("side %d: %v", side, err)
		}
	}
}

func TestNextSide(t *testing.T) {
	for _, c := range []struct {
		side int
		us   uint64
		want int
	}{
		{0, 0, 256},
		{256, 0, 4096},
		{256, 200, 4096},
		{256, 5_000, 1024},
		{256, 125_000, 512},
		{256, 125_001, 0},
		{1024, 1 << 62, 0},
		{2048, 100_000, 4096},
		{4096, 1, 0},
	} {
		if got := NextSide(c.side, c.us); got != c.want {
			t.Errorf("after side %d in %d us: %d, want %d", c.side, c.us, got, c.want)
		}
	}
}
