package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/manifest"
)

// A Chunk is the input of one job.
type Chunk struct {
	// Size is the size of the content in bytes, or a close upper bound. The client uses it to limit its
	// memory. The job's memory and the deployment's max_input_bytes limit it, and for earlier releases 16 MiB.
	Size int
	// Origin optionally names the file or the lines that the chunk was made from, for reports of failed
	// chunks. Only its last 512 bytes are kept, and control characters are replaced.
	Origin string
	// Read returns the content, which must not change afterwards. It is called at most once, possibly
	// after later chunks were yielded and concurrently with their Read. An iterator that fails yields a
	// last chunk whose Read returns the error.
	Read func() ([]byte, error)
	// Source, if set, takes the place of Read, and Size must be exact. It suits a large file. It is read concurrently and
	// more than once, until the call that has received the chunk, or [Submission.Finish], returns.
	Source io.ReaderAt
}

// Copy writes the chunk's content to w, and returns its size. It counts as the one call of Read.
func (c Chunk) Copy(ctx context.Context, w io.Writer) (size int64, _ error) {
	if c.Source == nil {
		data, err := c.Read()
		if err == nil {
			_, err = w.Write(data)
		}
		return int64(len(data)), err
	}
	buf := make([]byte, min(c.Size, blocks.Size))
	for size < int64(c.Size) {
		part := buf[:min(int64(len(buf)), int64(c.Size)-size)]
		if err := cmp.Or(context.Cause(ctx), readAt(c.Source, part, size)); err != nil {
			return size, err
		}
		if _, err := w.Write(part); err != nil {
			return size, err
		}
		size += int64(len(part))
	}
	return size, nil
}

// readAt fills part.
func readAt(source io.ReaderAt, part []byte, offset int64) error {
	n, err := source.ReadAt(part, offset)
	switch {
	case n == len(part):
		return nil
	case err == nil || errors.Is(err, io.EOF):
		return fmt.Errorf("the source of a chunk ends after %d bytes, before its Size", offset+int64(n))
	}
	return err
}

// load returns the content of a chunk that is sent in one piece. Otherwise it returns the chunk with a Source.
func (c Chunk) load() (data []byte, large *Chunk, err error) {
	switch {
	case c.Source != nil && c.Size > blocks.Threshold:
		return nil, &Chunk{Size: c.Size, Source: c.Source}, nil
	case c.Source != nil:
		data = make([]byte, c.Size)
		return data, nil, readAt(c.Source, data, 0)
	}
	data, err = c.Read()
	if err == nil && len(data) > blocks.Threshold {
		return nil, &Chunk{Size: len(data), Source: bytes.NewReader(data)}, nil
	}
	return data, nil, err
}

// Chunks yields a chunk for each of the inputs.
func Chunks[T ~string | ~[]byte](inputs []T) iter.Seq[Chunk] {
	return func(yield func(Chunk) bool) {
		for _, in := range inputs {
			if !yield(Chunk{Size: len(in), Read: func() ([]byte, error) { return []byte(in), nil }}) {
				return
			}
		}
	}
}

// cleanOrigin returns an origin that the API accepts, so that an unusual file name cannot fail a
// pipeline. It keeps the end of a long one, which has the file's name or the line numbers.
func cleanOrigin(origin string) string {
	origin = strings.Map(func(r rune) rune { // Map also replaces invalid UTF-8.
		if unicode.IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, origin)
	if len(origin) <= manifest.MaxOrigin {
		return origin
	}
	const ellipsis = "..."
	return ellipsis + strings.ToValidUTF8(origin[len(origin)-manifest.MaxOrigin+len(ellipsis):], "")
}
