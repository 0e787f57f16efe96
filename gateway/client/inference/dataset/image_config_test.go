package dataset

import (
	"encoding/json"
	"errors"
	"image"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// A processorRecord is from testdata/record_processors.py.
type processorRecord struct {
	Configs []json.RawMessage // with sizes as objects, and as the numbers of older files
	Values  []float64
}

func readProcessors(t testing.TB) (records []processorRecord) {
	data, err := os.ReadFile("testdata/processors.json")
	if err := errors.Join(err, json.Unmarshal(data, &records)); err != nil {
		t.Fatal(err)
	}
	return records
}

func readConfigured(config modelconfig.Image, size image.Point) (*Samples, error) {
	r := Reader{Inputs: []plan.Port{{Name: "x", Type: onnx.Float32, Dims: []int{1, 3, size.Y, size.X}}}}
	r.Images.Config = config
	return r.ReadImages([]string{"../raster/testdata/wide.png"}, []string{"wide.png"})
}

func parseProcessor(data []byte) (modelconfig.Image, error) {
	return modelconfig.Files{Dirs: []string{"."}, Read: func(string) ([]byte, error) { return data, nil }}.Image()
}

func TestImagesEqualThoseOfTransformers(t *testing.T) {
	for _, r := range readProcessors(t) {
		for _, data := range r.Configs {
			config, err := parseProcessor(data)
			if err != nil || config.Warnings != nil {
				t.Fatalf("%s: %v, %q", data, err, config.Warnings)
			}
			s, err := readConfigured(config, config.Size)
			if err != nil {
				t.Fatal(err)
			}
			got := networkValues(t, s)
			if !slices.EqualFunc(got, r.Values, func(x, y float64) bool { return math.Abs(x-y) < 1e-3 }) {
				t.Errorf("%s:\n got %.4f\nwant %v", data, got, r.Values)
			}
		}
	}
}

func FuzzImageConfiguration(f *testing.F) {
	for _, r := range readProcessors(f) {
		f.Add([]byte(r.Configs[1]))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		config, err := parseProcessor(data)
		if err != nil {
			return
		}
		if s, err := readConfigured(config, image.Pt(5, 4)); err == nil && len(networkValues(t, s)) != 60 {
			t.Error("the sample does not have the size of the input")
		}
	})
}

func TestBadFitsAreReported(t *testing.T) {
	for _, c := range []struct {
		fit        raster.Fit
		lines, bad bool
		width      int // of an image with a height of 100, on a square of 50
	}{
		{fit: raster.Crop, width: 178},
		{fit: raster.Crop, width: 40, bad: true},
		{fit: raster.Stretch, width: 300, bad: true},
		{fit: raster.Letterbox, width: 300, bad: true},
		{fit: raster.Pad, lines: true, width: 20},
		{fit: raster.Pad, lines: true, width: 150, bad: true},
		{fit: raster.Crop, lines: true, width: 110, bad: true},
	} {
		target := ImageTarget{
			canvas:  raster.Canvas{Size: image.Pt(50, 50), Fit: c.fit},
			files:   []imageFile{{header: raster.Header{Size: image.Pt(c.width, 100)}}},
			options: ImageOptions{Lines: c.lines},
		}
		if got := target.Warnings(); (got != nil) != c.bad {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
