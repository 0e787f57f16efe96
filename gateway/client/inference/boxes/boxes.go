// Package boxes turns the outputs of an object detector into boxes with a class and a score.
//
// ONNX does not say what the outputs of a detector mean. [NewDecoder] therefore recognises a format only if the
// shapes, names and operators of the network leave no doubt, and otherwise asks for one. [Decoder.Decode] also refuses
// values that the format cannot have, such as a class with a fraction. All functions are pure.
//
// This package is not offered to other programs, and may change in any release.
package boxes

import (
	"cmp"
	"slices"
)

// A Box is a detected object. (X1, Y1) is its top left corner and (X2, Y2) its bottom right corner, in pixels.
type Box struct {
	X1, Y1, X2, Y2 float64
	Class          int
	Score          float32
}

func (b Box) area() float64 { return (b.X2 - b.X1) * (b.Y2 - b.Y1) }

// iou returns the area of the intersection of two boxes divided by that of their union.
func iou(a, b Box) float64 {
	width, height := min(a.X2, b.X2)-max(a.X1, b.X1), min(a.Y2, b.Y2)-max(a.Y1, b.Y1)
	if width <= 0 || height <= 0 {
		return 0
	}
	return width * height / (a.area() + b.area() - width*height)
}

// byScore sorts boxes by descending score. It keeps the order of equal scores.
func byScore(all []Box) {
	slices.SortStableFunc(all, func(a, b Box) int { return cmp.Compare(b.Score, a.Score) })
}

// Suppress performs greedy non-maximum suppression. It visits the boxes by descending score, and keeps each unless its
// intersection over union with a kept box of the same class exceeds maxIoU.
func Suppress(all []Box, maxIoU float64) (kept []Box) {
	all = slices.Clone(all)
	byScore(all)
	byClass := map[int][]Box{}
	for _, b := range all {
		if !slices.ContainsFunc(byClass[b.Class], func(better Box) bool { return iou(better, b) > maxIoU }) {
			byClass[b.Class], kept = append(byClass[b.Class], b), append(kept, b)
		}
	}
	return kept
}
