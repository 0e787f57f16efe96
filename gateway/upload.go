package gateway

import (
	"bytes"
	"io"
	"sync"
	"time"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

const (
	// minWatchedUpload is the smallest payload, in bytes, whose upload can extend deadlines.
	minWatchedUpload = 1 << 10
	// minPartialResult is the fewest bytes of a broken upload that are worth keeping.
	minPartialResult = 32 << 10
	// maxPartialResults limits the total size of the broken uploads that a gateway keeps.
	maxPartialResults = 128 * mebibyte
	// partialResultTTL is how long a broken upload is kept at least.
	partialResultTTL = time.Minute
)

// upload tracks the payload of the result that a worker is sending. The session's reader goroutine
// changes it, and other goroutines observe it.
type upload struct {
	body io.Reader // the WebSocket message that Read reads; belongs to the reader goroutine

	mu        sync.Mutex           // guards the fields below
	result    *workerv1.TaskResult // the message that announced the payload; nil if none is pending
	announced time.Time
	received  []byte // the start of the payload, in the reader's buffer
	pace      pace
}

func (u *upload) announce(m *workerv1.TaskResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.result = m
	u.announced = time.Now()
	u.pace.start(u.announced)
}

// receive prepares Read for a payload. Its caller must pass it the space that follows prefix.
func (u *upload) receive(body io.Reader, prefix []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.body = body
	u.received = prefix
}

// Read reads from the payload and records the progress.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if n > 0 {
		u.mu.Lock()
		// A payload that is too long is read beyond the buffer.
		u.received = u.received[:min(len(u.received)+n, cap(u.received))]
		u.pace.advance(uint64(n), time.Now())
		u.mu.Unlock()
	}
	return n, err
}

// finish ends the payload, after which its buffer may be released. It returns how much of its
// transfer time counts as upload time rather than run time. The cap ensures that a worker gains
// nothing by sending a small payload slowly.
func (u *upload) finish() time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	took := min(time.Since(u.announced), tasktable.TransferTime(uint64(len(u.received))))
	u.body = nil
	u.result = nil
	u.received = nil
	return took
}

// status returns whether a payload is pending, and the pace.lag of all payloads.
func (u *upload) status(now time.Time) (pending bool, lag time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.result != nil, u.pace.lag(now)
}

// partialResult is the start of a payload whose connection broke.
type partialResult struct {
	sum     []byte // SHA-256 of the whole payload
	data    []byte
	expires time.Time
}

// partialResults keeps at most one broken upload for each worker, so that its next session can
// continue it.
type partialResults struct {
	mu    sync.Mutex
	m     map[[32]byte]partialResult // guarded by mu
	bytes int                        // total size of the data; guarded by mu
}

// keep copies the received part of a pending payload, unless it is short or there is no space.
func (p *partialResults) keep(worker [32]byte, u *upload) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.received) < minPartialResult {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(worker)
	if p.bytes+len(u.received) > maxPartialResults {
		return
	}
	if p.m == nil {
		p.m = make(map[[32]byte]partialResult)
	}
	p.m[worker] = partialResult{
		sum:     u.result.GetOutputSha256(),
		data:    bytes.Clone(u.received),
		expires: time.Now().Add(partialResultTTL),
	}
	p.bytes += len(u.received)
}

// describe returns the worker's broken upload for Welcome, or nil.
func (p *partialResults) describe(worker [32]byte) *workerv1.Partial {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, ok := p.m[worker]
	if !ok {
		return nil
	}
	return &workerv1.Partial{Sha256: x.sum, Size: uint64(len(x.data))}
}

// take removes the worker's broken upload, and returns it if it is the part that m omits.
func (p *partialResults) take(worker [32]byte, m *workerv1.TaskResult) (prefix []byte, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.m[worker]
	p.removeLocked(worker)
	return x.data, bytes.Equal(x.sum, m.GetOutputSha256()) && uint64(len(x.data)) == m.GetOutputOffset()
}

func (p *partialResults) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for worker, x := range p.m {
		if now.After(x.expires) {
			p.removeLocked(worker)
		}
	}
}

func (p *partialResults) removeLocked(worker [32]byte) {
	p.bytes -= len(p.m[worker].data)
	delete(p.m, worker)
}
