package raster

import (
	"errors"
	"fmt"
	"image"
	"image/color"
	"io"
	"runtime/debug"
	"strings"
)

// Limits on the size of an image. A small file can declare huge dimensions.
const (
	MaxPixels = 200_000_000
	maxSide   = 1 << 18
)

// largePixels is the size from which an image takes much longer to decode than a garbage collection.
const largePixels = 16_000_000

// A Header describes an image file.
type Header struct {
	Size        image.Point // of the upright image
	Orientation Orientation
	Deep        bool // a channel has 16 bits
	format      string
	inverted    bool // see metadata
}

// An Image is a decoded file.
type Image struct {
	Header
	Stored image.Image // the pixels before the orientation is applied
}

// ReadHeader describes a file without decoding its pixels. It refuses an image that is too large or has several
// frames.
func ReadHeader(r *io.SectionReader) (Header, error) {
	format := Format(bytesAt(r, 0, int(min(r.Size(), signatureBytes))))
	c, ok := codecs[format]
	switch {
	case ok:
	case r.Size() == 0:
		return Header{}, errors.New("is empty")
	case format == "":
		return Header{}, errors.New("is not an image: want PNG, JPEG, WebP or TIFF")
	case isImage(format):
		return Header{}, fmt.Errorf("has the unsupported format %s: save it as PNG or JPEG", format)
	default:
		return Header{}, fmt.Errorf("is %s, which is not supported: save its samples as a NumPy array", format)
	}
	m, err := c.metadata(r)
	if err != nil {
		return Header{}, err
	}
	if m.frames {
		return Header{}, fmt.Errorf("is a %s file with several pages or frames: save each as a file of its own", format)
	}
	config, err := c.config(io.NewSectionReader(r, 0, r.Size()))
	if err != nil {
		return Header{}, decodingError(err)
	}
	if w, h := config.Width, config.Height; min(w, h) < 1 || max(w, h) > maxSide || w > MaxPixels/h {
		return Header{}, fmt.Errorf("has %d x %d pixels; the limit is %d million pixels, and %d on a side", w, h, MaxPixels/1_000_000, maxSide)
	}
	model := config.ColorModel
	return Header{
		Size: m.orientation.Size(image.Pt(config.Width, config.Height)), Orientation: m.orientation, format: format, inverted: m.inverted,
		Deep: model == color.Gray16Model || model == color.RGBA64Model || model == color.NRGBA64Model,
	}, nil
}

// Decode decodes a file that [ReadHeader] accepts.
func Decode(r *io.SectionReader) (*Image, error) {
	h, err := ReadHeader(r)
	if err != nil {
		return nil, err
	}
	if h.Size.X*h.Size.Y >= largePixels {
		// The collector lets the heap double, so earlier images would otherwise stay in memory beside this one.
		debug.FreeOSMemory()
	}
	stored, err := codecs[h.format].decode(io.NewSectionReader(r, 0, r.Size()))
	if err != nil {
		return nil, decodingError(err)
	}
	if stored.Bounds() != (image.Rectangle{Max: h.Orientation.Size(h.Size)}) {
		return nil, errors.New("is corrupt: its size differs from that in its header")
	}
	if g, ok := stored.(*image.Gray); ok && h.inverted {
		for i := range g.Pix {
			g.Pix[i] ^= 0xff
		}
	}
	return &Image{h, stored}, nil
}

func decodingError(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("is corrupt: the file is truncated")
	case strings.Contains(err.Error(), "unsupported"): // Each decoder has an error type of its own for this.
		return fmt.Errorf("cannot be decoded (%w): save it as PNG", err)
	}
	return fmt.Errorf("is corrupt: %w", err)
}
