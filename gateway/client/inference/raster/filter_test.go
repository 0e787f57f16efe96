package raster

import (
	"math"
	"testing"
)

func TestSinPi(t *testing.T) {
	for x := 0.0; x <= 3; x += 1.0 / 512 {
		if got, want := sinPi(x), math.Sin(x*math.Pi); math.Abs(got-want) > 2e-15 {
			t.Errorf("sinPi(%v) = %v, want %v", x, got, want)
		}
	}
}
