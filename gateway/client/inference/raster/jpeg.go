package raster

import (
	"bytes"
	"errors"
	"image"
	"image/jpeg"
	"io"
)

// maxScans limits the time that a progressive JPEG file can take. Each scan may pass over the whole image, although it
// has only a few bytes. Encoders write about ten.
const maxScans = 1000

func decodeJPEG(r io.Reader) (image.Image, error) { return jpeg.Decode(&scanLimiter{r: r}) }

// A scanLimiter fails when it has passed more than maxScans markers that start a scan. Compressed pixels cannot contain
// that marker, and metadata does so only by chance, about once in 64 KiB.
type scanLimiter struct {
	r     io.Reader
	last  byte
	scans int
}

func (l *scanLimiter) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	if n == 0 {
		return 0, err
	}
	if l.last == 0xff && p[0] == startOfScan {
		l.scans++
	}
	l.last = p[n-1]
	if l.scans += bytes.Count(p[:n], []byte{0xff, startOfScan}); l.scans > maxScans {
		return 0, errors.New("it has too many scans")
	}
	return n, err
}
