package gateway

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// messageReader assembles a worker's WebSocket messages into protocol messages and enforces the limits on their rate
// and size. The atomic fields and upload may be used from any goroutine. The others belong to the session's reader
// goroutine.
type messageReader struct {
	conn         *socket.Conn
	decoder      *wire.Reader[*workerv1.FromWorker]
	maxPerSecond int
	partials     *partialResults
	worker       *[32]byte   // the key that Hello has claimed
	hashed       events.Blob // the payload that the decoder has just hashed
	window       messageWindow
	lastUpload   time.Duration // the upload time of the last payload

	// maxFrame is the payload limit of the worker's tier, in bytes.
	maxFrame atomic.Uint64
	// maxOutput is the largest output that any of the worker's tasks has allowed, in bytes. It is
	// the payload limit if it exceeds maxFrame, so that a worker that is demoted from tier 3 can
	// still return a large result.
	maxOutput atomic.Uint64
	upload    upload
}

// hash is the decoder's hash function. It keeps the result, so that the blob store can use it.
func (r *messageReader) hash(payload []byte) [32]byte {
	r.hashed = events.NewBlob(payload)
	return r.hashed.Sum()
}

// allowOutput raises maxOutput to at least n. Calls must not be concurrent.
func (r *messageReader) allowOutput(n uint64) {
	if n > r.maxOutput.Load() {
		r.maxOutput.Store(n)
	}
}

// secondsSinceMessage returns the number of seconds between the last protocol message and the last bytes that arrived.
// It grows while the worker sends only pongs.
func (r *messageReader) secondsSinceMessage() int64 { return r.conn.Heard().Unix() - r.window.second }

// read reads one WebSocket message. If done is true, in is complete, and buf holds its payload, if
// any. The caller must release buf.
func (r *messageReader) read(
	binary bool, body io.Reader,
) (in wire.Incoming[*workerv1.FromWorker], buf *buffer, done bool, err error) {
	if !r.window.allow(r.conn.Heard(), r.maxPerSecond) {
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE,
			"the worker sent more than %d messages in one second", r.maxPerSecond)
	}
	r.decoder.SetMaxPayload(max(r.maxFrame.Load(), r.maxOutput.Load()))
	size, payload := r.decoder.Pending()
	var data []byte
	if payload {
		data, buf, err = r.readPayload(body, int(size))
	} else {
		data, buf, err = r.readMessage(body)
	}
	switch {
	case errors.Is(err, socket.ErrTooLong) && !payload:
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE,
			"the message is larger than the limit of %d bytes", wire.MaxMeta)
	case errors.Is(err, socket.ErrTooLong):
		// The data is too long to be either the payload or a message. Passing one byte more than
		// announced makes the decoder report a length mismatch.
		data = make([]byte, size+1)
	case err != nil:
		return in, nil, false, err
	}
	in, done, err = r.decoder.Feed(binary, data)
	hashed := r.hashed
	r.hashed = events.Blob{}
	switch {
	case err != nil:
	case in.Carries:
		buf.payload = hashed
		return in, buf, true, nil
	case !done:
		r.upload.announce(r.decoder.Announcement().GetTaskResult())
	}
	releaseBuffer(buf)
	return in, nil, done, err
}

func (r *messageReader) readMessage(body io.Reader) ([]byte, *buffer, error) {
	buf := getBuffer(metaBuffer)
	n, next, err := r.conn.Read(body, buf.b[:metaBuffer])
	if errors.Is(err, socket.ErrTooLong) {
		return r.readLonger(body, buf, n, next)
	}
	return buf.b[:n], buf, err
}

// A payload's buffer starts with at most firstPayloadBuffer bytes, and grows by the factor
// payloadGrowth when it is full. Announcing a large payload therefore takes little memory.
const firstPayloadBuffer, payloadGrowth = wire.MaxMeta, 4

// payloadBuffer returns a buffer that begins with the received part of a payload of the given size.
func payloadBuffer(received []byte, size int) *buffer {
	buf := getBuffer(min(size, max(firstPayloadBuffer, payloadGrowth*len(received))))
	copy(buf.b, received)
	return buf
}

// readPayload reads the pending payload, after any part of it that an earlier session received.
func (r *messageReader) readPayload(body io.Reader, size int) ([]byte, *buffer, error) {
	var prefix []byte
	if m := r.decoder.Announcement().GetTaskResult(); m.GetOutputOffset() > 0 {
		var ok bool
		prefix, ok = r.partials.take(*r.worker, m)
		if !ok {
			return nil, nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
				"the first %d bytes of the result are not here; reconnect and send all of it", m.GetOutputOffset())
		}
	}
	buf := payloadBuffer(prefix, size)
	offset := len(prefix)
	end := min(size, len(buf.b))
	r.upload.receive(body, buf.b[:offset:end])
	n, next, err := r.conn.Read(&r.upload, buf.b[offset:end])
	for end < size && errors.Is(err, socket.ErrTooLong) {
		full := buf
		buf = payloadBuffer(full.b[:end], size)
		buf.b[end] = next
		offset, end = end+1, min(size, len(buf.b))
		r.upload.receive(body, buf.b[:offset:end])
		releaseBuffer(full)
		n, next, err = r.conn.Read(&r.upload, buf.b[offset:end])
	}
	if err != nil && !errors.Is(err, socket.ErrTooLong) {
		return nil, nil, err // The upload keeps the buffer, so that it can be resumed.
	}
	r.lastUpload = r.upload.finish()
	if err != nil && size < wire.MaxMeta { // This may be a message in place of the payload.
		return r.readLonger(body, buf, offset+n, next)
	}
	return buf.b[:offset+n], buf, err
}

// readLonger continues a message that did not fit into buf, of which n bytes and next have been
// read. It releases buf.
func (r *messageReader) readLonger(body io.Reader, buf *buffer, n int, next byte) ([]byte, *buffer, error) {
	defer releaseBuffer(buf)
	long := getBuffer(wire.MaxMeta)
	copy(long.b, buf.b[:n])
	long.b[n] = next
	k, _, err := r.conn.Read(body, long.b[n+1:wire.MaxMeta])
	return long.b[:n+1+k], long, err
}

// messageWindow is a fixed-window rate limiter that counts a session's messages in each second.
type messageWindow struct {
	second int64
	count  int
}

func (w *messageWindow) allow(now time.Time, limit int) bool {
	if second := now.Unix(); second != w.second {
		w.second = second
		w.count = 0
	}
	w.count++
	return w.count <= limit
}

// refund stops n messages of the current second from counting.
func (w *messageWindow) refund(n int) { w.count -= n }
