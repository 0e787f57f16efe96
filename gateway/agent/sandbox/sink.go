package sandbox

import (
	"errors"
	"fmt"
	"io"
)

// ErrSink wraps the error of a task's Sink.
var ErrSink = errors.New("sandbox: the output cannot be kept")

// A Sink reads all of an output of the given size in bytes. It is called again if the sandbox repeats the task.
type Sink func(output io.Reader, size uint64) error

// readVerdict passes the output in a frame V to the sink, and returns the rest of the payload.
func (c *child) readVerdict(size uint32, limit uint64) ([]byte, error) {
	const fallbackSize = 1
	header, err := c.reader.Peek(min(fallbackSize+verdictHeaderSize, int(min(size, maxVerdictPrefix))))
	if err != nil {
		return nil, c.exitError(err)
	}
	prefix := size
	hasOutput := len(header) == fallbackSize+verdictHeaderSize && Status(header[fallbackSize]) == OK && uint64(size) <= limit
	if hasOutput {
		detail, stderr, trace := verdictSizes(header[fallbackSize:])
		prefix = min(size, uint32(len(header)+detail+stderr+trace*functionIndexSize))
	}
	payload, err := readPayload(c.reader, nil, prefix, maxVerdictPrefix)
	if err != nil {
		return nil, c.exitError(err)
	}
	if !hasOutput {
		return payload, nil
	}
	output := &outputReader{pipe: c.reader, left: uint64(size - prefix)}
	err = c.sink(output, output.left)
	switch {
	case output.failure != nil:
		return nil, c.exitError(output.failure)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrSink, err)
	case output.left > 0:
		return nil, fmt.Errorf("%w: %d bytes were not read", ErrSink, output.left)
	}
	return payload, nil
}

// An outputReader reads an output from the child.
type outputReader struct {
	pipe    io.Reader
	left    uint64
	failure error // of the pipe
}

func (r *outputReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n, err := r.pipe.Read(p[:min(uint64(len(p)), r.left)])
	r.left -= uint64(n)
	if err != nil {
		r.failure = err
		return n, io.ErrUnexpectedEOF
	}
	return n, nil
}
