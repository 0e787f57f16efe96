package gateway

import (
	"bytes"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/internal/spool"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// minPartialResult is the fewest bytes of a broken upload that are worth keeping.
	minPartialResult = 32 << 10
	// partialResultTTL is how long a broken upload is kept at least, unless other uploads need its space.
	partialResultTTL = time.Minute
)

// partialResult is the start of a payload whose connection broke.
type partialResult struct {
	sum     []byte // SHA-256 of the whole payload
	size    uint64 // of the whole payload
	spooled *spool.Payload
	expires time.Time
}

// partialResults keeps at most one broken upload for each worker, so that its next session can continue it.
type partialResults struct {
	mu sync.Mutex
	m  map[[32]byte]partialResult // guarded by mu
}

// keep takes over the received part of a pending payload, unless it is short.
func (p *partialResults) keep(worker [32]byte, u *upload) {
	spooled, m := u.interrupt()
	if spooled == nil {
		return
	}
	isBlock := m.GetOutputSha256() == nil
	if n := spooled.Len(); isBlock || n < minPartialResult || n > m.GetOutputSize() {
		spooled.Close()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(worker)
	if p.m == nil {
		p.m = make(map[[32]byte]partialResult)
	}
	p.m[worker] = partialResult{
		sum:     m.GetOutputSha256(),
		size:    m.GetOutputSize(),
		spooled: spooled,
		expires: time.Now().Add(partialResultTTL),
	}
}

// describe returns the worker's broken upload for Welcome, or nil.
func (p *partialResults) describe(worker [32]byte) *workerv1.Partial {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, ok := p.m[worker]
	if !ok {
		return nil
	}
	n := x.spooled.Len()
	if n == 0 { // Other uploads have needed its space.
		return nil
	}
	return &workerv1.Partial{Sha256: x.sum, Size: n}
}

// take removes the worker's broken upload, and returns it if it is the part that m omits. The caller must close it.
func (p *partialResults) take(worker [32]byte, m *workerv1.TaskResult) *spool.Payload {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, ok := p.m[worker]
	defer p.removeLocked(worker)
	if !ok || !bytes.Equal(x.sum, m.GetOutputSha256()) || x.size != m.GetOutputSize() || x.spooled.Len() != m.GetOutputOffset() {
		return nil
	}
	return x.spooled.Move()
}

// expire removes the uploads that have expired at the given time.
func (p *partialResults) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for worker, x := range p.m {
		if now.After(x.expires) {
			p.removeLocked(worker)
		}
	}
}

// removeAll is for a gateway that closes.
func (p *partialResults) removeAll() { p.expire(time.Now().Add(2 * partialResultTTL)) }

func (p *partialResults) removeLocked(worker [32]byte) {
	if x, ok := p.m[worker]; ok {
		x.spooled.Close()
		delete(p.m, worker)
	}
}
