package gateway

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// messageReader assembles a worker's WebSocket messages into protocol messages and enforces the limits on their rate and
// size. The atomic fields may be used from any goroutine. The others belong to the session's reader goroutine.
type messageReader struct {
	conn         *socket.Conn
	decoder      *wire.Reader[*workerv1.FromWorker]
	maxPerSecond int
	window       messageWindow
	totalUpload  time.Duration // the sum of the upload times of all payloads so far
	lastResult   time.Time     // when the last expected result arrived

	// maxFrame is the payload limit of the worker's tier, in bytes.
	maxFrame atomic.Uint64
	// maxOutput is the largest output that any of the worker's tasks has allowed, in bytes. It is
	// the payload limit if it exceeds maxFrame, so that a worker that is demoted from tier 3 can
	// still return a large result.
	maxOutput atomic.Uint64
	// payloadAnnounced is the socket.Clock time at which the outstanding payload was announced, or 0 if there is none.
	payloadAnnounced atomic.Int64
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
func (r *messageReader) read(binary bool, body io.Reader) (in wire.Incoming[*workerv1.FromWorker], buf *buffer, done bool, err error) {
	if !r.window.allow(r.conn.Heard(), r.maxPerSecond) {
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "the worker sent more than %d messages in one second", r.maxPerSecond)
	}
	r.decoder.SetMaxPayload(max(r.maxFrame.Load(), r.maxOutput.Load()))
	size, payload := r.decoder.Pending()
	limit := wire.MaxMeta
	if payload {
		limit = int(size)
	}
	data, buf, err := r.readBody(body, limit, payload)
	switch {
	case errors.Is(err, socket.ErrTooLong) && !payload:
		return in, nil, false, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TOO_LARGE, "the message is larger than the limit of %d bytes", wire.MaxMeta)
	case errors.Is(err, socket.ErrTooLong):
		// The data is too long to be either the payload or a message. Passing one byte more than
		// announced makes the decoder report a length mismatch.
		data = make([]byte, size+1)
	case err != nil:
		return in, nil, false, err
	}
	in, done, err = r.decoder.Feed(binary, data)
	if done && err == nil {
		begin := r.payloadAnnounced.Swap(0)
		if in.Carries {
			r.totalUpload += uploadTime(time.Duration(socket.Clock()-begin), len(in.Payload))
			return in, buf, true, nil
		}
	} else if err == nil {
		r.payloadAnnounced.Store(socket.Clock())
	}
	releaseBuffer(buf)
	return in, nil, done, err
}

// minUploadRate is the lowest bandwidth, in bytes per second, that is accepted as the explanation
// for a slow upload.
const minUploadRate = 64 << 10

// uploadTime returns how much of a payload's transfer time counts as upload time rather than run
// time. The cap ensures that a worker gains nothing by sending a small payload slowly.
func uploadTime(took time.Duration, size int) time.Duration {
	return min(max(took, 0), time.Duration(size)*time.Second/minUploadRate)
}

func (r *messageReader) readBody(body io.Reader, limit int, payload bool) ([]byte, *buffer, error) {
	first := limit
	if !payload {
		first = metaBuffer
	}
	buf := getBuffer(first)
	n, next, err := r.conn.Read(body, buf.b[:first])
	if err == nil {
		return buf.b[:n], buf, nil
	}
	defer releaseBuffer(buf)
	if !errors.Is(err, socket.ErrTooLong) || limit >= wire.MaxMeta && payload {
		return nil, nil, err
	}
	limit = wire.MaxMeta
	long := getBuffer(limit) // This is an unusually long message, or something other than the announced payload.
	copy(long.b, buf.b[:n])
	long.b[n] = next
	k, _, err := r.conn.Read(body, long.b[n+1:limit])
	if err != nil {
		releaseBuffer(long)
		return nil, nil, err
	}
	return long.b[:n+1+k], long, nil
}

// messageWindow is a fixed-window rate limiter that counts a session's messages in each second.
type messageWindow struct {
	second int64
	count  int
}

func (w *messageWindow) allow(now time.Time, limit int) bool {
	if second := now.Unix(); second != w.second {
		w.second, w.count = second, 0
	}
	w.count++
	return w.count <= limit
}

// refund stops n messages of the current second from counting.
func (w *messageWindow) refund(n int) { w.count -= n }
