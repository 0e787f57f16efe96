package pebblelog

import (
	"bufio"
	"io"
	"slices"
)

const (
	// copyBufferBytes is the size of the reads and writes of a holeCopier.
	copyBufferBytes = 256 << 10
	// minSkippedBytes is the size from which an erased frame is left unwritten. Each such frame costs a system call,
	// after which a busy process can take a millisecond to run the goroutine again.
	minSkippedBytes = 1 << 10
)

// A holeCopier copies a segment from its beginning, and replaces some of its frames by a frameErased.
type holeCopier struct {
	seg     *segment
	from    *bufio.Reader
	to      io.WriterAt
	offset  uint32 // of the next byte to read
	pending []byte // the unwritten bytes that end at offset
}

func newHoleCopier(seg *segment, to io.WriterAt) *holeCopier {
	return &holeCopier{seg: seg, from: bufio.NewReaderSize(seg.readerAt(address{}), copyBufferBytes), to: to}
}

// copyUpTo copies the bytes before an offset.
func (c *holeCopier) copyUpTo(offset uint32) error {
	for c.offset < offset {
		if len(c.pending) >= copyBufferBytes {
			if err := c.flush(); err != nil {
				return err
			}
		}
		had, n := len(c.pending), int(min(offset-c.offset, copyBufferBytes))
		c.pending = slices.Grow(c.pending, n)[:had+n]
		c.offset += uint32(n)
		if _, err := io.ReadFull(c.from, c.pending[had:]); err != nil {
			return err
		}
	}
	return nil
}

// erase replaces the next size bytes by a frameErased.
func (c *holeCopier) erase(size uint32) error {
	erased := appendFrame(nil, frameErased, func(b []byte) []byte {
		return append(b, make([]byte, size-frameHeader)...)
	})
	sealFrames(erased, c.seg.salt, c.offset)
	end := c.offset + size
	if int(size) <= c.from.Buffered() {
		_, _ = c.from.Discard(int(size)) // It cannot fail for buffered bytes.
	} else {
		c.from.Reset(c.seg.readerAt(address{offset: end}))
	}
	if size < minSkippedBytes {
		c.pending = append(c.pending, erased...)
		c.offset = end
		return nil
	}
	c.pending = append(c.pending, erased[:frameHeader]...)
	c.offset += frameHeader
	err := c.flush()
	c.offset = end
	return err
}

func (c *holeCopier) flush() error {
	_, err := c.to.WriteAt(c.pending, int64(c.offset)-int64(len(c.pending)))
	c.pending = c.pending[:0]
	return err
}
