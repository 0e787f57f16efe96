// Package memlog implements the event log in memory. It meets the whole [events.Log] contract
// except that nothing survives the process.
//
// It is meant for tests and experiments. Its memory use grows with the number of events, even if they
// are dropped.
package memlog

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// tailBatch is the number of records that a tail reads per acquisition of the lock.
const tailBatch = 256

// Log is an [events.Log] that also implements the optional interfaces [events.Atomic],
// [events.Stager], [events.Eraser], [events.Tombstoner], [events.Backward] and [events.Dropper]. It
// is safe for concurrent use.
type Log struct {
	mu      sync.RWMutex // guards the fields through closed
	records []events.Record
	streams map[string]*stream
	staged  map[[32]byte]blob
	drops   uint64          // the number of the latest drop
	base    []events.Record // the records of events.BaseStream
	wake    chan struct{}   // closed and replaced by every append
	closed  bool

	done  chan struct{}  // closed by Close
	calls sync.WaitGroup // calls in progress; Add requires mu to be held and closed to be false
}

// A stream is the index of one stream's records.
type stream struct {
	indexes    []int // indexes into Log.records, by revision
	hidden     int   // revisions below this were deleted
	tombstoned bool  // whether the stream is permanently deleted; all its revisions are then hidden
}

func (s *stream) exists() bool { return s != nil && s.hidden < len(s.indexes) }

func (s *stream) isTombstoned() bool { return s != nil && s.tombstoned }

type blob struct {
	data []byte
	at   time.Time
}

var (
	_ events.Log    = (*Log)(nil)
	_ events.Atomic = (*Log)(nil)
	_ events.Stager = (*Log)(nil)
	_ events.Eraser = (*Log)(nil)

	_ events.Tombstoner = (*Log)(nil)
	_ events.Backward   = (*Log)(nil)
	_ events.Dropper    = (*Log)(nil)
)

// New returns an empty log.
func New() *Log {
	return &Log{
		streams: make(map[string]*stream),
		staged:  make(map[[32]byte]blob),
		wake:    make(chan struct{}),
		done:    make(chan struct{}),
	}
}

// beginCall registers a call in l.calls, unless ctx is done or the log is closed. On success the
// caller must call l.calls.Done.
func (l *Log) beginCall(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.closed {
		return events.ErrClosed
	}
	l.calls.Add(1)
	return nil
}

// Close interrupts the calls in progress with ErrClosed and waits for them. It must not be called
// from inside a read loop.
func (l *Log) Close() error {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.done)
	}
	l.mu.Unlock()
	l.calls.Wait()
	return nil
}

// stopError returns a non-nil error if a call must stop because the log is closed or ctx is done.
func (l *Log) stopError(ctx context.Context) error {
	select {
	case <-l.done:
		return events.ErrClosed
	default:
		return ctx.Err()
	}
}

// Head returns the position of the last event.
func (l *Log) Head(ctx context.Context) (events.Position, error) {
	if err := l.beginCall(ctx); err != nil {
		return 0, err
	}
	defer l.calls.Done()
	l.mu.RLock()
	defer l.mu.RUnlock()
	return events.Position(len(l.records)), nil
}

// Read yields a stream's events, except those hidden by Delete. It yields ErrNotFound if the stream
// has no visible events and ErrDeleted if it is tombstoned.
func (l *Log) Read(ctx context.Context, name string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		l.mu.RLock()
		s, all := l.streamToRead(name)
		if !s.exists() {
			err := events.ErrNotFound
			if s.isTombstoned() {
				err = events.ErrDeleted
			}
			l.mu.RUnlock()
			yield(events.Record{}, err)
			return
		}
		indexes := s.indexes[s.hidden:]
		if !span.Back && span.From > uint64(s.hidden) {
			indexes = s.indexes[min(span.From, uint64(len(s.indexes))):]
		}
		l.mu.RUnlock()
		if span.Limit > 0 && span.Limit < len(indexes) {
			if span.Back {
				indexes = indexes[len(indexes)-span.Limit:]
			} else {
				indexes = indexes[:span.Limit]
			}
		}
		for i := range indexes {
			index := indexes[i]
			if span.Back {
				index = indexes[len(indexes)-1-i]
			}
			if err := l.stopError(ctx); err != nil {
				yield(events.Record{}, err)
				return
			}
			if !yield(copied(all[index]), nil) {
				return
			}
		}
	}
}

// ReadAll yields the events after the given position that exist when the iteration starts. It
// includes deleted streams.
func (l *Log) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		l.mu.RLock()
		all := l.records
		l.mu.RUnlock()
		for i := min(uint64(after), uint64(len(all))); i < uint64(len(all)); i++ {
			if err := l.stopError(ctx); err != nil {
				yield(events.Record{}, err)
				return
			}
			if matches(&f, &all[i]) && !yield(copied(all[i]), nil) {
				return
			}
		}
	}
}

// ReadAllBack yields the events before the given position, newest first. It includes deleted
// streams.
func (l *Log) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		defer l.calls.Done()
		l.mu.RLock()
		all := l.records
		l.mu.RUnlock()
		for i := min(uint64(before), uint64(len(all))+1); i > 1; i-- {
			if err := l.stopError(ctx); err != nil {
				yield(events.Record{}, err)
				return
			}
			if r := &all[i-2]; matches(&f, r) && !yield(copied(*r), nil) {
				return
			}
		}
	}
}

// Tail yields the events after the given position and then follows new appends.
func (l *Log) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Tick{}, err)
			return
		}
		defer l.calls.Done()
		at, reported, live := after, after, false // reported is the last position yielded to the reader.
		for {
			if err := l.stopError(ctx); err != nil {
				yield(events.Tick{}, err)
				return
			}
			l.mu.RLock()
			wake, all := l.wake, l.records
			l.mu.RUnlock()
			if uint64(at) < uint64(len(all)) {
				for i := range all[at:min(uint64(at)+tailBatch, uint64(len(all)))] {
					if err := l.stopError(ctx); err != nil {
						yield(events.Tick{}, err)
						return
					}
					r := &all[int(at)+i]
					if !matches(&f, r) {
						continue
					}
					c := copied(*r)
					reported = r.Pos
					if !yield(events.Tick{Event: &c, Pos: r.Pos, Live: live}, nil) {
						return
					}
				}
				at = all[min(uint64(at)+tailBatch, uint64(len(all)))-1].Pos
				continue
			}
			if !live || reported != at {
				live, reported = true, at
				if !yield(events.Tick{Pos: at, Live: true}, nil) {
					return
				}
			}
			select {
			case <-wake:
			case <-l.done:
			case <-ctx.Done():
			}
		}
	}
}

func copied(r events.Record) events.Record {
	r.Data, r.Meta = slices.Clone(r.Data), slices.Clone(r.Meta)
	return r
}
