package raster

import (
	"image"
	"image/color"
)

// readRow stores the red, green and blue values of the stored pixels from (x, y) onwards in rgb. The values are from 0
// to 255, and have fractions if the image has 16 bits. Transparent pixels are composited on background.
func (m *Image) readRow(rgb []float32, x, y int, background [3]uint8) {
	switch s := m.Stored.(type) {
	case *image.YCbCr:
		m.readYCbCr(rgb, s, x, y)
	case *image.NYCbCrA:
		m.readYCbCr(rgb, &s.YCbCr, x, y)
		for i, alpha := range s.A[s.AOffset(x, y):][:len(rgb)/3] {
			composite(rgb[3*i:], alpha, background)
		}
	case *image.NRGBA:
		pix := s.Pix[s.PixOffset(x, y):]
		for i := range len(rgb) / 3 {
			p := pix[4*i : 4*i+4]
			rgb[3*i], rgb[3*i+1], rgb[3*i+2] = float32(p[0]), float32(p[1]), float32(p[2])
			composite(rgb[3*i:], p[3], background)
		}
	case image.RGBA64Image: // all other types that the decoders return
		for i := range len(rgb) / 3 {
			p := s.RGBA64At(x+i, y)
			for c, premultiplied := range [3]uint16{p.R, p.G, p.B} {
				v := min(float32(premultiplied)/0x101+float32(background[c])*float32(0xffff-p.A)/0xffff, 255)
				if !m.Deep {
					v = round(v)
				}
				rgb[3*i+c] = v
			}
		}
	}
}

// composite blends the pixel at the start of rgb with the background.
func composite(rgb []float32, alpha uint8, background [3]uint8) {
	if alpha == 255 {
		return
	}
	for c, b := range background {
		rgb[c] = round((float32(rgb[c]*float32(alpha)) + float32(float32(b)*float32(255-alpha))) / 255)
	}
}

// round rounds a value that is not negative.
func round(v float32) float32 { return float32(int32(v + 0.5)) }

// readYCbCr converts a row as libjpeg and libwebp do. Unlike package image, they interpolate chroma that has half the
// resolution, and WebP uses the limited range of BT.601.
func (m *Image) readYCbCr(rgb []float32, s *image.YCbCr, x, y int) {
	halfX := s.SubsampleRatio == image.YCbCrSubsampleRatio420 || s.SubsampleRatio == image.YCbCrSubsampleRatio422
	halfY := s.SubsampleRatio == image.YCbCrSubsampleRatio420 || s.SubsampleRatio == image.YCbCrSubsampleRatio440
	near, far := s.COffset(0, y), s.COffset(0, y)
	if halfY {
		far = s.COffset(0, 2*chromaNeighbour(y, s.Rect.Max.Y))
	}
	limited := m.format == "WebP"
	for i, luma := range s.Y[s.YOffset(x, y):][:len(rgb)/3] {
		var own, other int
		if halfX {
			own, other = (x+i)/2, chromaNeighbour(x+i, s.Rect.Max.X)
		} else {
			own = s.COffset(x+i, 0)
			other = own
		}
		cb := (9*int(s.Cb[near+own]) + 3*int(s.Cb[near+other]) + 3*int(s.Cb[far+own]) + int(s.Cb[far+other]) + 8) >> 4
		cr := (9*int(s.Cr[near+own]) + 3*int(s.Cr[near+other]) + 3*int(s.Cr[far+own]) + int(s.Cr[far+other]) + 8) >> 4
		p := rgb[3*i : 3*i+3]
		if limited {
			l, u, v := float32(1.164*(float32(luma)-16)), float32(cb-128), float32(cr-128)
			p[0] = level(l + float32(1.596*v))
			p[1] = level(l - float32(0.392*u) - float32(0.813*v))
			p[2] = level(l + float32(2.017*u))
		} else {
			r, g, b := color.YCbCrToRGB(luma, uint8(cb), uint8(cr))
			p[0], p[1], p[2] = float32(r), float32(g), float32(b)
		}
	}
}

// chromaNeighbour returns the index of the second nearest chroma sample of pixel i, on an axis of n pixels that has one
// sample for every two.
func chromaNeighbour(i, n int) int { return min(max(i/2+2*(i%2)-1, 0), (n-1)/2) }

func level(v float32) float32 { return round(min(max(v, 0), 255)) }

// grey returns the luma of a colour, with the weights of BT.601.
func grey(r, g, b float32) float32 {
	return float32((float32(19595*r) + float32(38470*g) + float32(7471*b)) / 65536)
}
