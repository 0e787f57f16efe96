package raster

import "math"

// Filter is one of Pillow's ways to interpolate between pixels.
type Filter int

// The values of Filter.
const (
	Bilinear Filter = iota
	Bicubic
	Lanczos
)

func (kind Filter) String() string {
	return [...]string{Bilinear: "bilinear", Bicubic: "bicubic", Lanczos: "Lanczos"}[kind]
}

// radius returns the distance in pixels from which the weight is 0.
func (kind Filter) radius() float64 { return [...]float64{Bilinear: 1, Bicubic: 2, Lanczos: 3}[kind] }

// weight returns the weight of a pixel at the distance x.
func (kind Filter) weight(x float64) float64 {
	switch {
	case x >= kind.radius():
		return 0
	case kind == Bilinear || x == 0:
		return 1 - x
	case kind == Lanczos:
		x *= math.Pi
		return 3 * math.Sin(x) * math.Sin(x/3) / (x * x)
	case x < 1: // the Catmull-Rom spline
		return (1.5*x-2.5)*x*x + 1
	}
	return ((2.5-0.5*x)*x-4)*x + 2
}
