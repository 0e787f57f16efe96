package workcmd

import (
	"cmp"
	"errors"
	"io"
	"iter"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/split"
)

// A pipe yields the chunks of an input of unknown size that can be read only once. For the first 122
// GiB, it produces the same chunks as a file with the same content. Beyond that, automatically
// sized chunks grow, so that a very long input fits in [MaxChunks].
type pipe struct {
	read  func() ([]byte, error) // returns the next chunk, or io.EOF
	count int
	first []byte // first chunk, read ahead for the module's trial run
}

// splitPipeBytes splits a pipe into chunks of size bytes and reads the first one.
func (in Input) splitPipeBytes(size uint64) (Chunks, error) {
	if size == 0 || size > MaxInput {
		return Chunks{}, core.Usagef("an input larger than %s must be split into smaller chunks: see --split and --chunk-size", core.FormatBytes(MaxInput))
	}
	r, err := in.open()
	if err != nil {
		return Chunks{}, err
	}
	return startPipe(func() ([]byte, error) {
		data := make([]byte, size)
		n, err := io.ReadFull(r, data)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = nil
		}
		return data[:n], err
	})
}

// splitPipeText splits a pipe between lines or records and reads the first chunk. If size is 0, the
// chunks grow with the input.
func (in Input) splitPipeText(size uint64, o split.Options) (Chunks, error) {
	r, err := in.open()
	if err != nil {
		return Chunks{}, err
	}
	s, err := split.NewScanner(r, o)
	if err != nil {
		return Chunks{}, textError(err)
	}
	p, err := startPipe(func() ([]byte, error) {
		records, err := s.Next(int(min(cmp.Or(size, max(maxDefaultChunk, uint64(s.Offset())/(MaxChunks/4))), MaxInput)))
		if err != nil {
			return nil, textError(err)
		}
		return s.Chunk(records), nil
	})
	if errors.Is(err, io.EOF) { // A header without records is a chunk too.
		p, err = Chunks{InMemory: [][]byte{s.Chunk(nil)}}, nil
	}
	p.notes = s.Notes()
	return p, err
}

func startPipe(read func() ([]byte, error)) (p Chunks, err error) {
	p.pipe = &pipe{read: read}
	p.pipe.first, err = p.pipe.next()
	return p, err
}

// next returns the next chunk, or io.EOF.
func (p *pipe) next() (data []byte, err error) {
	if data = p.first; data != nil {
		p.first = nil
		return data, nil
	}
	if data, err = p.read(); err != nil {
		return nil, err
	}
	if p.count++; p.count > MaxChunks {
		return nil, core.Usagef("the input has more than 1,000,000 chunks: set a larger --chunk-size")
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
