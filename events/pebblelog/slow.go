package pebblelog

import (
	"log/slog"
	"sync"
	"time"
)

// slowCommit is the commit duration at which the log warns of a slow disk.
const slowCommit = time.Second

// stuckWrite is the duration after which a write is reported while it is still blocked.
const stuckWrite = 5 * time.Second

// slowLogInterval is the minimum time between two warnings, so that a persistently slow disk does
// not flood the logger.
const slowLogInterval = time.Minute

// A slowDiskLog counts slow commits and logs rate-limited warnings about slow disk operations.
type slowDiskLog struct {
	log *slog.Logger

	mu          sync.Mutex // guards the fields below
	total       uint64     // number of slow commits
	suppressed  int        // number of warnings suppressed since lastWarning
	lastWarning time.Time  // zero if no warning was logged yet
}

// observeCommit counts and reports a commit that took slowCommit or longer.
func (s *slowDiskLog) observeCommit(took time.Duration, now time.Time) {
	if took < slowCommit {
		return
	}
	s.mu.Lock()
	s.total++
	s.mu.Unlock()
	s.warn("commit", took, now)
}

// warn logs a slow operation, unless a warning was logged within slowLogInterval.
func (s *slowDiskLog) warn(operation string, took time.Duration, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.lastWarning.IsZero() && now.Sub(s.lastWarning) < slowLogInterval {
		s.suppressed++
		return
	}
	s.log.Warn("event log is waiting for a slow disk",
		"operation", operation, "duration", took.Round(time.Millisecond), "more_since_last", s.suppressed)
	s.lastWarning = now
	s.suppressed = 0
}

// SlowCommits returns the number of group commits that have taken a second or longer since the log
// was opened.
func (l *Log) SlowCommits() uint64 {
	s := &l.life.disk.slow
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total
}
