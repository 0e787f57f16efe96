package wire

import (
	"bytes"
	"crypto/sha256"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Incoming is a complete message, including the payload if its kind has one.
type Incoming[M any] struct {
	Message M
	Carries bool     // this kind of message has a payload, which may be empty
	Payload []byte   // the slice that was passed to Feed, still owned by Feed's caller
	Sum     [32]byte // SHA-256 of the payload, unless that is a block
}

// Reader decodes the messages in one direction of one connection. It enforces that a message that
// announces a payload is followed by exactly one payload. The zero value is not usable.
type Reader[M any] struct {
	decode     func([]byte) (M, error)
	announces  func(M) (size uint64, sum []byte, ok bool)
	hash       func([]byte) [32]byte
	maxPayload uint64
	err        error // the first error, which all later calls return

	pending bool // the next message is the payload of meta
	meta    M
	size    uint64
	sum     []byte
}

// NewWorkerReader returns a Reader for messages from a worker, with payloads of at most maxPayload
// bytes.
func NewWorkerReader(maxPayload uint64) *Reader[*workerv1.FromWorker] {
	return &Reader[*workerv1.FromWorker]{decode: DecodeFromWorker, announces: resultPayload, hash: sha256.Sum256, maxPayload: maxPayload}
}

// NewOrchestratorReader returns a Reader for messages from the orchestrator, with payloads of at
// most maxPayload bytes.
func NewOrchestratorReader(maxPayload uint64) *Reader[*workerv1.FromOrchestrator] {
	return &Reader[*workerv1.FromOrchestrator]{decode: DecodeFromOrchestrator, announces: assignPayload, hash: sha256.Sum256, maxPayload: maxPayload}
}

func resultPayload(m *workerv1.FromWorker) (uint64, []byte, bool) {
	r := PayloadOf(m)
	return r.GetOutputSize(), r.GetOutputSha256(), r != nil
}

// emptySum is the SHA-256 of the payload that stands for content in blocks.
var emptySum = sha256.Sum256(nil)

// PayloadOf describes the payload that a message announces as if that were a whole output, or returns nil if there is
// none. A block has no hash there, because its result has listed that of its content.
func PayloadOf(m *workerv1.FromWorker) *workerv1.TaskResult {
	if b := m.GetResultBlock(); b != nil {
		return &workerv1.TaskResult{Token: b.Token, OutputSize: uint64(b.Size)}
	}
	r := m.GetTaskResult()
	if len(r.GetBlockSha256()) > 0 {
		return &workerv1.TaskResult{Token: r.Token, OutputSha256: emptySum[:]}
	}
	return r
}

func assignPayload(m *workerv1.FromOrchestrator) (uint64, []byte, bool) {
	a := m.GetTaskAssign()
	if a.GetInputTicket() != "" {
		return 0, emptySum[:], true
	}
	return a.GetInputSize(), a.GetInputSha256(), a != nil
}

// SetMaxPayload changes the limit for payloads announced from now on.
func (r *Reader[M]) SetMaxPayload(n uint64) { r.maxPayload = n }

// SetHash replaces the function that computes the SHA-256 of a payload, for a caller that needs the
// hash in another form too.
func (r *Reader[M]) SetHash(hash func(payload []byte) [32]byte) { r.hash = hash }

// Pending reports whether the next message must be a payload, and returns its announced size.
func (r *Reader[M]) Pending() (size uint64, payload bool) { return r.size, r.pending }

// Announcement returns the message whose payload is pending, or the zero value. If the message has
// an offset, the caller must put the omitted bytes before the payload that it passes to Feed.
func (r *Reader[M]) Announcement() M { return r.meta }

// Feed processes one WebSocket message. done reports whether in is complete, which is not yet the
// case after a message that announces a payload.
//
// Every error is an *Error and is permanent. The codes are MALFORMED (a text message or undecodable
// data), TOO_LARGE, PAYLOAD_MISSING (another message in place of the payload) and PAYLOAD_MISMATCH
// (wrong length or SHA-256). If the error concerns a payload, in.Message is the message that
// announced it.
func (r *Reader[M]) Feed(binary bool, data []byte) (in Incoming[M], done bool, err error) {
	if r.err != nil {
		return in, false, r.err
	}
	in, done, err = r.feed(binary, data)
	r.err = err
	return in, done, err
}

// Skip is like Feed for a pending payload of the given length that the caller has not kept. It checks only that length,
// and in has neither Payload nor Sum.
func (r *Reader[M]) Skip(length uint64) (in Incoming[M], done bool, err error) {
	if r.err != nil {
		return in, false, r.err
	}
	in = Incoming[M]{Message: r.meta, Carries: true}
	if size, _ := r.endPayload(); length != size {
		r.err = lengthMismatch(length, size)
	}
	return in, r.err == nil, r.err
}

// endPayload returns the announcement of the pending payload, and expects a message next.
func (r *Reader[M]) endPayload() (size uint64, sum []byte) {
	size, sum = r.size, r.sum
	var none M
	r.pending, r.meta, r.size, r.sum = false, none, 0, nil
	return size, sum
}

func (r *Reader[M]) feed(binary bool, data []byte) (in Incoming[M], done bool, err error) {
	if !binary {
		return in, false, Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "received a text message, but only binary messages are allowed")
	}
	if r.pending {
		return r.payload(data)
	}
	m, err := r.decode(data)
	if err != nil {
		return in, false, err
	}
	size, sum, ok := r.announces(m)
	if !ok {
		return Incoming[M]{Message: m}, true, nil
	}
	if size > r.maxPayload {
		in.Message = m
		return in, false, Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE, "the payload has %d bytes, but the limit is %d", size, r.maxPayload)
	}
	r.pending, r.meta, r.size, r.sum = true, m, size, sum
	return in, false, nil
}

func (r *Reader[M]) payload(data []byte) (in Incoming[M], done bool, err error) {
	in = Incoming[M]{Message: r.meta, Carries: true, Payload: data}
	size, sum := r.endPayload()
	if uint64(len(data)) != size {
		return in, false, r.lengthError(data, size)
	}
	if sum == nil {
		return in, true, nil
	}
	in.Sum = r.hash(data)
	if !bytes.Equal(in.Sum[:], sum) {
		return in, false, Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISMATCH, "the payload has SHA-256 %x, but %x was announced", in.Sum, sum)
	}
	return in, true, nil
}

// lengthError returns the error for data that does not have the announced length. If data decodes
// as a message, the peer has omitted the payload. Otherwise it has sent a wrong one.
func (r *Reader[M]) lengthError(data []byte, size uint64) error {
	if len(data) > 0 && len(data) <= MaxMeta {
		if _, err := r.decode(data); err == nil {
			return Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING, "received a message instead of the announced payload of %d bytes", size)
		}
	}
	return lengthMismatch(uint64(len(data)), size)
}

func lengthMismatch(length, size uint64) error {
	return Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISMATCH, "the payload has %d bytes, but %d were announced", length, size)
}

// End should be called when the connection ends. It returns PAYLOAD_MISSING if an announced payload
// never arrived, or an earlier error from Feed.
func (r *Reader[M]) End() error {
	if r.err == nil && r.pending {
		r.err = Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING, "the connection ended before the announced payload of %d bytes", r.size)
	}
	return r.err
}
