package ocr

import (
	"bytes"
	"image"
	"image/color"
	"math"
	"slices"

	"golang.org/x/image/draw"
)

// Page is an image from which regions can be extracted.
type Page struct{ *image.RGBA }

// NewPage converts an image to a Page. Transparent areas become white.
func NewPage(img image.Image) Page {
	page := image.NewRGBA(image.Rect(0, 0, img.Bounds().Dx(), img.Bounds().Dy()))
	draw.Draw(page, page.Bounds(), image.NewUniform(color.White), image.Point{}, draw.Src)
	draw.Draw(page, page.Bounds(), img, img.Bounds().Min, draw.Over)
	return Page{page}
}

// Whole returns the box that covers the whole page.
func (p Page) Whole() Box {
	return Box{Along: Point{float64(p.Rect.Dx()), 0}, Down: Point{0, float64(p.Rect.Dy())}}
}

// fixedOne is one pixel in the 16.16 fixed-point coordinates that sampling uses, so that all
// machines compute the same result.
const fixedOne = 1 << 16

func toFixed(p Point, by float64) (x, y int) {
	return int(math.Round(p.X / by * fixedOne)), int(math.Round(p.Y / by * fixedOne))
}

// Cut resamples the region b to width x height pixels and places it in the top left corner of an
// image of the given size. The rest of the image is filled with grey. The result has the layout
// that the networks expect: a blue, a green and a red plane.
func (p Page) Cut(b Box, width, height int, size image.Point, grey byte) []byte {
	area := size.X * size.Y
	out := make([]byte, 3*area)
	for i := range out {
		out[i] = grey
	}
	across, down := samplesFor(b.Along, width), samplesFor(b.Down, height)
	x0, y0 := toFixed(b.Corner, 1)
	ax, ay := toFixed(b.Along, float64(2*width*across)) // half the distance between samples
	dx, dy := toFixed(b.Down, float64(2*height*down))
	n := across * down
	for v := range height {
		for u := range width {
			var sum [3]int
			for j := v * down; j < (v+1)*down; j++ {
				for i := u * across; i < (u+1)*across; i++ {
					p.addSample(&sum, x0+(2*i+1)*ax+(2*j+1)*dx-fixedOne/2, y0+(2*i+1)*ay+(2*j+1)*dy-fixedOne/2)
				}
			}
			for c := range 3 {
				out[(2-c)*area+v*size.X+u] = byte((sum[c] + 1<<15*n) / (1 << 16 * n))
			}
		}
	}
	return out
}

// samplesFor returns the number of samples per output pixel along one side, which exceeds 1 when
// the region is scaled down.
func samplesFor(side Point, pixels int) int {
	return min(max(int(math.Ceil(side.length()/float64(pixels)-0.01)), 1), 16)
}

// addSample adds the bilinearly interpolated colour at the fixed-point position (x, y), multiplied
// by 65536, to sum. Pixels outside the page are white.
func (p Page) addSample(sum *[3]int, x, y int) {
	u, v := x>>16, y>>16
	fx, fy := x>>8&255, y>>8&255
	for i, weight := range [4]int{(256 - fx) * (256 - fy), fx * (256 - fy), (256 - fx) * fy, fx * fy} {
		px, py := u+i&1, v+i>>1
		if uint(px) >= uint(p.Rect.Max.X) || uint(py) >= uint(p.Rect.Max.Y) {
			for c := range 3 {
				sum[c] += 255 * weight
			}
			continue
		}
		at := py*p.Stride + 4*px
		for c, b := range p.Pix[at : at+3] {
			sum[c] += int(b) * weight
		}
	}
}

// Reverse rotates an image from Cut by 180 degrees, in place.
func Reverse(pixels []byte) {
	for color := range slices.Chunk(pixels, len(pixels)/3) {
		slices.Reverse(color)
	}
}

// Widened pads an image from Cut, which has the given width, with grey on the right to reach size.
func Widened(pixels []byte, width int, size image.Point, grey byte) []byte {
	out := make([]byte, 0, 3*size.X*size.Y)
	for line := range slices.Chunk(pixels, width) {
		out = append(append(out, line...), bytes.Repeat([]byte{grey}, size.X-width)...)
	}
	return out
}
