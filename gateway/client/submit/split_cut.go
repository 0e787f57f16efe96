package submit

import (
	"io"
	"iter"

	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

// readAhead is the number of bytes of small consecutive chunks that are read at once.
const readAhead = 1 << 20

// A cutInput is a file or a buffer that is divided into consecutive chunks. It keeps up to 16
// bytes per chunk, and reads the chunks on demand.
type cutInput struct {
	in     Input
	bounds []int64 // the offset of each chunk, followed by the end of the last
	lines  []int64 // for text, the number of the line at each of the bounds
	// scanner is the text scanner that found the bounds. It prepends the CSV header to each chunk and
	// converts line ends. If it is nil, the bytes are used unchanged.
	scanner *split.Scanner
}

func (c *cutInput) count() int { return len(c.bounds) - 1 }

func (c *cutInput) size(i int) int {
	n := int(c.bounds[i+1] - c.bounds[i])
	if c.scanner != nil {
		n += len(c.scanner.Header())
	}
	return n
}

func (c *cutInput) span(i int) span {
	if c.lines != nil {
		return span{"line", c.lines[i], c.lines[i+1]}
	}
	return span{"byte", c.bounds[i], c.bounds[i+1]}
}

// read returns the input's bytes from the start of chunk i to the start of chunk j.
func (c *cutInput) read(i, j int) ([]byte, error) {
	from, to := c.bounds[i], c.bounds[j]
	if c.in.spooled != nil {
		data := make([]byte, to-from)
		_, err := io.ReadFull(io.NewSectionReader(c.in.spooled, from, to-from), data)
		return data, err
	}
	if c.in.file == "" {
		return c.in.Data[from:to:to], nil
	}
	return extent{c.in.file, from, int(to - from), c.in.modTime}.read()
}

// chunk turns the bytes that read has returned for one chunk into its content.
func (c *cutInput) chunk(data []byte, err error) ([]byte, error) {
	if err == nil && c.scanner != nil {
		data = c.scanner.Chunk(data)
	}
	return data, err
}

// all implements [Chunks.all]. A large chunk is read when its function is called.
func (c *cutInput) all() iter.Seq2[int, func() ([]byte, error)] {
	return func(yield func(int, func() ([]byte, error)) bool) {
		for i := 0; i < c.count(); {
			first, end := i, i
			for end < c.count() && c.size(end) <= maxInlineChunk && c.bounds[end]-c.bounds[first] < readAhead {
				end++
			}
			if end == first {
				if i++; !yield(c.size(first), func() ([]byte, error) { return c.chunk(c.read(first, first+1)) }) {
					return
				}
				continue
			}
			block, err := c.read(first, end)
			for ; i < end; i++ {
				var data []byte
				if from, to := c.bounds[i]-c.bounds[first], c.bounds[i+1]-c.bounds[first]; err == nil {
					data = block[from:to:to]
				}
				if !yield(c.size(i), func() ([]byte, error) { return c.chunk(data, err) }) {
					return
				}
			}
		}
	}
}
