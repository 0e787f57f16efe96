package stored

import (
	"bytes"
	"crypto/sha256"
	"io"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Content is an input, a state or an output.
type Content = sample.Content

type content struct {
	ref     *eventv1.BlobRef
	open    func() (io.ReadCloser, error)
	release func() // nil if there is nothing to free
}

func (c *content) Ref() *eventv1.BlobRef { return c.ref }

func (c *content) Open() (io.ReadCloser, error) { return c.open() }

func (c *content) Release() {
	if c.release != nil {
		c.release()
	}
}

// Opened returns the content that open provides.
func Opened(ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) Content {
	return &content{ref: ref, open: open}
}

// Bytes returns content that is in memory.
func Bytes(data []byte) Content {
	return Opened(segment.RefOf(data), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil })
}

// Read calls use with a reader of the content, and then reads the rest, because damage may show only at the end.
func Read(c Content, use func(io.Reader) error) error {
	r, err := c.Open()
	if err != nil {
		return err
	}
	defer r.Close()
	if err := use(r); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return err
}

// ReadAll returns the content in memory.
func ReadAll(c Content) ([]byte, error) {
	data := make([]byte, c.Ref().GetSize())
	return data, Read(c, func(r io.Reader) error {
		_, err := io.ReadFull(r, data)
		return err
	})
}

// derive returns the content ref, which change makes from other content. It is valid until that is released.
func derive(ref *eventv1.BlobRef, from Content, change func(io.Reader) io.Reader) Content {
	return Opened(ref, func() (io.ReadCloser, error) {
		r, err := from.Open()
		if err != nil {
			return nil, err
		}
		return struct {
			io.Reader
			io.Closer
		}{change(r), r}, nil
	})
}

// Prefix returns the content ref, with which other content begins. It is valid until that is released.
func Prefix(ref *eventv1.BlobRef, of Content) Content {
	return derive(ref, of, func(r io.Reader) io.Reader { return io.LimitReader(r, int64(ref.Size)) })
}

// NextInput returns the input of a chain's next segment, given the content of its source. It is valid until that is released.
func NextInput(c segment.Chain, source Content) (Content, error) {
	if c.SourceIsInput() {
		return Opened(source.Ref(), source.Open), nil
	}
	hash := sha256.New()
	var size int64
	err := Read(source, func(r io.Reader) (err error) {
		size, err = io.Copy(hash, c.InputFrom(r))
		return err
	})
	return derive(&eventv1.BlobRef{Sha256: hash.Sum(nil), Size: uint64(size)}, source, c.InputFrom), err
}

// Scan reads the output of a chain's next segment.
func Scan(c segment.Chain, output Content) (o segment.Output, err error) {
	err = Read(output, func(r io.Reader) (err error) {
		o, err = c.Scan(r, output.Ref().GetSize(), job.ScanMisfit)
		return err
	})
	return o, err
}
