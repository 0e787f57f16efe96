package sweep

import (
	"bytes"
	"io"
	"sort"
)

// Joined is the concatenation of some contents, which are read on demand. The zero value is empty.
type Joined struct {
	parts []io.ReaderAt
	ends  []int64 // the offset that follows each part
}

// Add appends the first size bytes of a content.
func (j *Joined) Add(content io.ReaderAt, size int64) {
	j.ends = append(j.ends, j.size()+size)
	j.parts = append(j.parts, content)
}

// AddBytes appends data, which must not change afterwards.
func (j *Joined) AddBytes(data []byte) { j.Add(bytes.NewReader(data), int64(len(data))) }

func (j *Joined) size() int64 { return j.start(len(j.parts)) }

func (j *Joined) start(part int) int64 {
	if part == 0 {
		return 0
	}
	return j.ends[part-1]
}

// ReadAt implements [io.ReaderAt].
func (j *Joined) ReadAt(p []byte, offset int64) (n int, _ error) {
	for n < len(p) {
		at := offset + int64(n)
		i := sort.Search(len(j.ends), func(i int) bool { return j.ends[i] > at })
		if i == len(j.parts) {
			return n, io.EOF
		}
		piece := p[n:][:min(int64(len(p)-n), j.ends[i]-at)]
		read, err := j.parts[i].ReadAt(piece, at-j.start(i))
		n += read
		if read < len(piece) {
			return n, err
		}
	}
	return n, nil
}
