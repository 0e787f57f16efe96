package ocr

import (
	"cmp"
	"math"
	"slices"
)

// Line is the text that was recognised in a box.
type Line struct {
	Box
	Text  string
	Score float32 // mean confidence of the characters, at most 1
}

// Rows groups lines into rows in reading order: top to bottom, and left to right within a row.
func Rows(lines []Line) (rows [][]Line) {
	lines = slices.Clone(lines)
	slices.SortStableFunc(lines, func(a, b Line) int { return cmp.Compare(a.centre().Y, b.centre().Y) })
	for _, l := range lines {
		if n := len(rows) - 1; n >= 0 {
			first := rows[n][0]
			if l.centre().Y-first.centre().Y < min(l.height(), first.height())/2 {
				rows[n] = append(rows[n], l)
				continue
			}
		}
		rows = append(rows, []Line{l})
	}
	for _, row := range rows {
		slices.SortStableFunc(row, func(a, b Line) int { return cmp.Compare(a.centre().X, b.centre().X) })
	}
	return rows
}

// height returns the vertical extent of the characters or, for a line that runs vertically, of the
// whole line.
func (b Box) height() float64 {
	if math.Abs(b.Along.X) < math.Abs(b.Along.Y) {
		return math.Abs(b.Along.Y)
	}
	return math.Abs(b.Down.Y)
}
