package gateway

import (
	"io"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/internal/spool"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// minWatchedUpload is the smallest payload, in bytes, whose upload can extend deadlines.
const minWatchedUpload = 1 << 10

// upload tracks the payload of the result that a worker is sending. The session's reader goroutine
// changes it, and other goroutines observe it.
type upload struct {
	body io.Reader // the WebSocket message that Read reads; belongs to the reader goroutine

	mu        sync.Mutex           // guards the fields below; may be acquired with the session's lock held
	result    *workerv1.TaskResult // the message that announced the payload; nil if none is pending
	announced time.Time
	received  uint64 // in bytes, including those of an earlier session
	pace      pace
	spooled   *spool.Payload // nil if the payload is small, or is not being kept
	arrived   bool           // it is complete, and waits for memory
	unclaimed bool           // no slot has claimed its task so far
}

func (u *upload) announce(m *workerv1.TaskResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.result = m
	u.announced = time.Now()
	u.received = m.GetOutputOffset()
	u.pace.start(u.announced)
}

// beginSpooling decides where the large payload that m announces is kept. Without a task that it could complete, it is
// read and discarded.
func (s *session) beginSpooling(m *workerv1.TaskResult) error {
	var spooled *spool.Payload
	if m.GetOutputOffset() > 0 {
		spooled = s.gw.partials.take(s.key, m)
		if spooled == nil {
			return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
				"the first %d bytes of the result are not here; reconnect and send all of it", m.GetOutputOffset())
		}
	}
	w := s.work.lock()
	defer w.unlock()
	unclaimed := w.table.State(m.GetToken()) == tasktable.Unclaimed
	if spooled == nil {
		spooled = s.gw.spool.Begin(m.GetOutputSize(), unclaimed)
	}
	u := &s.in.upload
	u.mu.Lock()
	u.spooled = spooled
	u.unclaimed = unclaimed
	u.mu.Unlock()
	u.followTable(&w.table)
	return nil
}

// followTable frees the payload's space if its task has ended. The caller holds the session's lock.
func (u *upload) followTable(table *tasktable.Table) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.spooled == nil {
		return
	}
	switch state := table.State(u.result.GetToken()); {
	case !state.AwaitsResult():
		u.spooled.Close()
		u.spooled = nil
	case state != tasktable.Unclaimed:
		u.spooled.Claim()
		u.unclaimed = false
	}
}

// Read reads from the payload and records the progress.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if n > 0 {
		u.advance(n)
	}
	return n, err
}

// advance counts received bytes, and returns their total and the payload that keeps them, or nil.
func (u *upload) advance(n int) (received uint64, spooled *spool.Payload) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.received += uint64(n)
	u.pace.advance(uint64(n), time.Now())
	return u.received, u.spooled
}

// spoolAll reads the rest of a payload, and returns its length. It stops once that exceeds limit. It also reads a
// payload that has lost its space, because the worker's next messages follow it.
func (u *upload) spoolAll(body io.Reader, limit uint64) (length uint64, _ error) {
	buf := getBuffer(maxDirectPayload)
	defer releaseBuffer(buf)
	for {
		n, err := body.Read(buf.b)
		length, spooled := u.advance(n)
		if length > limit {
			return length, nil
		}
		if spooled != nil {
			_, _ = spooled.Write(buf.b[:n]) // The payload keeps the error.
		}
		if err == io.EOF {
			return length, nil
		}
		if err != nil {
			return length, err
		}
	}
}

// complete takes over a payload whose last byte has arrived. The caller must close spooled, unless that is nil. Any
// delay until finish is this process's, so the upload counts as making progress.
func (u *upload) complete() (spooled *spool.Payload, unclaimed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	spooled = u.spooled
	u.spooled = nil
	u.arrived = true
	return spooled, u.unclaimed
}

// finish ends the payload. It returns the part of the transfer time that counts as upload time rather than run time. The
// cap ensures that a worker gains nothing by sending a small payload slowly.
func (u *upload) finish() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	took := min(time.Since(u.announced), tasktable.TransferTime(min(u.received, u.result.GetOutputSize())))
	u.body = nil
	u.result = nil
	u.arrived = false
	return took
}

// interrupt takes the received part from a payload that is still arriving. It returns nil if there is none.
func (u *upload) interrupt() (_ *spool.Payload, announced *workerv1.TaskResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.spooled == nil {
		return nil, nil
	}
	spooled := u.spooled.Move()
	u.spooled = nil
	return spooled, u.result
}

// status returns whether a payload is pending, and the pace.lag of all payloads.
func (u *upload) status(now time.Time) (pending bool, lag time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.arrived {
		u.pace.start(now.Add(watchInterval))
	}
	return u.result != nil, u.pace.lag(now)
}
