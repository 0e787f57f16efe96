package dataset

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Parsing a row takes several times its size, and about 100 bytes for each cell. A row may therefore exceed the needs
// of the network only by a fixed amount, and a long one is measured before it is parsed.
const (
	maxSampleValues = 4 << 20 // float32 values in the largest sample, of 16 MiB
	spareCells      = 1 << 20
	spareRowBytes   = 32 << 20
	bytesPerValue   = 32 // numpy.savetxt writes 26
	longRowBytes    = 256 << 10
)

// RowValues returns the value of [TableOptions.Values] for a network.
func RowValues(inputs []onnx.Value) (total int) {
	for _, v := range inputs {
		count := 1
		for _, size := range rowShape(v) {
			if size < 1 || size > maxSampleValues/count || hasOpenShape(v) {
				return maxSampleValues
			}
			count *= size
		}
		total += count
	}
	return min(total, maxSampleValues)
}

var (
	errLargeRow  = errors.New("a row is too large")
	errManyCells = fmt.Errorf("%w", errLargeRow) // Unlike too many bytes, an unclosed quote cannot cause this.
)

// checkRow returns an error that wraps errLargeRow if the first row of from exceeds a limit. It counts every possible
// delimiter, so that a row is refused even while the table's own is unknown.
func (d dialect) checkRow(from io.Reader) error {
	maxCells := spareCells + d.values
	maxBytes := spareRowBytes + bytesPerValue*d.values
	var delimiters [256]int
	var previous byte
	quoted := false
	r := bufio.NewReader(from)
	for size := 0; size <= maxBytes; size++ {
		c, err := r.ReadByte()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case c == '"' && d.hasQuotes():
			quoted = !quoted
		case quoted:
		case c == '\n' || c == '\r' && !d.unquoted:
			if size > 0 {
				return nil
			}
			size-- // Empty lines precede the row.
		case c == ',' || c == ';' || c == '\t' || c == '|':
			delimiters[c]++
		case c == blanks && previous != blanks && (!d.texts || d.delimiter == blanks):
			delimiters[c]++
		}
		if delimiters[c] >= maxCells {
			return fmt.Errorf("%w, with more than %d cells: put each sample on a line of its own", errManyCells, maxCells)
		}
		previous = c
	}
	return fmt.Errorf("%w, with more than %d MiB: check for an unclosed quote or missing line breaks",
		errLargeRow, maxBytes>>20)
}
