package raster

import (
	"encoding/binary"
	"image"
	"image/jpeg"
	"image/png"
	"io"
	"strings"

	"golang.org/x/image/tiff"
	"golang.org/x/image/webp"
)

// A codec reads one image format.
type codec struct {
	config   func(io.Reader) (image.Config, error)
	decode   func(io.Reader) (image.Image, error)
	metadata func(*io.SectionReader) (metadata, error)
}

var codecs = map[string]codec{
	"PNG":  {png.DecodeConfig, png.Decode, pngMetadata},
	"JPEG": {jpeg.DecodeConfig, decodeJPEG, jpegMetadata},
	"WebP": {webp.DecodeConfig, webp.Decode, webpMetadata},
	"TIFF": {tiff.DecodeConfig, tiff.Decode, tiffMetadata},
}

// signatureBytes is the length of the longest signature.
const signatureBytes = 16

// signatures lists the prefixes of media files, where "?" matches any byte. The first match counts. No signature may
// match the header of a table, such as "BMI,age".
var signatures = []struct{ prefix, format string }{
	{"\x89PNG", "PNG"},
	{"\xff\xd8", "JPEG"},
	{"RIFF????WEBP", "WebP"},
	{"II*\x00????CR", "Canon raw"},
	{"II*\x00", "TIFF"},
	{"MM\x00*", "TIFF"},
	{"II+\x00", "BigTIFF"},
	{"MM\x00+", "BigTIFF"},
	{"GIF87a", "GIF"},
	{"GIF89a", "GIF"},
	{"BM????\x00\x00\x00\x00", "BMP"},
	{"\xff\x0a", "JPEG XL"},
	{"\x00\x00\x00\x0cJXL ", "JPEG XL"},
	{"\x00\x00\x00\x0cjP  ", "JPEG 2000"},
	{"8BPS\x00", "Photoshop"},
	{"%PDF-", "PDF"},
	{"<svg", "SVG"},
	{"\x00???ftypavi", "AVIF"},
	{"\x00???ftyphe", "HEIC"},
	{"\x00???ftypmif1", "HEIF"},
	{"\x00???ftypcrx ", "Canon raw"},
	{"\x00???ftypM4A ", "M4A audio"},
	{"\x00???ftypqt  ", "QuickTime video"},
	{"\x00???ftypiso", "MP4 video"},
	{"\x00???ftypmp4", "MP4 video"},
	{"\x1a\x45\xdf\xa3", "Matroska video"},
	{"RIFF????AVI ", "AVI video"},
	{"RIFF????WAVE", "WAV audio"},
	{"fLaC\x00", "FLAC audio"},
	{"OggS\x00", "Ogg audio"},
	{"ID3?\x00", "MP3 audio"},
}

// Format returns the name of the media format of a file that starts with head, or "" if it is unknown. It also
// recognises formats that this package cannot decode, so that errors can name them.
func Format(head []byte) string {
	for _, s := range signatures {
		matches := len(head) >= len(s.prefix)
		for i := 0; matches && i < len(s.prefix); i++ {
			matches = s.prefix[i] == '?' || s.prefix[i] == head[i]
		}
		if matches {
			return s.format
		}
	}
	return ""
}

// isImage reports whether a format that [Format] returns holds images.
func isImage(format string) bool {
	return !strings.HasSuffix(format, " audio") && !strings.HasSuffix(format, " video")
}

// bytesAt returns n bytes at an offset, or nil if the file ends before them.
func bytesAt(r io.ReaderAt, offset int64, n int) []byte {
	b := make([]byte, n)
	if got, _ := r.ReadAt(b, offset); got < n {
		return nil
	}
	return b
}

var be, le = binary.BigEndian, binary.LittleEndian
