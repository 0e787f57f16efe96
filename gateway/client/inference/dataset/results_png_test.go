package dataset

import (
	"bytes"
	"image"
	"image/png"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

func TestPNGScaling(t *testing.T) {
	values := []float32{-1, 0, 0.5, 1, 3, -0.5}
	for _, c := range []struct {
		scaling string
		dims    []int
		want    []byte
	}{
		{dims: []int{1, 1, 2, 3}, want: []byte{0, 0, 128, 255, 255, 0}},
		{dims: []int{1, 2, 1, 3}, want: []byte{1, 1, 0}},
		{scaling: "minmax", dims: []int{1, 2, 3}, want: []byte{0, 64, 96, 128, 255, 32}},
		{scaling: "sigmoid", dims: []int{1, 6, 1, 1}, want: []byte{69, 128, 159, 186, 243, 96}},
	} {
		port := plan.Port{Name: "y", Type: onnx.Float32, Dims: c.dims}
		w, err := newPNGWriter([]plan.Port{port}, ResultOptions{Pixels: c.scaling})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Prepare(&Samples{Count: 1}); err != nil {
			t.Fatal(err)
		}
		var file bytes.Buffer
		result := Tensor{Port: port, Dims: c.dims, Data: []byte(littleEndian(values))}
		if err := w.open(&file).write(0, []Tensor{result}); err != nil {
			t.Fatal(err)
		}
		m, err := png.Decode(&file)
		if err != nil || !bytes.Equal(m.(*image.Gray).Pix, c.want) {
			t.Errorf("%+v: got %v, %v", c, m, err)
		}
	}
}

func TestFileNames(t *testing.T) {
	images := &Samples{Count: 3, names: []string{"a.jpg", "A.png", "d/b.1.jpg"}}
	got, err := images.FileNames(".png")
	if !slices.Equal(got, []string{"a.jpg.png", "A.png.png", "d/b.1.png"}) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, id := range []string{"../b", "/b", `a\b`, "", "b\n", "A", strings.Repeat("b", 300)} {
		rows := &Samples{Count: 2, idColumn: "id"}
		rows.origin = func(i int) (int, string, error) { return i, []string{"a", id}[i], nil }
		if got, err := rows.FileNames(".png"); err == nil {
			t.Errorf("%q: got %q", id, got)
		}
	}
}
