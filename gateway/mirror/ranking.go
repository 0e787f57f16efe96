package mirror

import (
	"math"
	"sync"
	"time"
)

const (
	// Orchestrator is the source that stands for all of the operator's orchestrators. Every other
	// source is the URL of a mirror.
	Orchestrator = ""
	// Window is the time over which a worker measures a source.
	Window = 10 * time.Second

	// SlowBytes is the amount per Window below which a source is slow. It equals 2 Mbit/s.
	SlowBytes = 2_500_000

	// A slow mirror may only have been filling its cache, so it is tried again after minRetry. That
	// time doubles up to maxRetry.
	minRetry, maxRetry = 15 * time.Second, 10 * time.Minute
	maxRatings         = 64
)

// A Ranking remembers which sources were slow or wrong. A worker cannot tell a slow source from a slow
// link of its own, so it compares the sources. The zero value is ready, and safe for concurrent use.
//
// The browser worker has the same rules in sources.ts.
type Ranking struct {
	mu      sync.Mutex
	ratings map[string]rating // by source; guarded by mu
}

type rating struct {
	score int64
	at    time.Time
	valid time.Duration
}

// Best returns the source to use, of at least one. Of equal sources, it returns the first.
func (r *Ranking) Best(sources []string, now time.Time) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	best := sources[0]
	for _, source := range sources[1:] {
		if r.ratings[source].scoreAt(now) > r.ratings[best].scoreAt(now) {
			best = source
		}
	}
	return best
}

func (r rating) scoreAt(now time.Time) int64 {
	if now.Sub(r.at) >= r.valid {
		return math.MaxInt64
	}
	return r.score
}

// Measured records the bytes that a source has delivered in one Window, and reports whether it is slow.
func (r *Ranking) Measured(source string, bytes int64, now time.Time) (slow bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case bytes >= SlowBytes:
		delete(r.ratings, source)
		return false
	case source == Orchestrator: // Its link is scarce, so it has to be twice as fast as a mirror.
		r.setLocked(source, rating{score: bytes / 2, at: now, valid: maxRetry})
	default:
		valid := min(max(2*r.ratings[source].valid, minRetry), maxRetry)
		r.setLocked(source, rating{score: bytes, at: now, valid: valid})
	}
	return true
}

// FillTime returns how long a source may send nothing of a blob before its first Window begins. A cache
// answers only once it has the whole blob. If its waiting workers all turned to the orchestrator, they would
// delay it further. A mirror gets no such time if it was silent when it was last used.
func (r *Ranking) FillTime(source string, size uint64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, rated := r.ratings[source]; source == Orchestrator || rated && last.score <= 0 {
		return 0
	}
	return time.Duration(size/SlowBytes) * Window
}

// Delivered records that a source has completed a blob, and so is no longer silent or wrong.
func (r *Ranking) Delivered(source string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ratings[source].score <= 0 {
		delete(r.ratings, source)
	}
}

// Wrong records that a mirror has contributed to content with the wrong size or hash.
func (r *Ranking) Wrong(source string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setLocked(source, rating{score: -1, at: now, valid: maxRetry})
}

func (r *Ranking) setLocked(source string, latest rating) {
	if r.ratings == nil || len(r.ratings) == maxRatings {
		r.ratings = make(map[string]rating)
	}
	r.ratings[source] = latest
}
