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
	budget       *sessionBudget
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

// takeUploadTime returns the upload time of the last payload, once.
func (r *messageReader) takeUploadTime() time.Duration {
	took := r.lastUpload
	r.lastUpload = 0
	return took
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

// incoming is a complete message from a worker.
type incoming = wire.Incoming[*workerv1.FromWorker]

// read reads one WebSocket message. If done is true, in is complete, and the caller must release p.
func (r *messageReader) read(binary bool, body io.Reader) (in incoming, p payload, done bool, err error) {
	if !r.window.allow(r.conn.Heard(), r.maxPerSecond) {
		return in, p, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE,
			"the worker sent more than %d messages in one second", r.maxPerSecond)
	}
	r.decoder.SetMaxPayload(max(r.maxFrame.Load(), r.maxOutput.Load()))
	_, pending := r.decoder.Pending()
	switch {
	case pending && !binary:
		in, done, err = r.decoder.Feed(binary, nil)
	case isSpooled(r.announced()):
		in, done, err = r.readSpooled(body, &p)
	default:
		in, done, err = r.readDirect(binary, body, &p)
	}
	p.blob = r.hashed
	r.hashed = events.Blob{}
	if err == nil && pending {
		return in, p, true, nil
	}
	if err == nil && !done {
		r.upload.announce(r.announced())
	}
	p.release()
	return in, payload{}, done, err
}

// announced describes the pending payload, or returns nil.
func (r *messageReader) announced() *workerv1.TaskResult {
	return wire.PayloadOf(r.decoder.Announcement())
}

// isSpooled reports whether the payload that m announces goes through the spool. m may be nil.
func isSpooled(m *workerv1.TaskResult) bool {
	return m.GetOutputSize() > maxDirectPayload || m.GetOutputOffset() > 0
}

// readDirect reads a message or a small payload into p.buf, and decodes it.
func (r *messageReader) readDirect(binary bool, body io.Reader, p *payload) (in incoming, done bool, err error) {
	var data []byte
	size, pending := r.decoder.Pending()
	if pending {
		data, p.buf, err = r.readPayload(body, int(size))
	} else {
		data, p.buf, err = r.readMessage(body)
	}
	switch {
	case errors.Is(err, socket.ErrTooLong) && !pending:
		return in, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE,
			"the message is larger than the limit of %d bytes", wire.MaxMeta)
	case errors.Is(err, socket.ErrTooLong): // The data is too long to be either the payload or a message.
		return r.decoder.Skip(wire.MaxMeta + 1)
	case err != nil:
		return in, false, err
	}
	return r.decoder.Feed(binary, data)
}

// readSpooled receives a large payload. Only once it is complete does it wait for memory, and decode it in p.buf.
func (r *messageReader) readSpooled(body io.Reader, p *payload) (in incoming, done bool, err error) {
	size, _ := r.decoder.Pending()
	length, err := r.upload.spoolAll(body, max(size, wire.MaxMeta))
	if err != nil {
		return in, false, err // The upload keeps what has arrived, so that it can be resumed.
	}
	spooled, unclaimed := r.upload.complete()
	defer func() { r.lastUpload = r.upload.finish() }() // The wait for memory is part of the upload.
	if spooled == nil {
		p.lost = errUnexpectedPayload
		return r.decoder.Skip(length)
	}
	if unclaimed {
		p.spooled = spooled
	} else {
		defer spooled.Close()
	}
	p.lost = spooled.Seal()
	tooLong := length != size && length > wire.MaxMeta // Shorter data may be a message in place of the payload.
	if tooLong || unclaimed || p.lost != nil {
		return r.decoder.Skip(length)
	}
	data := p.load(spooled, length, r.budget)
	if p.lost != nil {
		return r.decoder.Skip(length)
	}
	return r.decoder.Feed(true, data)
}

func (r *messageReader) readMessage(body io.Reader) ([]byte, *buffer, error) {
	buf := getBuffer(metaBuffer)
	n, next, err := r.conn.Read(body, buf.b[:metaBuffer])
	if errors.Is(err, socket.ErrTooLong) {
		return r.readLonger(body, buf, n, next)
	}
	return buf.b[:n], buf, err
}

// readPayload reads a pending payload of at most maxDirectPayload bytes.
func (r *messageReader) readPayload(body io.Reader, size int) ([]byte, *buffer, error) {
	buf := getBuffer(size)
	r.upload.body = body
	n, next, err := r.conn.Read(&r.upload, buf.b[:size])
	if err != nil && !errors.Is(err, socket.ErrTooLong) {
		return nil, buf, err
	}
	r.lastUpload = r.upload.finish()
	if err != nil { // This may be a message in place of the payload.
		return r.readLonger(body, buf, n, next)
	}
	return buf.b[:n], buf, nil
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
