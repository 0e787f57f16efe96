package host

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// streamedBlobs is an optional extension of Blobs, with the methods of the same names in package blobs.
type streamedBlobs interface {
	Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error)
	PutStream(ctx context.Context, ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) error
}

// A chunkCutter stores consecutive parts of the concatenation of some outputs. A large part is never in memory. It is read
// twice, because its hash must be known before it is stored.
type chunkCutter struct {
	runner       *chunkRunner
	first, again joinedOutputs
}

func newChunkCutter(c *chunkRunner, outputs []*eventv1.BlobRef) *chunkCutter {
	joined := joinedOutputs{runner: c, outputs: outputs}
	return &chunkCutter{runner: c, first: joined, again: joined}
}

// cut stores the next size bytes.
func (k *chunkCutter) cut(size uint64) (*eventv1.BlobRef, error) {
	store, streams := k.runner.host.cfg.Blobs.(streamedBlobs)
	if size <= blocks.Threshold || !streams {
		data := make([]byte, size)
		if _, err := io.ReadFull(&k.first, data); err != nil {
			return nil, err
		}
		return k.runner.put(data)
	}
	start := k.first.at
	h := sha256.New()
	if _, err := io.CopyN(h, &k.first, int64(size)); err != nil {
		return nil, err
	}
	ref := &eventv1.BlobRef{Sha256: h.Sum(nil), Size: size}
	return ref, store.PutStream(k.runner.host.ctx, ref, func() (io.ReadCloser, error) {
		return io.NopCloser(io.LimitReader(&k.again, int64(size))), k.again.moveTo(start)
	})
}

func (k *chunkCutter) close() {
	k.first.close()
	k.again.close()
}

// joinedOutputs reads the concatenation of some outputs. A damaged output is noticed only at its end.
type joinedOutputs struct {
	runner  *chunkRunner
	outputs []*eventv1.BlobRef

	at      uint64        // the offset of the next byte
	next    int           // the output that follows current
	current io.ReadCloser // nil between outputs
	left    uint64        // the bytes that remain in current
}

func (j *joinedOutputs) Read(p []byte) (int, error) {
	for j.left == 0 {
		if err := j.openNext(); err != nil {
			return 0, err
		}
	}
	n, err := j.current.Read(p[:min(uint64(len(p)), j.left)])
	j.at += uint64(n)
	j.left -= uint64(n)
	if err == nil && j.left == 0 {
		_, err = io.Copy(io.Discard, j.current)
	}
	switch {
	case err == io.EOF && j.left > 0:
		return 0, fmt.Errorf("%w: an output is shorter than the log says", events.ErrCorruptBlob)
	case err != nil && err != io.EOF:
		return 0, err
	}
	return n, nil
}

func (j *joinedOutputs) openNext() error {
	j.close()
	if j.next == len(j.outputs) {
		return io.EOF
	}
	ref := j.outputs[j.next]
	if store, streams := j.runner.host.cfg.Blobs.(streamedBlobs); streams && ref.Size > blocks.Threshold {
		content, _, err := store.Open(j.runner.host.ctx, [32]byte(ref.Sha256))
		if err != nil {
			return err
		}
		j.current = content
	} else {
		data, err := j.runner.get(ref)
		if err != nil {
			return err
		}
		j.current = io.NopCloser(bytes.NewReader(data))
	}
	j.next++
	j.left = ref.Size
	return nil
}

// moveTo sets the offset of the next byte.
func (j *joinedOutputs) moveTo(offset uint64) error {
	if offset < j.at {
		j.close()
		*j = joinedOutputs{runner: j.runner, outputs: j.outputs}
	}
	_, err := io.CopyN(io.Discard, j, int64(offset-j.at))
	return err
}

func (j *joinedOutputs) close() {
	if j.current != nil {
		j.current.Close()
		j.current = nil
	}
}
