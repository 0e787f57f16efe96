package tasktable

import "io"

// A Cell is a value for a [Writer].
type Cell struct{ value cell }

// Null is the cell without a value. It is empty in CSV and TSV.
var Null = Cell{value: null}

// Text returns a cell that is a string in JSON Lines.
func Text(text string) Cell { return Cell{value: cell{text: text}} }

// JSON returns the cell for a valid JSON value on one line, which must not be a string.
func JSON(value string) Cell { return Cell{value: cell{text: value, isJSON: true}} }

// A Writer writes a table whose columns are known in advance, with the same encoding and protection as a [Table].
type Writer struct {
	Summary // only Encoded and Escaped are set
	encoder *encoder
}

// NewWriter begins a table. For plainCells, see [Table.PlainCells].
func NewWriter(to io.Writer, format Format, columns []string, plainCells bool) *Writer {
	w := new(Writer)
	w.encoder = newEncoder(to, Table{Format: format, PlainCells: plainCells}, columns, &w.Summary)
	return w
}

// Write writes a row, which must have one cell for each column.
func (w *Writer) Write(row []Cell) error {
	cells := make([]cell, len(row))
	for i, c := range row {
		cells[i] = c.value
	}
	return w.encoder.write(cells)
}

// Flush writes the buffered rows.
func (w *Writer) Flush() error { return w.encoder.flush() }
