package submit

import (
	"bytes"
	"errors"
	"io"
	"iter"

	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

// A pipe yields the chunks of an input of unknown size that can be read only once. It produces the
// same chunks as a file with the same content.
type pipe struct {
	read    func() ([]byte, span, error) // returns the next chunk, or io.EOF
	records int                          // per chunk, if --split gives a number
	count   int
	span    span   // of the chunk that was read last
	first   []byte // first chunk, read ahead for the module's trial run
}

// splitPipeBytes splits a pipe into chunks of size bytes and reads the first one.
func (in Input) splitPipeBytes(size uint64) (Chunks, error) {
	r, err := in.open()
	if err != nil {
		return Chunks{}, err
	}
	var offset int64
	return startPipe(0, func() ([]byte, span, error) {
		data := make([]byte, size)
		n, err := io.ReadFull(r, data)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = nil
		}
		offset += int64(n)
		return data[:n], span{"byte", offset - int64(n), offset}, err
	})
}

// splitPipeText splits a pipe between lines or records and reads the first chunk. If size is 0, it
// chooses a size automatically.
func (in Input) splitPipeText(size uint64, o split.Options) (Chunks, error) {
	r, err := in.open()
	if err != nil {
		return Chunks{}, err
	}
	o.Size = int(min(size, MaxInput))
	s, err := split.NewScanner(r, o)
	if err != nil {
		return Chunks{}, textError(err)
	}
	p, err := startPipe(o.Records, func() ([]byte, span, error) {
		start := s.Line()
		records, err := s.Next()
		if err != nil {
			return nil, span{}, textError(err)
		}
		return s.Chunk(bytes.Clone(records)), span{"line", int64(start), int64(s.Line())}, nil
	})
	if errors.Is(err, io.EOF) { // A header without records is a chunk too.
		line := int64(s.Line())
		p, err = Chunks{cut: &cutInput{bounds: []int64{0, 0}, lines: []int64{line, line}, scanner: s}}, nil
	}
	p.notes = s.Notes()
	return p, err
}

func startPipe(records int, read func() ([]byte, span, error)) (p Chunks, err error) {
	p.pipe = &pipe{read: read, records: records}
	p.pipe.first, err = p.pipe.next()
	return p, err
}

// next returns the next chunk, or io.EOF.
func (p *pipe) next() (data []byte, err error) {
	if data = p.first; data != nil {
		p.first = nil
		return data, nil
	}
	data, span, err := p.read()
	if err != nil {
		return nil, err
	}
	p.span = span
	if p.count++; p.count > MaxChunks {
		return nil, tooManyChunks(p.records)
	}
	return data, nil
}

// all yields the chunks as they are read. Each yielded function returns a chunk that is already in
// memory, or the read error.
func (p *pipe) all() iter.Seq2[int, func() ([]byte, error)] {
	return func(yield func(int, func() ([]byte, error)) bool) {
		for {
			data, err := p.next()
			if errors.Is(err, io.EOF) {
				return
			}
			if !yield(len(data), func() ([]byte, error) { return data, err }) || err != nil {
				return
			}
		}
	}
}
