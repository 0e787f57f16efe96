package raster

import (
	"encoding/binary"
	"errors"
	"io"
)

// metadata has the properties of a file that the decoders do not report. The functions that read it stop at damage
// without an error, because the decoder reports damage that affects the pixels.
type metadata struct {
	orientation Orientation
	frames      bool // the file has several pages or frames
	inverted    bool // the decoder swaps black and white
}

// Limits on the parts of a file that are searched for metadata.
const (
	maxSegments    = 1 << 20
	maxDirectories = 64
)

const exifPrefix = "Exif\x00\x00"

// Markers of JPEG.
const startOfScan, app1 = 0xda, 0xe1

func jpegMetadata(r *io.SectionReader) (m metadata, _ error) {
	at := int64(2)
	for range maxSegments {
		head := bytesAt(r, at, 4)
		if head == nil || head[0] != 0xff || head[1] == startOfScan {
			break
		}
		if head[1] == 0xff { // A marker may be preceded by fill bytes.
			at++
			continue
		}
		size := int64(be.Uint16(head[2:]))
		if head[1] == app1 && size > 2 && string(bytesAt(r, at+4, len(exifPrefix))) == exifPrefix {
			m.orientation = exifOrientation(r, at+4, size-2)
			break
		}
		at += 2 + size
	}
	return m, nil
}

func pngMetadata(r *io.SectionReader) (m metadata, _ error) {
	at := int64(8)
	for range maxSegments {
		head := bytesAt(r, at, 12)
		if head == nil || string(head[4:8]) == "IEND" {
			break
		}
		size := int64(be.Uint32(head))
		switch string(head[4:8]) {
		case "eXIf":
			m.orientation = exifOrientation(r, at+8, size)
		case "acTL":
			m.frames = be.Uint32(head[8:]) > 1
		}
		at += 12 + size
	}
	return m, nil
}

func webpMetadata(r *io.SectionReader) (m metadata, _ error) {
	at := int64(12)
	for range maxSegments {
		head := bytesAt(r, at, 8)
		if head == nil {
			break
		}
		size := int64(le.Uint32(head[4:]))
		switch string(head[:4]) {
		case "EXIF":
			m.orientation = exifOrientation(r, at+8, size)
		case "ANIM":
			return metadata{frames: true}, nil
		}
		at += 8 + size + size%2
	}
	return m, nil
}

// Tags of TIFF, which Exif shares.
const (
	tagSubfileType     = 254
	tagCompression     = 259
	tagPhotometric     = 262
	tagOrientation     = 274
	tagSamplesPerPixel = 277
	tagPlanar          = 284
)

func tiffMetadata(r *io.SectionReader) (m metadata, _ error) {
	const reduced = 1 // the bit of tagSubfileType that marks a thumbnail
	order, at := tiffHeader(r)
	tags, at := readDirectory(r, order, at)
	switch {
	case tags[tagSubfileType]&reduced != 0:
		return m, errors.New("starts with a thumbnail, as a camera's raw file does: save it as PNG or JPEG")
	case tags[tagPlanar] == 2 && tags[tagSamplesPerPixel] > 1: // The decoder would take the planes for pixels.
		return m, errors.New("is a TIFF file with separate colour planes, which is not supported: save it as PNG")
	}
	m.orientation = orientationOf(tags)
	// The decoder assumes that fax compression has its usual meaning, in which zero is white.
	const group3, group4, blackIsZero = 3, 4, 1
	m.inverted = (tags[tagCompression] == group3 || tags[tagCompression] == group4) && tags[tagPhotometric] == blackIsZero
	for i := 0; at != 0 && i < maxDirectories && !m.frames; i++ {
		tags, at = readDirectory(r, order, at)
		m.frames = tags != nil && tags[tagSubfileType]&reduced == 0
	}
	return m, nil
}

// exifOrientation returns the orientation in the Exif data at the given position.
func exifOrientation(r io.ReaderAt, at, size int64) Orientation {
	if n := int64(len(exifPrefix)); size >= n && string(bytesAt(r, at, int(n))) == exifPrefix {
		at, size = at+n, size-n
	}
	exif := io.NewSectionReader(r, at, size)
	order, first := tiffHeader(exif)
	tags, _ := readDirectory(exif, order, first)
	return orientationOf(tags)
}

func orientationOf(tags map[uint16]uint32) Orientation {
	if v := tags[tagOrientation]; v <= 8 {
		return Orientation(v)
	}
	return 0
}

// tiffHeader returns the byte order of TIFF data and the offset of its first directory, which is 0 if there is none.
func tiffHeader(r io.ReaderAt) (binary.ByteOrder, int64) {
	switch head := bytesAt(r, 0, 8); {
	case head == nil:
		return le, 0
	case head[0] == 'M':
		return be, int64(be.Uint32(head[4:]))
	default:
		return le, int64(le.Uint32(head[4:]))
	}
}

// readDirectory returns the tags of a TIFF directory that have one integer, and the offset of the next directory. The
// tags are nil if the directory is missing.
func readDirectory(r io.ReaderAt, order binary.ByteOrder, at int64) (tags map[uint16]uint32, next int64) {
	const entryBytes, short, long = 12, 3, 4
	count := bytesAt(r, at, 2)
	if at == 0 || count == nil {
		return nil, 0
	}
	entries := bytesAt(r, at+2, entryBytes*int(order.Uint16(count)))
	if entries == nil {
		return nil, 0
	}
	tags = map[uint16]uint32{}
	for e := entries; len(e) > 0; e = e[entryBytes:] {
		switch kind := order.Uint16(e[2:]); {
		case order.Uint32(e[4:]) != 1:
		case kind == short:
			tags[order.Uint16(e)] = uint32(order.Uint16(e[8:]))
		case kind == long:
			tags[order.Uint16(e)] = order.Uint32(e[8:])
		}
	}
	if link := bytesAt(r, at+2+int64(len(entries)), 4); link != nil {
		next = int64(order.Uint32(link))
	}
	return tags, next
}
