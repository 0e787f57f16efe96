package dataset

import (
	"bytes"
	"slices"
)

const (
	// transposedBytes is the size of the rows that are reordered together, unless a single row is larger.
	transposedBytes = 16 << 20
	// maxTransposedRow is the size of the largest sample, if each of its values takes 32 bytes in the array.
	maxTransposedRow = 32 * maxSampleValues
	// Short columns are read together, up to shortColumnBytes, because a system call for each would take longer.
	shortColumnBytes = 4 << 10
)

// makeRowMajor replaces the elements of a column-major array, in which each row is scattered over the whole file,
// with a reordered temporary file that belongs to owner. The array must not be empty.
func (a *array) makeRowMajor(owner *inputFile) error {
	if !a.columnMajor {
		return nil
	}
	rowBytes := elementCount(a.dims[1:]) * a.width
	if rowBytes > maxTransposedRow || int64(a.dims[0])*int64(rowBytes) > maxBufferedBytes {
		return inputErrorf("%s: an array of this size must be saved in row-major order: use numpy.ascontiguousarray",
			a.name)
	}
	file, err := owner.derive(&transposer{array: a, blockRows: max(transposedBytes/rowBytes, 1)})
	if err != nil {
		return err
	}
	a.data = file
	a.columnMajor = false
	return nil
}

// A transposer reads a column-major array in row-major order, one block of rows at a time.
type transposer struct {
	*array
	blockRows int
	nextRow   int
	block     bytes.Reader
}

func (t *transposer) Read(p []byte) (int, error) {
	if t.block.Len() == 0 && t.nextRow < t.dims[0] {
		dims := slices.Clone(t.dims)
		dims[0] = min(t.blockRows, t.dims[0]-t.nextRow)
		data, err := t.readRows(dims[0])
		if err != nil {
			return 0, err
		}
		t.block.Reset(toRowMajor(dims, t.width, data))
		t.nextRow += dims[0]
	}
	return t.block.Read(p)
}

// readRows returns the next rows in column-major order.
func (t *transposer) readRows(rows int) ([]byte, error) {
	height := t.dims[0]
	columns := elementCount(t.dims[1:])
	perRead := max(shortColumnBytes/(height*t.width), 1)
	data := make([]byte, 0, rows*columns*t.width)
	for first := 0; first < columns; first += perRead {
		count := min(perRead, columns-first)
		part, err := t.read(first*height+t.nextRow, (count-1)*height+rows)
		if err != nil {
			return nil, err
		}
		for column := range slices.Chunk(part, height*t.width) {
			data = append(data, column[:rows*t.width]...)
		}
	}
	return data, nil
}

// toRowMajor converts an array with elements of the given width from column-major to row-major order.
func toRowMajor(dims []int, width int, from []byte) []byte {
	to := make([]byte, 0, len(from))
	index := make([]int, len(dims))
	for len(to) < len(from) {
		at, step := 0, width
		for a, d := range dims {
			at += index[a] * step
			step *= d
		}
		to = append(to, from[at:at+width]...)
		for a := len(dims) - 1; a >= 0; a-- {
			if index[a]++; index[a] < dims[a] {
				break
			}
			index[a] = 0
		}
	}
	return to
}
