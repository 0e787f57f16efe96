package dataset

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"image/png"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// pngRow returns a PNG file with one row of pixels. It has 16 bits if deep is set.
func pngRow(t *testing.T, deep bool, pixels ...color.Color) []byte {
	t.Helper()
	var m interface {
		image.Image
		Set(x, y int, c color.Color)
	} = image.NewNRGBA(image.Rect(0, 0, len(pixels), 1))
	if deep {
		m = image.NewNRGBA64(m.Bounds())
	}
	for x, c := range pixels {
		m.Set(x, 0, c)
	}
	var file bytes.Buffer
	if err := png.Encode(&file, m); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// readImageFiles reads files, which it names a, b, c and so on.
func readImageFiles(t *testing.T, kind onnx.Type, dims []int, o ImageOptions, files ...[]byte) (*Samples, error) {
	t.Helper()
	dir := t.TempDir()
	var paths, names []string
	for i, data := range files {
		name := string(rune('a' + i))
		paths, names = append(paths, filepath.Join(dir, name)), append(names, name)
		if err := os.WriteFile(paths[i], data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := Reader{Inputs: []plan.Port{{Name: "x", Type: kind, Dims: dims}}, Images: o}
	return r.ReadImages(paths, names)
}

// networkValues returns the values that the network receives for all samples.
func networkValues(t *testing.T, s *Samples) (values []float64) {
	t.Helper()
	data, err := s.Read(0, s.Count)
	if err != nil {
		t.Fatal(err)
	}
	p := s.Images.Pixels()
	if p == nil {
		for b := range slices.Chunk(data, 4) {
			values = append(values, float64(math.Float32frombits(binary.LittleEndian.Uint32(b))))
		}
		return values
	}
	stride := plan.Port{Dims: s.Images.port.Dims[p.Axis+1:]}.Count()
	for i, level := range data {
		c := i / stride % len(p.By)
		values = append(values, float64(float32(level)*p.By[c]+p.Shift[c]))
	}
	return values
}

func TestImageValues(t *testing.T) {
	two := pngRow(t, false, color.NRGBA{10, 20, 30, 255}, color.NRGBA{40, 50, 60, 255})
	red, ink := pngRow(t, false, color.NRGBA{255, 0, 0, 255}), pngRow(t, false, color.NRGBA{}, color.NRGBA{A: 255})
	yolo := ImageOptions{Boxes: true, Family: modelconfig.Image{Fit: raster.Letterbox}}
	dark := pngRow(t, true, color.Gray16{200})
	planes, dot, grey := []int{1, 3, 1, 2}, []int{1, 3, 1, 1}, []int{1, 1, 1, 1}
	for name, c := range map[string]struct {
		kind    onnx.Type
		dims    []int
		options ImageOptions
		files   [][]byte
		want    []float64
	}{
		"planes":        {onnx.Float32, planes, ImageOptions{Pixels: "0..255"}, [][]byte{two}, []float64{10, 40, 20, 50, 30, 60}},
		"channels last": {onnx.Uint8, []int{1, 2, 2, 3}, ImageOptions{Colors: "bgr", Fit: "stretch"}, [][]byte{two}, slices.Repeat([]float64{30, 20, 10, 60, 50, 40}, 2)},
		"imagenet bgr":  {onnx.Float32, dot, ImageOptions{Pixels: "imagenet", Colors: "bgr"}, [][]byte{red}, []float64{-0.406 / 0.225, -0.456 / 0.224, 0.515 / 0.229}},
		"mean bgr":      {onnx.Float32, dot, ImageOptions{Pixels: "0..255", Colors: "bgr", Mean: []float32{1, 2, 3}}, [][]byte{red}, []float64{-1, -2, 252}},
		"white":         {onnx.Float32, planes, ImageOptions{Pixels: "0..1"}, [][]byte{ink}, []float64{1, 0, 1, 0, 1, 0}},
		"background":    {onnx.Uint8, planes, ImageOptions{Background: "#010203"}, [][]byte{ink}, []float64{1, 0, 2, 0, 3, 0}},
		"detector":      {onnx.Float32, []int{1, 1, 2, 2}, yolo, [][]byte{ink}, []float64{1, 0, 114.0 / 255, 114.0 / 255}},
		"16 and 8 bits": {onnx.Float32, grey, ImageOptions{Pixels: "0..1"}, [][]byte{red, dark}, []float64{76.0 / 255, 200.0 / 65535}},
		"uint16":        {onnx.Uint16, grey, ImageOptions{Pixels: "0..65535"}, [][]byte{dark}, []float64{200}},
		"16 bits to 8":  {onnx.Uint8, grey, ImageOptions{}, [][]byte{dark}, []float64{1}},
	} {
		s, err := readImageFiles(t, c.kind, c.dims, c.options, c.files...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := networkValues(t, s); !slices.EqualFunc(got, c.want, func(x, y float64) bool { return math.Abs(x-y) < 1e-5 }) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		if (len(s.Notes) > 0) != (name == "16 bits to 8") {
			t.Errorf("%s: got the notes %q", name, s.Notes)
		}
	}
}

func TestInvalidImageOptions(t *testing.T) {
	for want, o := range map[string]ImageOptions{
		"cannot hold the pixel values from 0 to 1": {Pixels: "0..1"},
		"from -128 to 127":                         {Mean: []float32{128}},
		"--background 1,2,300":                     {Background: "1,2,300"},
		"--fit zoom":                               {Fit: "zoom"},
		"--std has 2 values":                       {Deviation: []float32{1, 1}},
		"--mean NaN":                               {Mean: []float32{float32(math.NaN())}},
	} {
		if _, err := readImageFiles(t, onnx.Uint8, []int{1, 3, 1, 1}, o, pngRow(t, false, color.White)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestBrokenImagesAreSkipped(t *testing.T) {
	white, black := pngRow(t, false, color.White), pngRow(t, false, color.Black)
	files := [][]byte{white[:len(white)-20], white, []byte("cat\ndog\n"), black} // The first has a complete header.
	read := func(maxFailures int, files ...[]byte) (*Samples, error) {
		return readImageFiles(t, onnx.Uint8, []int{1, 1, 1, 1}, ImageOptions{MaxFailures: maxFailures}, files...)
	}
	s, err := read(2, files...)
	if err != nil {
		t.Fatal(err)
	}
	if got := networkValues(t, s); !slices.Equal(got, []float64{255, 0}) || s.Name(0) != "b" || s.Name(1) != "d" || len(s.Skipped) != 2 {
		t.Errorf("got the values %v, the names %s and %s, and skipped %v", got, s.Name(0), s.Name(1), s.Skipped)
	}
	for limit, want := range []string{"c is not an image", "than --max-failures 1 allows: a is corrupt"} {
		if _, err := read(limit, files...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("limit %d: got %v, want %q", limit, err, want)
		}
	}
	if _, err := read(5, files[0], files[2]); err == nil || !strings.Contains(err.Error(), "no image can be read") {
		t.Errorf("all files broken: got %v", err)
	}
}

func TestSkippedImagesKeepTheirRowsInAnArray(t *testing.T) {
	good, bad := pngRow(t, false, color.White), []byte("cat\n")
	s, err := readImageFiles(t, onnx.Uint8, []int{1, 1, 1, 1}, ImageOptions{MaxFailures: 3}, good[:len(good)-20], good, bad, good, good, bad)
	if err != nil {
		t.Fatal(err)
	}
	ports, stream := floatPorts(1), littleEndian([]float32{5, 6})
	file, err := writeResults(ports, s, ResultOptions{Format: "npy"}, stream, 1) // The second good image fails in the network.
	if err != nil {
		t.Fatal(err)
	}
	checkReads(t, []readCase{{file: file, ports: ports, want: "NaN|5|NaN|NaN|6|NaN"}})

	labels := []plan.Port{testPort("label", onnx.Int64, 1)}
	_, err = writeResults(labels, s, ResultOptions{Format: "npy"}, littleEndian([]int64{1, 2, 3}))
	if err == nil || !strings.Contains(err.Error(), "use an .npz file") {
		t.Errorf("integer output: got %v", err)
	}
}
