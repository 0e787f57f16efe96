// Package ocr implements the steps around three PaddleOCR networks that together read the text of a
// page. The first network detects lines, the second detects which are upside down, and the third
// recognises the characters. The networks run elsewhere. This package uses only integer arithmetic
// and floating-point operations that round identically on every machine, so a page yields the same
// text everywhere.
//
// Lines must be straight, although they may be rotated. Rows are read across the whole page, even
// if it has several columns.
package ocr

import "math"

// Point is a position or a vector on a page, in pixels.
type Point struct{ X, Y float64 }

func (p Point) plus(q Point) Point { return Point{p.X + q.X, p.Y + q.Y} }

func (p Point) times(f float64) Point { return Point{float64(p.X * f), float64(p.Y * f)} }

func (p Point) length() float64 { return math.Sqrt(float64(p.X*p.X) + float64(p.Y*p.Y)) }

// Box is a rectangle on a page, oriented in the reading direction of its text.
type Box struct {
	Corner      Point // top left corner, relative to the text
	Along, Down Point // vectors from Corner to the end of the line and to its bottom
}

// Corners returns the box's corners in order around its perimeter.
func (b Box) Corners() [4]Point {
	end := b.Corner.plus(b.Along)
	return [4]Point{b.Corner, end, end.plus(b.Down), b.Corner.plus(b.Down)}
}

func (b Box) centre() Point { return b.Corner.plus(b.Along.plus(b.Down).times(0.5)) }

// turned returns the same rectangle with its reading direction rotated 90 degrees clockwise.
func (b Box) turned() Box {
	return Box{b.Corner.plus(b.Along), b.Down, b.Along.times(-1)}
}

// Reversed returns the same rectangle with its reading direction rotated 180 degrees, for a line
// that is upside down.
func (b Box) Reversed() Box { return b.turned().turned() }

// scaled returns the box with all coordinates multiplied by f.
func (b Box) scaled(f float64) Box { return Box{b.Corner.times(f), b.Along.times(f), b.Down.times(f)} }

// Ratio returns the box's length divided by its height.
func (b Box) Ratio() float64 { return b.Along.length() / b.Down.length() }
