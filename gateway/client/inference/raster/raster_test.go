package raster

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"hash/crc32"
	"image"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var white = [3]uint8{255, 255, 255}

func fixture(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func section(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

func mustDecode(t *testing.T, name string) *Image {
	t.Helper()
	m, err := Decode(section(fixture(t, name)))
	if err != nil {
		t.Fatal(name, err)
	}
	return m
}

// testdata/record_pixels.py has recorded the expected pixels.
func TestRenderMatchesPillow(t *testing.T) {
	var cases []struct {
		File, Pixels  string
		Fit           Fit
		Width, Height int
		Levels        float64
	}
	if err := json.Unmarshal(fixture(t, "pillow.json"), &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		want, err := hex.DecodeString(c.Pixels)
		if err != nil {
			t.Fatal(err)
		}
		got := Canvas{
			Size: image.Pt(c.Width, c.Height), Channels: len(want) / c.Width / c.Height, Fit: c.Fit, Background: white,
		}.Render(mustDecode(t, c.File))
		var worst float64
		for i, v := range want {
			worst = max(worst, math.Abs(float64(got[i])-float64(v)))
		}
		if worst > c.Levels {
			t.Errorf("%s, %s to %d x %d: off by %v levels, want at most %v", c.File, c.Fit, c.Width, c.Height, worst, c.Levels)
		}
	}
}

func TestSixteenBitsAreKept(t *testing.T) {
	for _, name := range []string{"deep.png", "deep.tiff"} {
		got := Canvas{Size: image.Pt(3, 1), Channels: 1, Fit: Stretch, Background: white}.Render(mustDecode(t, name))
		for i, want := range []float64{0, 200, 65535} {
			if math.Abs(float64(got[i])*257-want) > 0.05 {
				t.Errorf("%s: pixel %d is %v, want %v", name, i, got[i]*257, want)
			}
		}
	}
}

func TestPlacementIsUndone(t *testing.T) {
	for fit, want := range map[Fit][4]float64{ // the corners of the canvas in the image
		Stretch: {0, 0, 896, 448}, Crop: {224, 0, 672, 448}, Pad: {0, -224, 896, 672}, Letterbox: {0, -224, 896, 672},
		ImageNet: {252, 28, 644, 420},
	} {
		p := fit.Place(image.Pt(896, 448), image.Pt(224, 224))
		var got [4]float64
		got[0], got[1] = p.ToImage(0, 0)
		got[2], got[3] = p.ToImage(224, 224)
		if got != want {
			t.Errorf("%s: got %v, want %v", fit, got, want)
		}
	}
}

// pngOfSize returns a PNG file whose header declares the given size.
func pngOfSize(t *testing.T, width, height uint32) []byte {
	data := fixture(t, "wide.png")
	be.PutUint32(data[16:], width)
	be.PutUint32(data[20:], height)
	be.PutUint32(data[29:], crc32.ChecksumIEEE(data[12:29]))
	return data
}

func TestRefusals(t *testing.T) {
	photo := fixture(t, "turned.jpg")
	planar := bytes.Replace(fixture(t, "turned.tiff"), []byte("\x1c\x01\x03\x00\x01\x00\x00\x00\x01"), []byte("\x1c\x01\x03\x00\x01\x00\x00\x00\x02"), 1)
	progressive := fixture(t, "422.jpg")
	first := bytes.Index(progressive, []byte{0xff, startOfScan})
	end := first + bytes.Index(progressive[first:], []byte("\xff\xc4")) // the Huffman table of the second scan
	endless := slices.Concat(progressive[:first], bytes.Repeat(progressive[first:end], maxScans), progressive[end:])
	for want, data := range map[string][]byte{
		"is empty":                nil,
		"is not an image":         []byte("BMI,age\n21.5,30\n"),
		"is WAV audio":            []byte("RIFF\x24\x00\x00\x00WAVEfmt "),
		"is MP4 video":            []byte("\x00\x00\x00\x18ftypisom\x00\x00"),
		"unsupported format AVIF": []byte("\x00\x00\x00\x18ftypavif\x00\x00"),
		"PNG file with several":   fixture(t, "frames.png"),
		"WebP file with several":  fixture(t, "frames.webp"),
		"TIFF file with several":  fixture(t, "frames.tiff"),
		"separate colour planes":  planar,
		"too many scans":          endless,
		"is corrupt":              photo[:len(photo)-40],
		"has 20000 x 20000":       pngOfSize(t, 20000, 20000),
		"has 1 x 100000000":       pngOfSize(t, 1, 100_000_000),
	} {
		if _, err := Decode(section(data)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for i, name := range []string{"turned6.png", "turned.jpg", "422.jpg", "lossless.webp", "lossy-alpha.webp", "turned.tiff", "frames.tiff", "deep.png"} {
		f.Add(fixture(f, name), uint8(i))
	}
	f.Fuzz(func(t *testing.T, data []byte, fit uint8) {
		if h, err := ReadHeader(section(data)); err != nil || h.Size.X*h.Size.Y > 1<<16 {
			return
		}
		m, err := Decode(section(data))
		if err != nil {
			return
		}
		c := Canvas{Size: image.Pt(7, 5), Channels: 3, Fit: Fits[int(fit)%len(Fits)], Background: white}
		for _, v := range c.Render(m) {
			if !(v >= 0 && v <= 255.01) {
				t.Fatalf("a pixel has the level %v", v)
			}
		}
	})
}
