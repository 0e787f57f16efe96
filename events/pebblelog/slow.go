package pebblelog

import (
	"log/slog"
	"sync"
	"time"
)

// slowCommit is how long a group may take to become durable before the log says that its disk is slow.
const slowCommit = time.Second

// stuckWrite is after how long a write that hangs is told of while it does.
const stuckWrite = 5 * time.Second

// slowPause lies between two complaints, so that a disk that stays slow does not fill the log with them.
const slowLogInterval = time.Minute

// slowness counts and tells how often the disk kept appenders waiting.
type slowDiskLog struct {
	log *slog.Logger

	mu          sync.Mutex // guards what follows
	total       uint64     // slow commits
	suppressed  int        // since the last complaint
	lastWarning time.Time  // of the last complaint; zero: never
}

// commit judges a commit by how long it took.
func (s *slowDiskLog) observeCommit(took time.Duration, now time.Time) {
	if took < slowCommit {
		return
	}
	s.mu.Lock()
	s.total++
	s.mu.Unlock()
	s.warn("commit", took, now)
}

// tell complains of a write, unless it has done so lately.
func (s *slowDiskLog) warn(operation string, took time.Duration, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.lastWarning.IsZero() && now.Sub(s.lastWarning) < slowLogInterval {
		s.suppressed++
		return
	}
	s.log.Warn("event log waits for a slow disk", "operation", operation, "duration", took.Round(time.Millisecond), "more_since_last", s.suppressed)
	s.lastWarning, s.suppressed = now, 0
}

// SlowCommits is how many groups of appends have taken longer than a second to become durable since the log was opened.
func (l *Log) SlowCommits() uint64 {
	s := &l.disk.slow
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total
}
