package segment

import (
	"crypto/sha256"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// tailBytes is the most that an Output keeps of its content. A diagnosis needs the part of a state that follows its pages.
const tailBytes = 8 << 20

// An Output is what a chain needs to know about a segment's output, which may be too large to be in memory.
type Output struct {
	Ref    *eventv1.BlobRef     // of the whole output
	Body   *eventv1.BlobRef     // of the part before the place of a trailer
	Misfit eventv1.OutputMisfit // how that part would violate the chunk's output spec
	Tail   []byte               // the end of the output
}

// A MisfitScanner reads all of an output, and compares it with a spec.
type MisfitScanner func(want *eventv1.OutputSpec, output io.Reader, size uint64) (eventv1.OutputMisfit, error)

// Scan reads the output of the chain's next segment. It fails only if content does.
func (c Chain) Scan(content io.Reader, size uint64, misfit MisfitScanner) (_ Output, err error) {
	hash := sha256.New()
	tail := &tailWriter{skip: size - min(size, tailBytes), kept: make([]byte, 0, min(size, tailBytes))}
	content = io.TeeReader(content, io.MultiWriter(hash, tail))
	o := Output{Body: &eventv1.BlobRef{Size: size - min(size, uint64(framing.TrailerSize))}}
	o.Misfit, err = misfit(c.Spec.Output, content, o.Body.Size)
	if err != nil {
		return Output{}, err
	}
	o.Body.Sha256 = hash.Sum(nil)
	if _, err := io.CopyN(io.Discard, content, int64(size-o.Body.Size)); err != nil {
		return Output{}, err
	}
	o.Ref = &eventv1.BlobRef{Sha256: hash.Sum(nil), Size: size}
	o.Tail = tail.kept
	return o, nil
}

// BodyTail returns the end of the output's body, and the number of bytes before it.
func (o Output) BodyTail() (tail []byte, offset uint64) {
	offset = o.Ref.GetSize() - uint64(len(o.Tail))
	return o.Tail[:o.Body.GetSize()-offset], offset
}

// A tailWriter keeps all but the first bytes.
type tailWriter struct {
	skip uint64
	kept []byte
}

func (w *tailWriter) Write(p []byte) (int, error) {
	skipped := min(w.skip, uint64(len(p)))
	w.skip -= skipped
	w.kept = append(w.kept, p[skipped:]...)
	return len(p), nil
}
