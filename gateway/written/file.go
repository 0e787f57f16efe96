package written

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// ErrTooLarge is wrapped by the error for a file that exceeds its size limit.
var ErrTooLarge = errors.New("too large")

// Input of unknown length is read in blocks that double from the first size to the second.
const (
	minBlockBytes = 4 << 10
	maxBlockBytes = 4 << 20
)

// File reads a file of at most limit bytes, as [Read] does.
func File(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f, name, limit)
}

// Read returns the rest of r, which must have at most limit bytes. The name appears in errors. A regular file that is
// too large is refused without being read, and any other input takes no more memory than the limit to be refused.
func Read(r io.Reader, name string, limit int64) ([]byte, error) {
	size := remainingSize(r)
	next := size
	var blocks [][]byte
	for left := limit; left >= 0 && size <= limit; next = min(max(2*next, minBlockBytes), maxBlockBytes) {
		block := make([]byte, min(next, left)+1) // The additional byte shows whether the input ends here.
		n, err := fill(r, block)
		if err != nil && err != io.EOF {
			return nil, err
		}
		blocks = append(blocks, block[:n])
		left -= int64(n)
		if err == nil || left < 0 {
			continue
		}
		if len(blocks) == 1 {
			return blocks[0], nil
		}
		return slices.Concat(blocks...), nil
	}
	return nil, fmt.Errorf("%s is %w: more than %d bytes", name, ErrTooLarge, limit)
}

// fill is like io.ReadFull, but returns the reader's own error, so that a truncated stream differs from a short one.
func fill(r io.Reader, block []byte) (filled int, err error) {
	for filled < len(block) && err == nil {
		var n int
		n, err = r.Read(block[filled:])
		filled += n
	}
	return filled, err
}

// remainingSize returns the number of unread bytes in a regular file, and 0 for any other reader.
func remainingSize(r io.Reader) int64 {
	f, ok := r.(*os.File)
	if !ok {
		return 0
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	offset, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	return max(info.Size()-offset, 0)
}
