package saved

import (
	"sync"
	"time"
)

const (
	// A change is saved after longDelay, or after shortDelay once manyEvents are unsaved.
	longDelay  = 30 * time.Second
	shortDelay = 2 * time.Second
	manyEvents = 4096
	// pausePerSave extends shortDelay to this multiple of the duration of the last save, so that saving a large
	// snapshot takes only a small part of the time.
	pausePerSave = 20
)

// A schedule calls save some time after a change, in a goroutine of its own.
type schedule struct {
	save  func()
	delay time.Duration // if not 0, it replaces the default delays

	mu      sync.Mutex  // guards the fields below
	timer   *time.Timer // nil if no save is planned
	unsaved int         // the number of events since the last save began
	took    time.Duration
}

// changed records that n further events are unsaved.
func (s *schedule) changed(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	becameMany := s.unsaved < manyEvents && s.unsaved+n >= manyEvents
	s.unsaved += n
	switch {
	case s.timer == nil:
		s.timer = time.AfterFunc(s.nextDelay(), s.run)
	case becameMany && s.delay == 0:
		s.timer.Reset(s.nextDelay())
	}
}

func (s *schedule) nextDelay() time.Duration {
	switch {
	case s.delay > 0:
		return s.delay
	case s.unsaved < manyEvents:
		return longDelay
	}
	return min(max(shortDelay, pausePerSave*s.took), longDelay)
}

func (s *schedule) run() {
	began := time.Now()
	s.save()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.took = time.Since(began)
}

// cancel drops the planned save. Every save calls it before it looks at the state.
func (s *schedule) cancel() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.timer = nil
	s.unsaved = 0
}
