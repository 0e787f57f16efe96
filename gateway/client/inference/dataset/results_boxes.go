package dataset

import (
	"image"
	"math"
	"strconv"

	"github.com/shardy-network/orchestrator/gateway/client/inference/boxes"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// boxLayout is the layout that has the objects which a detector has found in each image.
type boxLayout struct {
	decoder *boxes.Decoder
	samples *Samples // set by [ResultWriter.Begin]
}

// A detection is a box in the pixels of the upright original image.
type detection struct {
	Class   string  `json:"class"`
	ClassID int     `json:"class_id"`
	Score   float32 `json:"score"`
	X1      float64 `json:"x1"`
	Y1      float64 `json:"y1"`
	X2      float64 `json:"x2"`
	Y2      float64 `json:"y2"`
}

// original returns the size of sample i and its placement on the network's input. An array has the size of that input.
func (l *boxLayout) original(i int) (image.Point, raster.Placement) {
	if t := l.samples.Images; t != nil {
		size := t.files[i].header.Size
		return size, t.canvas.Place(size)
	}
	size := l.decoder.Size()
	return size, raster.Stretch.Place(size, size)
}

func (l *boxLayout) detections(i int, outputs []Tensor) ([]detection, error) {
	var tensors []boxes.Tensor
	for _, t := range outputs {
		tensors = append(tensors, boxes.Tensor{Dims: t.Dims, Values: t.Floats()})
	}
	found, err := l.decoder.Decode(tensors)
	if err != nil {
		return nil, inputErrorf("%s: %w", l.samples.Name(i), err)
	}
	size, placement := l.original(i)
	all := make([]detection, 0, len(found))
	for _, b := range found {
		if b, visible := boxInImage(b, size, placement); visible {
			all = append(all, detection{l.decoder.ClassName(b.Class), b.Class, b.Score, b.X1, b.Y1, b.X2, b.Y2})
		}
	}
	return all, nil
}

// boxInImage converts a box on the network's input to the pixels of an image, and clips it. A box
// that lies wholly outside the image, for example in the padding, is not visible.
func boxInImage(b boxes.Box, size image.Point, p raster.Placement) (_ boxes.Box, visible bool) {
	corner := func(x, y float64) (float64, float64) {
		x, y = p.ToImage(x, y)
		return clipCoordinate(x, size.X), clipCoordinate(y, size.Y)
	}
	b.X1, b.Y1 = corner(b.X1, b.Y1)
	b.X2, b.Y2 = corner(b.X2, b.Y2)
	return b, b.X2 > 0 && b.Y2 > 0 && b.X1 < float64(size.X) && b.Y1 < float64(size.Y)
}

// clipCoordinate limits a coordinate to an axis of the given size, and rounds it to a hundredth of a pixel.
func clipCoordinate(x float64, size int) float64 {
	return math.Round(100*min(max(x, 0), float64(size))) / 100
}

func (*boxLayout) columns() []string {
	return []string{"class", "class_id", "score", "x1", "y1", "x2", "y2"}
}

func (l *boxLayout) rows(i int, outputs []Tensor) (rows [][]string, _ error) {
	all, err := l.detections(i, outputs)
	for _, d := range all {
		row := []string{tasktable.TextCell(d.Class), strconv.Itoa(d.ClassID), formatNumber(d.Score)}
		for _, x := range []float64{d.X1, d.Y1, d.X2, d.Y2} {
			row = append(row, strconv.FormatFloat(x, 'f', -1, 64))
		}
		rows = append(rows, row)
	}
	return rows, err
}

func (l *boxLayout) fields(i int, outputs []Tensor) (map[string]any, error) {
	all, err := l.detections(i, outputs)
	size, _ := l.original(i)
	return map[string]any{"boxes": all, "width": size.X, "height": size.Y}, err
}
