package examples

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"image"
	"image/png"
)

// Picture renders a ray-traced image, with one tile per chunk.
type Picture struct {
	Width, Height         int // in pixels
	TileWidth, TileHeight int // in pixels; tiles at the right and bottom edges may be smaller
	Samples               int // per pixel
	Bounces               int // per sample
	Seed                  uint64
}

// NewPicture returns an image of 640 x 360 pixels in 48 tiles, with 256 samples per pixel, or 32 if
// quick is set.
func NewPicture(quick bool) Picture {
	p := Picture{Width: 640, Height: 360, TileWidth: 80, TileHeight: 60, Samples: 256, Bounces: 6, Seed: 42}
	if quick {
		p.Samples = 32
	}
	return p
}

// Module returns the name of the module to run.
func (Picture) Module() string { return "raytrace" }

// tiles returns the tiles in chunk order, which is left to right and then top to bottom.
func (p Picture) tiles() []image.Rectangle {
	var tiles []image.Rectangle
	whole := image.Rect(0, 0, p.Width, p.Height)
	for y := 0; y < p.Height; y += p.TileHeight {
		for x := 0; x < p.Width; x += p.TileWidth {
			tiles = append(tiles, image.Rect(x, y, x+p.TileWidth, y+p.TileHeight).Intersect(whole))
		}
	}
	return tiles
}

// Chunks returns the input of each job.
func (p Picture) Chunks() [][]byte {
	var chunks [][]byte
	for _, t := range p.tiles() {
		b := make([]byte, 0, 40)
		for _, v := range []int{p.Width, p.Height, t.Min.X, t.Min.Y, t.Dx(), t.Dy(), p.Samples, p.Bounces} {
			b = binary.LittleEndian.AppendUint32(b, uint32(v))
		}
		chunks = append(chunks, binary.LittleEndian.AppendUint64(b, p.Seed))
	}
	return chunks
}

// OutputSizes returns the size of each job's output in bytes.
func (p Picture) OutputSizes() []int {
	var sizes []int
	for _, t := range p.tiles() {
		sizes = append(sizes, 3*t.Dx()*t.Dy())
	}
	return sizes
}

// Fuel returns a chunk's fuel limit, which allows about 6,000 units per sample.
func (p Picture) Fuel() uint64 { return uint64(p.TileWidth*p.TileHeight*p.Samples)*6000 + 1_000_000 }

// Assemble returns the RGB pixels of the whole image, three bytes each, row by row.
func (p Picture) Assemble(outputs [][]byte) ([]byte, error) {
	if _, err := join(p, outputs); err != nil {
		return nil, err
	}
	pixels := make([]byte, 3*p.Width*p.Height)
	for i, t := range p.tiles() {
		for y := range t.Dy() {
			at := 3 * ((t.Min.Y+y)*p.Width + t.Min.X)
			copy(pixels[at:], outputs[i][3*y*t.Dx():3*(y+1)*t.Dx()])
		}
	}
	return pixels, nil
}

// PNG encodes the result of Assemble as a PNG file.
func (p Picture) PNG(pixels []byte) ([]byte, error) {
	if len(pixels) != 3*p.Width*p.Height {
		return nil, fmt.Errorf("%w: %d bytes are not %d x %d pixels", ErrOutput, len(pixels), p.Width, p.Height)
	}
	img := image.NewNRGBA(image.Rect(0, 0, p.Width, p.Height))
	for i := range p.Width * p.Height {
		copy(img.Pix[4*i:], pixels[3*i:3*i+3])
		img.Pix[4*i+3] = 255
	}
	var b bytes.Buffer
	if err := png.Encode(&b, img); err != nil {
		return nil, fmt.Errorf("encode image: %w", err)
	}
	return b.Bytes(), nil
}

// Describe returns a one-line summary with the size and mean brightness of the image.
func (p Picture) Describe(pixels []byte) (string, error) {
	sum := 0
	for _, v := range pixels {
		sum += int(v)
	}
	return fmt.Sprintf("image of %d x %d pixels, %d samples each, mean brightness %d of 255",
		p.Width, p.Height, p.Samples, sum/max(1, len(pixels))), nil
}
