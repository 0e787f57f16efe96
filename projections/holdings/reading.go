package holdings

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// resumeWithin is how long an interrupted read counts as in progress. Questions have timeouts, so a long read takes
// many of them.
const resumeWithin = time.Minute

// A reading describes the latest read of the log. It has its own lock, because the read holds that of the table.
type reading struct {
	position atomic.Uint64

	mu      sync.Mutex // guards the fields below
	running bool
	until   time.Time // when an interrupted read counts as abandoned
}

func (r *reading) begin(at events.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.position.Store(uint64(at))
	r.running = true
}

func (r *reading) end(complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = false
	r.until = time.Time{}
	if !complete {
		r.until = time.Now().Add(resumeWithin)
	}
}

// Reading returns the position that the index has reached, if it is reading the log. A drop after that position would
// make it start again. It does not wait for the read.
func (x *Index) Reading() (_ events.Position, ok bool) {
	r := &x.reading
	r.mu.Lock()
	defer r.mu.Unlock()
	return events.Position(r.position.Load()), r.running || time.Now().Before(r.until)
}
