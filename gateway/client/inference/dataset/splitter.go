package dataset

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// Limits on the shape that a result declares for a variable output. No job has a larger output.
const (
	maxResultRank     = 8
	maxResultElements = 4 << 20
)

var errResultCount = errors.New("the number of results differs from the number of samples")

// A Splitter is an io.Writer that decodes a stream of results, which comes from workers and is not
// trusted. It holds at most one incomplete result between calls of Write.
type Splitter struct {
	outputs []Tensor
	partial []byte // the start of an incomplete result
	next    int
	handle  func(i int, outputs []Tensor) error
	portsOf func(i int) []plan.Port // if not nil, it gives the ports of result i, which differ only in their shapes
}

// NewSplitter returns a splitter that calls handle with the index of each result and one tensor per
// port. The tensors are valid only during the call.
func NewSplitter(ports []plan.Port, handle func(i int, outputs []Tensor) error) *Splitter {
	s := &Splitter{handle: handle}
	for _, p := range ports {
		s.outputs = append(s.outputs, Tensor{Port: p, Dims: p.Dims})
	}
	return s
}

func (s *Splitter) Write(data []byte) (int, error) {
	s.partial = append(s.partial, data...)
	rest := s.partial
	for len(rest) > 0 {
		n, err := s.decode(rest)
		if err != nil {
			return 0, fmt.Errorf("result %d: %w", s.next+1, err)
		}
		if n == 0 {
			break
		}
		if err := s.handle(s.next, s.outputs); err != nil {
			return 0, err
		}
		rest = rest[n:]
		s.next++
	}
	if len(rest) < len(s.partial) {
		s.partial = append(s.partial[:0], rest...)
	}
	return len(data), nil
}

// Finish returns an error unless exactly the given number of results was written.
func (s *Splitter) Finish(results int) error {
	if s.next != results || len(s.partial) > 0 {
		return errResultCount
	}
	return nil
}

// decode sets s.outputs to the first result in data and returns its size in bytes, or 0 if it is
// incomplete.
func (s *Splitter) decode(data []byte) (int, error) {
	at := 0
	for i := range s.outputs {
		t := &s.outputs[i]
		if s.portsOf != nil {
			t.Port = s.portsOf(s.next)[i]
			t.Dims = t.Port.Dims
		}
		if t.Port.Variable {
			n, err := t.decodeShape(data[at:])
			if n == 0 {
				return 0, err
			}
			at += n
		}
		size := elementCount(t.Dims) * t.Port.Encoding.Bytes()
		if size > len(data)-at {
			return 0, nil
		}
		t.Data = data[at : at+size]
		at += size
	}
	if at == 0 {
		return 0, errors.New("the network's outputs have no elements")
	}
	for i := range s.outputs {
		if err := s.outputs[i].checkStrings(); err != nil {
			return 0, err
		}
	}
	return at, nil
}

// decodeShape sets t.Dims to the shape at the start of data and returns its size in bytes, or 0 if
// it is incomplete or invalid.
func (t *Tensor) decodeShape(data []byte) (int, error) {
	if len(data) < 4 {
		return 0, nil
	}
	rank := binary.LittleEndian.Uint32(data)
	if rank > maxResultRank {
		return 0, fmt.Errorf("output %q has %d axes; the limit is %d", t.Port.Name, rank, maxResultRank)
	}
	size := 4 + 4*int(rank)
	if len(data) < size {
		return 0, nil
	}
	t.Dims = make([]int, rank)
	count := uint64(1)
	for i := range t.Dims {
		d := binary.LittleEndian.Uint32(data[4+4*i:])
		// An empty axis counts as 1, because JSON spells out the lists around it.
		if count *= uint64(max(d, 1)); count > maxResultElements {
			return 0, fmt.Errorf("the shape of output %q has more than %d elements", t.Port.Name, maxResultElements)
		}
		t.Dims[i] = int(d)
	}
	if keys := t.Port.Keys; keys != nil && (rank == 0 || t.Dims[rank-1] != len(keys)) {
		return 0, fmt.Errorf("output %q has shape %s, but %d keys", t.Port.Name, FormatDims(t.Dims), len(keys))
	}
	return size, nil
}

func (t *Tensor) checkStrings() error {
	if t.Port.Type != onnx.String {
		return nil
	}
	for i := range t.Len() {
		if n := t.Int(i); n < 0 || n >= int64(len(t.Port.Strings)) {
			return fmt.Errorf("output %q has a string that the network does not contain: use --id-column to copy text from the input", t.Port.Name)
		}
	}
	return nil
}

func elementCount(dims []int) int {
	n := 1
	for _, d := range dims {
		n *= d
	}
	return n
}
