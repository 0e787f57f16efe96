package cli

import (
	"bytes"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// cellDetector has the output of YOLOv8. Each cell of a 4 x 4 grid reports itself as a box, with the mean of each
// colour channel as the score of a class.
func cellDetector() onnxtest.Graph {
	cells := make([]float32, 4*16)
	for i := range 16 {
		cells[i], cells[16+i], cells[32+i], cells[48+i] = float32(i%4*8+4), float32(i/4*8+4), 8, 8
	}
	return onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.In("images", "batch", 3, "height", "width")}, Outputs: []onnxtest.Port{onnxtest.In("output0")},
		Nodes: []onnxtest.Node{
			{Op: "AveragePool", In: "images", Out: "means", Attributes: map[string]any{"kernel_shape": []int{8, 8}, "strides": []int{8, 8}}},
			{Op: "Reshape", In: "means shape", Out: "scores"},
			{Op: "Concat", In: "cells scores", Out: "output0", Attributes: map[string]any{"axis": 1}},
		},
		Weights:  map[string]onnxtest.Tensor{"cells": onnxtest.Floats([]int{1, 4, 16}, cells...), "shape": onnxtest.Ints(1, 3, 16)},
		Metadata: map[string]string{"imgsz": "[32, 32]", "names": "{0: 'red', 1: '=green', 2: 'blue'}", "task": "detect"},
	}
}

// greenPatch returns a black PNG image of 128 x 64 pixels with a green rectangle.
func greenPatch(t *testing.T, patch image.Rectangle) []byte {
	m := image.NewRGBA(image.Rect(0, 0, 128, 64))
	draw.Draw(m, m.Rect, image.Black, image.Point{}, draw.Src)
	draw.Draw(m, patch, image.NewUniform(color.RGBA{0, 255, 0, 255}), image.Point{}, draw.Src)
	var file bytes.Buffer
	if err := png.Encode(&file, m); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestInferBoxes(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("cells.onnx", cellDetector().Bytes())
	patch := greenPatch(t, image.Rect(92, 28, 128, 64)) // covers one cell with its margin
	s.write("photos/a.png", patch[:len(patch)-30])
	s.write("photos/b.png", patch)
	s.write("photos/c.png", greenPatch(t, image.Rectangle{}))
	s.write("photos/labels.txt", []byte("green\n"))
	run := func(code int, want string, flags ...string) {
		t.Helper()
		s.expect(t, code, want, append([]string{"infer", "cells.onnx", "--input", "photos", "--boxes", "--max-failures", "2", "--min-score", "0.9", "--timeout", "15m"}, flags...)...)
	}
	run(0, "skipped: a.png is corrupt", "-o", "boxes.jsonl")
	const want = `{"boxes":[{"class":"=green","class_id":1,"score":1,"x1":96,"y1":32,"x2":128,"y2":64}],"height":64,"sample":"b.png","width":128}
{"boxes":[],"height":64,"sample":"c.png","width":128}
`
	if got := s.read("boxes.jsonl"); got != want {
		t.Error(got)
	}
	run(0, "sample,class,class_id,score,x1,y1,x2,y2\nb.png,'=green,1,1,96,32,128,48\nb.png,'=green,1,1,96,48,128,64\n", "--fit", "stretch")
	run(2, "b.png: the outputs do not have the format yolov8: the score 114", "--pixels", "0..255")
	run(2, "--box-format detr does not fit the outputs output0 [1x7x16]", "--box-format", "detr")
	run(2, "--boxes requires the csv or json format", "-o", "boxes.npy")
	run(2, "than --max-failures 1 allows", "--max-failures", "1")
	s.expect(t, 0, "boxes: format yolov8, scores from 0.25", "infer", "cells.onnx", "--boxes")
	if !strings.Contains(s.out, "output0: ") || strings.Contains(s.out, "ArgMax") {
		t.Errorf("the description is not that of the file:\n%s", s.out)
	}
	s.expect(t, 0, "1x7x16", "infer", "cells.onnx", "--boxes", "--max-output", "400") // Only the reduced output fits.
	s.expect(t, 2, "--iou requires --boxes", "infer", "cells.onnx", "--input", "photos", "--iou", "0.5")
}
