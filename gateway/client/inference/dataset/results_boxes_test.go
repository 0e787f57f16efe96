package dataset

import (
	"image"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client/inference/boxes"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

func TestBoxesInThePaddingAreDropped(t *testing.T) {
	size := image.Pt(200, 100)
	placement := raster.Letterbox.Place(size, image.Pt(100, 100)) // The image covers the rows from 25 to 75.
	for _, top := range []float64{0, 15, 75, 90} {
		if b, visible := boxInImage(boxes.Box{X1: 10, Y1: top, X2: 20, Y2: top + 10}, size, placement); visible {
			t.Errorf("the box at row %v is kept as %v", top, b)
		}
	}
	want := boxes.Box{X1: 20, Y1: 0, X2: 40, Y2: 10}
	if b, visible := boxInImage(boxes.Box{X1: 10, Y1: 20, X2: 20, Y2: 30}, size, placement); !visible || b != want {
		t.Errorf("got %v (visible: %t), want %v", b, visible, want)
	}
}
