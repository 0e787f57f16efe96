package blocks

import (
	"encoding/binary"
	"fmt"
	"io"
)

// This file has the body of a download. Each block in it is the length of its coded form, in four bytes and
// little-endian, followed by that form.

const (
	// MediaType is the Content-Type of such a body.
	MediaType = "application/vnd.shardy.blocks"
	// LengthHeader has the number of bytes in the body's blocks after decoding.
	LengthHeader = "Shardy-Length"

	prefixSize = 4
)

// A Sender writes downloads within a limit for memory. A slow receiver keeps a compressed block in memory for as long as
// it takes, so downloads beyond the limit send their blocks as they are. A Sender is safe for concurrent use.
type Sender struct {
	free chan *sendBuffers // an element is nil until it is first used
}

type sendBuffers struct{ block, coded []byte }

// NewSender returns a Sender that uses about the given number of bytes at most.
func NewSender(memory int) *Sender {
	s := &Sender{free: make(chan *sendBuffers, memory/(2*Size))}
	for range cap(s.free) {
		s.free <- nil
	}
	return s
}

// Send writes the given number of bytes of content, which must be at the start of a block.
func (s *Sender) Send(w io.Writer, content io.Reader, length uint64) error {
	small := make([]byte, 32<<10)
	for i := range uint32(Count(length)) {
		var err error
		select {
		case b := <-s.free:
			if b == nil {
				b = &sendBuffers{block: make([]byte, Size), coded: make([]byte, 0, Size+Size/64)}
			}
			err = b.send(w, content, Len(length, i))
			s.free <- b
		default:
			err = sendPlain(w, content, Len(length, i), small)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *sendBuffers) send(w io.Writer, content io.Reader, n int) error {
	if _, err := io.ReadFull(content, b.block[:n]); err != nil {
		return err
	}
	coded := Encode(b.coded, b.block[:n])
	if err := writePrefix(w, len(coded)); err != nil {
		return err
	}
	_, err := w.Write(coded)
	return err
}

func sendPlain(w io.Writer, content io.Reader, n int, buf []byte) error {
	if err := writePrefix(w, n); err != nil {
		return err
	}
	copied, err := io.CopyBuffer(struct{ io.Writer }{w}, io.LimitReader(content, int64(n)), buf)
	if err == nil && copied < int64(n) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func writePrefix(w io.Writer, n int) error {
	_, err := w.Write(binary.LittleEndian.AppendUint32(nil, uint32(n)))
	return err
}

// A Receiver reads the blocks of downloads. The zero value is ready to use.
type Receiver struct{ block, coded []byte }

// Next reads a block of n bytes. It is valid until the next call. An error that does not match ErrInvalid is that of
// the body.
func (r *Receiver) Next(body io.Reader, n int) ([]byte, error) {
	if r.block == nil {
		r.block = make([]byte, Size)
		r.coded = make([]byte, Size)
	}
	if _, err := io.ReadFull(body, r.coded[:prefixSize]); err != nil {
		return nil, err
	}
	length := binary.LittleEndian.Uint32(r.coded)
	if length > uint32(n) {
		return nil, fmt.Errorf("%w: %d bytes are announced for a block of %d", ErrInvalid, length, n)
	}
	if _, err := io.ReadFull(body, r.coded[:length]); err != nil {
		return nil, err
	}
	return Decode(r.block[:n], r.coded[:length])
}
