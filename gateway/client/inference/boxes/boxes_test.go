package boxes

import (
	"encoding/json"
	"image"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
)

var inputSize = image.Pt(64, 32)

type namedTensor struct {
	Name string
	Tensor
}

func tensor(name string, dims []int, values ...float32) namedTensor {
	return namedTensor{name, Tensor{dims, values}}
}

func decode(o Options, outputs ...namedTensor) ([]Box, error) {
	n := Network{Size: inputSize}
	var tensors []Tensor
	for _, t := range outputs {
		n.Outputs, tensors = append(n.Outputs, Output{Name: t.Name, Dims: t.Dims}), append(tensors, t.Tensor)
	}
	d, err := NewDecoder(n, o)
	if err != nil {
		return nil, err
	}
	return d.Decode(tensors)
}

// testdata/record_boxes.py has recorded the expected boxes.
func TestBoxesMatchTorchvisionAndTransformers(t *testing.T) {
	data, err := os.ReadFile("testdata/reference.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Format  string
		Outputs []namedTensor
		Boxes   [][]float64
	}
	if err := json.Unmarshal(data, &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		got, err := decode(Options{Format: c.Format, MinScore: DefaultMinScore}, c.Outputs...)
		same := slices.EqualFunc(got, c.Boxes, func(b Box, want []float64) bool {
			values := []float64{b.X1, b.Y1, b.X2, b.Y2, float64(b.Score), float64(b.Class)}
			return slices.EqualFunc(values, want, func(x, y float64) bool { return math.Abs(x-y) < 1e-3 })
		})
		if err != nil || !same {
			t.Errorf("%s: got %v, %v, want %v", c.Format, got, err, c.Boxes)
		}
	}
}

func TestFinishedBoxes(t *testing.T) {
	want := []Box{{16, 8, 48, 32, 2, 0.5}}
	for name, c := range map[string]struct {
		options Options
		outputs []namedTensor
	}{
		"padded table": {Options{}, []namedTensor{tensor("y", []int{1, 2, 6}, 16, 8, 48, 32, 0.5, 2, 0, 0, 0, 0, 0, 0)}},
		"yolov7":       {Options{}, []namedTensor{tensor("y", []int{1, 7}, 0, 16, 8, 48, 32, 2, 0.5)}},
		"fractions":    {Options{Units: "fractions"}, []namedTensor{tensor("y", []int{1, 6}, 0.25, 0.25, 0.75, 1, 0.5, 2)}},
		"--iou":        {Options{IoU: new(0.5)}, []namedTensor{tensor("y", []int{2, 6}, 17, 8, 48, 32, 0.4, 2, 16, 8, 48, 32, 0.5, 2)}},
		"rtdetr":       {Options{Format: "rtdetr-ultralytics"}, []namedTensor{tensor("y", []int{1, 1, 7}, 0.5, 0.625, 0.5, 0.75, 0, 0.1, 0.5)}},
		"lists": {Options{MinScore: 0.5}, []namedTensor{
			tensor("labels", []int{2}, 1, 2), tensor("boxes", []int{2, 4}, 1, 1, 9, 9, 16, 8, 48, 32), tensor("scores", []int{2}, 0.4, 0.5),
		}},
		"tensorflow": {Options{}, []namedTensor{
			tensor("detection_boxes", []int{1, 2, 4}, 0.25, 0.25, 1, 0.75, 0, 0, 1, 1), tensor("detection_classes", []int{1, 2}, 2, 1),
			tensor("detection_scores", []int{1, 2}, 0.5, 0.9), tensor("num_detections", []int{1}, 1),
		}},
	} {
		if got, err := decode(c.options, c.outputs...); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestImplausibleValuesAreRefused(t *testing.T) {
	nan := float32(math.NaN())
	for want, row := range map[string][]float32{
		"the score 3 is not between 0 and 1": {1, 1, 9, 9, 3, 0.5},
		"the score NaN":                      {1, 1, 9, 9, nan, 0},
		"the class 0.5 is not a whole":       {1, 1, 9, 9, 0.1, 0.5},
		"negative size":                      {20, 20, 9, 9, 0.5, 0},
		"not a number":                       {1, nan, 9, 9, 0.5, 0},
		"look like fractions":                {0.1, 0.1, 0.9, 0.9, 0.5, 0},
		"class 2 has no name":                {1, 1, 9, 9, 0.5, 2},
	} {
		_, err := decode(Options{MinScore: DefaultMinScore, Names: []string{"cat", "dog"}}, tensor("y", []int{1, 6}, row...))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRecognition(t *testing.T) {
	out := func(name string, dims ...int) Output { return Output{Name: name, Dims: dims} }
	logits := func(n int) []Output { return []Output{out("logits", 1, 100, n), out("pred_boxes", 1, 100, 4)} }
	for i, c := range []struct {
		outputs    []Output
		names      int
		deformable bool
		want       string // a part of the description or of the error
	}{
		{[]Output{out("y", 1, 84, 8400)}, 0, false, "format yolov8,"},
		{[]Output{out("y", 1, 6, 8400)}, 2, false, "format yolov8,"},
		{[]Output{out("y", 1, 7, 50)}, 3, false, "format yolov8,"},
		{[]Output{out("y", 1, 7, 50)}, 0, false, "ambiguous: set --box-format to yolov8, yolov5 or rtdetr-ultralytics"},
		{[]Output{out("y", 1, 84, 8400)}, 79, false, "79 class names, but the outputs y [1x84x8400] have 80 scores"},
		{[]Output{out("y", 1, 25200, 85)}, 0, false, "format yolov5,"},
		{[]Output{out("y", 1, 25200, 85), out("grid", 1, 3, 80, 80, 85)}, 0, false, "format yolov5,"},
		{[]Output{out("y", 1, 25200, 6)}, 0, false, "format yolov5,"},
		{[]Output{out("y", 1, 8400, 85)}, 80, false, "ambiguous"},
		{[]Output{out("y", 1, 300, 6)}, 80, false, "format yolov10,"},
		{[]Output{out("y", 1, 300, 6)}, 1, false, "format yolov10,"},
		{[]Output{out("y", 1, 300, 6)}, 2, true, "ambiguous"},
		{[]Output{out("y", 1, 300, 84)}, 80, true, "format rtdetr-ultralytics,"},
		{[]Output{out("y", 0, 6)}, 0, false, "format yolov10,"},
		{[]Output{out("y", 0, 7)}, 0, false, "format yolov7-nms,"},
		{[]Output{out("y")}, 0, false, "set --box-format to yolov10 or yolov7-nms"},
		{[]Output{out("y", 1, 1, 200, 7)}, 0, false, "ambiguous"},
		{[]Output{out("y", 1, 1000)}, 0, false, "fit no supported format"},
		{[]Output{out("y", 1, 2, 64, 64)}, 0, false, "fit no supported format"},
		{[]Output{out("1", 0, 4), out("2", 0), {Name: "3", Dims: []int{0}, Integer: true}, out("masks", 0, 1, 64, 64)}, 0, false, "torchvision, scores from 0; unused outputs: masks"},
		{logits(92), 0, false, "format detr,"},
		{logits(4), 3, false, "format detr,"},
		{logits(80), 80, false, "ambiguous"},
		{logits(80), 0, true, "format rtdetr,"},
		{[]Output{{Name: "scores", Dims: []int{1, 4420, 2}, Operator: "Softmax"}, out("boxes", 1, 4420, 4)}, 1, false, "format ultraface,"},
		{[]Output{out("scores", 1, 4420, 2), out("boxes", 1, 4420, 4)}, 0, false, "ambiguous"},
	} {
		var got string
		if d, err := NewDecoder(Network{image.Pt(640, 640), c.outputs, c.deformable}, Options{Names: make([]string, c.names)}); err != nil {
			got = err.Error()
		} else {
			got = d.String()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

func TestMetadata(t *testing.T) {
	names, err := Names(map[string]string{"names": `{0: 'traffic light', 1: "men's, shoe", 3: 'no'}`})
	if want := []string{"traffic light", "men's, shoe", "", "no"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("got the names %q, %v", names, err)
	}
	if _, err := Names(map[string]string{"names": "{999999999: 'a'}"}); err == nil {
		t.Error("a huge class number is accepted")
	}
	for text, want := range map[string]image.Point{"[480, 640]": {640, 480}, "320": {320, 320}, "": {}, "[1, 2, 3]": {}} {
		if got, ok := InputSize(map[string]string{"imgsz": text}); got != want || ok != (want.X > 0) {
			t.Errorf("imgsz %q: got %v, %v", text, got, ok)
		}
	}
}

func FuzzMetadata(f *testing.F) {
	f.Add("{0: 'a', 1: 'b'}")
	f.Add("[640, 640]")
	f.Fuzz(func(t *testing.T, text string) {
		metadata := map[string]string{"names": text, "imgsz": text}
		if names, _ := Names(metadata); len(names) > max(maxClasses, len(text)) {
			t.Errorf("got %d names", len(names))
		}
		if size, ok := InputSize(metadata); ok && min(size.X, size.Y) < 1 {
			t.Errorf("got the size %v", size)
		}
	})
}

// The shapes of variable outputs come from workers, and may differ from those that the model declares.
func FuzzDecode(f *testing.F) {
	for i := range formats {
		f.Add(uint8(i), uint8(4), uint8(6), []byte("the values of the outputs, as 48 bytes or longer"))
	}
	declared := map[arrangement][]Output{
		head: {{Dims: []int{1, 6, 6}}}, table: {{}}, pair: {{Dims: []int{1, 6, 4}}, {Dims: []int{1, 6, 6}}},
		lists: {{Dims: []int{0, 4}}, {Dims: []int{0}}, {Dims: []int{0}, Integer: true}},
	}
	f.Fuzz(func(t *testing.T, choice, first, others uint8, data []byte) {
		format := formats[int(choice)%len(formats)]
		d, err := NewDecoder(Network{Size: inputSize, Outputs: declared[format.arrangement]}, Options{Format: format.name, Units: "pixels"})
		if err != nil {
			t.Fatal(err)
		}
		var outputs []Tensor
		for _, width := range []int{int(first % 8), int(others % 8), int(others % 8)} {
			out := Tensor{Dims: []int{len(data) / 8, width}}
			for _, b := range data[:len(data)/8*width] {
				out.Values = append(out.Values, float32(b)/128)
			}
			outputs = append(outputs, out)
		}
		found, _ := d.Decode(outputs)
		for _, b := range found {
			if b.X2 < b.X1 || b.Y2 < b.Y1 || b.Class < 0 {
				t.Errorf("got the box %v", b)
			}
		}
	})
}
