package raster

import (
	"image"
	"math"
)

// Fit is a way to map an image to a canvas with another aspect ratio.
type Fit string

// The values of Fit.
const (
	Crop      Fit = "crop"      // scale the largest centred part that has the canvas's aspect ratio
	Stretch   Fit = "stretch"   // scale each axis on its own
	Pad       Fit = "pad"       // scale the whole image and centre it on black
	Letterbox Fit = "letterbox" // like Pad, but on grey and with the rounding of Ultralytics
	ImageNet  Fit = "imagenet"  // scale to 256/224 of the canvas and keep the centre, as torchvision does
)

// Fits lists the values of Fit.
var Fits = []Fit{Crop, Stretch, Pad, Letterbox, ImageNet}

// padding returns the level of the pixels that the image does not cover.
func (f Fit) padding() float32 {
	if f == Letterbox {
		return 114
	}
	return 0
}

// A Placement maps a part of an upright image to a canvas. Neither rectangle is empty.
type Placement struct {
	From image.Rectangle // within the image
	To   image.Rectangle // may extend beyond the canvas
}

// Place returns the placement of an image of the given size on a canvas.
func (f Fit) Place(size, canvas image.Point) Placement {
	p := Placement{image.Rectangle{Max: size}, image.Rectangle{Max: canvas}}
	switch f {
	case Crop:
		p.From = centred(shrunkToRatio(size, canvas), size)
	case Pad:
		p.To = centred(shrunkToRatio(canvas, size), canvas)
	case Letterbox:
		scale := min(float64(canvas.X)/float64(size.X), float64(canvas.Y)/float64(size.Y))
		p.To = centred(image.Pt(max(nearest(float64(size.X)*scale), 1), max(nearest(float64(size.Y)*scale), 1)), canvas)
	case ImageNet:
		least := image.Pt(nearest(float64(canvas.X)*256/224), nearest(float64(canvas.Y)*256/224))
		scaled := grownToRatio(least, size)
		margin := image.Pt(nearest(float64(scaled.X-canvas.X)/2), nearest(float64(scaled.Y-canvas.Y)/2))
		p.To = image.Rectangle{Max: scaled}.Sub(margin)
	}
	return p
}

// Place returns the placement of an image of the given size.
func (c Canvas) Place(size image.Point) Placement {
	scaled := c.Scaled
	if scaled == (image.Point{}) {
		return c.Fit.Place(size, c.Size)
	}
	if c.Fit == Crop {
		scaled = grownToRatio(scaled, size)
	}
	return Placement{From: image.Rectangle{Max: size}, To: centred(scaled, c.Size)}
}

// ToImage converts a position on the canvas to one in the upright image. The origin of both is the outer corner of the
// first pixel.
func (p Placement) ToImage(x, y float64) (float64, float64) {
	return float64(p.From.Min.X) + (x-float64(p.To.Min.X))*float64(p.From.Dx())/float64(p.To.Dx()),
		float64(p.From.Min.Y) + (y-float64(p.To.Min.Y))*float64(p.From.Dy())/float64(p.To.Dy())
}

// shrunkToRatio shortens one side of size so that it has the aspect ratio of other.
func shrunkToRatio(size, other image.Point) image.Point {
	return image.Pt(min(size.X, max(size.Y*other.X/other.Y, 1)), min(size.Y, max(size.X*other.Y/other.X, 1)))
}

// grownToRatio lengthens one side of size so that it has the aspect ratio of other.
func grownToRatio(size, other image.Point) image.Point {
	return image.Pt(max(size.X, size.Y*other.X/other.Y), max(size.Y, size.X*other.Y/other.X))
}

func centred(inner, outer image.Point) image.Rectangle {
	return image.Rectangle{Max: inner}.Add(outer.Sub(inner).Div(2))
}

// nearest rounds as Python does.
func nearest(x float64) int { return int(math.RoundToEven(x)) }
