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
		angle := x * math.Pi
		return 3 * sinPi(x) * sinPi(x/3) / (angle * angle)
	case x < 1: // the Catmull-Rom spline
		return float64((float64(1.5*x)-2.5)*x*x) + 1
	}
	return float64((float64((2.5-float64(0.5*x))*x)-4)*x) + 2
}

// sinPi returns the sine of x times pi. Unlike math.Sin, it gives the same bits on every CPU.
func sinPi(x float64) float64 {
	const lastPower = 23 // Up to pi/2, the later terms of the Taylor series are below 1e-20.
	halfTurns := math.Round(x)
	angle := (x - halfTurns) * math.Pi
	if int(halfTurns)%2 != 0 {
		angle = -angle
	}
	sum := 1.0
	for n := lastPower; n > 1; n -= 2 {
		sum = 1 - sum*angle*angle/float64(n*(n-1))
	}
	return angle * sum
}
