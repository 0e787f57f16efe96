package cli

import (
	"bytes"
	"image"
	"image/color"
	"image/png"
	"reflect"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func (s *script) readPNG(t *testing.T, name string) image.Image {
	t.Helper()
	m, err := png.Decode(strings.NewReader(s.read(name)))
	if err != nil {
		t.Fatal(name, err)
	}
	return m
}

// writeGradient writes an image whose red and green levels are the coordinates, and whose blue level is 51.
func (s *script) writeGradient(t *testing.T, name string, width, height int) {
	t.Helper()
	m := image.NewRGBA(image.Rect(0, 0, width, height))
	for i := range width * height {
		m.SetRGBA(i%width, i/width, color.RGBA{R: uint8(i % width), G: uint8(i / width), B: 51, A: 255})
	}
	var file bytes.Buffer
	if err := png.Encode(&file, m); err != nil {
		t.Fatal(err)
	}
	s.write(name, file.Bytes())
}

func TestInferWritesImages(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("copy.onnx", onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.In("x", "batch", 3, "height", "width")},
		Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes:   []onnxtest.Node{{Op: "Neg", In: "x", Out: "a"}, {Op: "Neg", In: "a", Out: "y"}},
	}.Bytes())
	s.writeGradient(t, "in/a.png", 45, 5)
	s.write("in/b.png", []byte("damaged"))
	s.writeGradient(t, "in/deep/c.png", 3, 3)
	run := func(code int, want, flags string) {
		t.Helper()
		const command = "infer copy.onnx --input in --pixels -1..1 --colors bgr --max-failures 1 --timeout 15m "
		s.expect(t, code, want, strings.Fields(command+flags)...)
	}
	run(0, "-1 is black and 1 is white", "--format png -o out --stages 2")
	for _, name := range []string{"a.png", "deep/c.png"} {
		if !reflect.DeepEqual(s.readPNG(t, "out/"+name), s.readPNG(t, "in/"+name)) {
			t.Errorf("%s has changed", name)
		}
	}
	run(0, "the range 0..1 clips many values", "--format png -o out --size 1x3x8xW --output-pixels 0..1")
	if got := s.readPNG(t, "out/a.png").Bounds().Size(); got != image.Pt(72, 8) {
		t.Errorf("got the size %v", got)
	}
	run(0, `badly shrinks 1 of 2 images, whose results may be wrong: "a.png" (45 x 5)`, "--size 1x3x8x8 --fit pad")
	run(2, "depend on the size of each image", "--size 1x3x8xW")
	run(2, "--size", "--format json")
	run(2, "holds one result", "-o one.png")
	run(2, "input directory", "--format png -o in")
}

func TestInferReadsImageConfiguration(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	open := colorNetwork
	open.Inputs = []onnxtest.Port{onnxtest.In("picture", "batch", "channels", "height", "width")}
	s.write("m/onnx/model.onnx", open.Bytes())
	s.write("m/preprocessor_config.json", []byte(`{"size": {"shortest_edge": 6}, "crop_size": 2, "do_rescale": false,
		"image_mean": [0, 0, 1], "image_std": [1, 1, 2], "do_thumbnail": true}`))
	s.writeGradient(t, "a.png", 9, 6)
	s.write("a.wav", []byte("RIFF\x00\x00\x00\x00WAVEfmt "))
	const command = "infer m/onnx/model.onnx --top 0 --timeout 15m --input "
	for flags, want := range map[string]string{
		"": "3.5,2.5,25", "--colors bgr": "25,2.5,3.5", "--pixels 0..255": "3.5,2.5,51",
	} {
		s.expect(t, 0, "cannot be applied: do_thumbnail", strings.Fields(command+"a.png "+flags)...)
		if !strings.HasSuffix(s.out, "a.png,"+want+"\n") {
			t.Errorf("%q: got %s, want %s", flags, s.out, want)
		}
	}
	s.expect(t, 2, "set --pixels", strings.Fields(command+"a.png --model-config none --size 1x3x2x2")...)
	s.expect(t, 2, "is WAV audio", strings.Fields(command+"a.wav")...)
}

func TestInferPreparesImagesForTheDetectorsFamily(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("faces.onnx", onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.In("x", 1, 3, 5, 5)},
		Outputs: []onnxtest.Port{onnxtest.In("scores"), onnxtest.In("boxes")},
		Nodes: []onnxtest.Node{
			{Op: "GlobalAveragePool", In: "x", Out: "means"},
			{Op: "Reshape", In: "means shape", Out: "row"},
			{Op: "Softmax", In: "row", Out: "scores", Attributes: map[string]any{"axis": 2}},
			{Op: "Identity", In: "corners", Out: "boxes"},
		},
		Weights: map[string]onnxtest.Tensor{
			"shape": onnxtest.Ints(1, 1, 3), "corners": onnxtest.Floats([]int{1, 1, 4}, 0, 0.25, 1, 0.5),
		},
	}.Bytes())
	s.writeGradient(t, "a.png", 5, 4)
	const command = "infer faces.onnx --input a.png --boxes --timeout 15m"
	s.expect(t, 0, ",0,1,5,2\n", strings.Fields(command+" --fit stretch --pixels 0..255 --mean 127 --std 128")...)
	want := s.out
	s.expect(t, 0, "(usual for ultraface)", strings.Fields(command)...)
	if s.out != want {
		t.Errorf("got %s, want %s", s.out, want)
	}
}
