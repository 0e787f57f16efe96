package host

import (
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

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
	if size <= stored.SmallBytes {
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
	part := stored.Opened(ref, func() (io.ReadCloser, error) {
		return io.NopCloser(io.LimitReader(&k.again, int64(size))), k.again.moveTo(start)
	})
	return ref, stored.Put(k.runner.host.ctx, k.runner.host.cfg.Blobs, part)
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
	content, err := stored.Blob(j.runner.host.ctx, j.runner.host.cfg.Blobs, ref).Open()
	if err != nil {
		return err
	}
	j.current = content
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
