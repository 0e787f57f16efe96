// Package pebblelog is the event log of one process: every acknowledged append is on disk, synced, under a dense position,
// in the order in which readers and tails see it.
//
// Records and small blobs are written once, into segments (frame.go). One goroutine commits: what has come together is one
// write and one sync. Pebble holds the index (keys.go), which follows in batches and which no append waits for: what it lacks
// is in memory (index.go), and after a crash is read from the segments again (recover.go).
//
// The folder belongs to one process at a time. When the disk fails or is full, appends stop for good (ErrUnavailable with the
// cause) while reads go on; open the log again once the cause is gone. Events are never dropped; old ones can be moved into
// archives.
package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

var (
	// ErrLocked refuses a folder that is open, here or in another process.
	ErrLocked = errors.New("event log is in use")
	// ErrFormat refuses a folder that another version wrote, or that is no event log.
	ErrFormat = errors.New("not an event log of this version")
)

// closePatience is how long Close waits for an engine that can no longer write before it leaves it behind.
const closeTimeout = 3 * time.Second

// Log is an [events.Log] that has every optional power.
type Log struct {
	dir  string
	db   *pebble.DB
	lock *pebble.Lock
	disk *guardedFS // watches the engine's writes; owns the failed state
	log  *slog.Logger
	opts Options

	healthChecks  io.Closer // of the writes to segments
	segments      *segments
	legacy        *legacyRecords
	blocks        blockCache
	iterators     iteratorPool
	tails         notifier
	typeNames     interner
	durable       atomic.Uint64 // last position on disk; readers never look beyond it
	committerDone chan struct{} // closed when the committer has ended
	indexGrew     chan struct{} // of capacity 1: the index has taken a generation
	done          chan struct{} // closed by Close

	mu     sync.RWMutex // guards closed
	closed bool
	calls  sync.WaitGroup // calls in flight; Add only under mu and while not closed

	filesMu sync.RWMutex // held while files are moved or replaced; shared while they are copied
	seq     sequencer
	indexed indexState // what the engine has; owned by the call of index that is under way

	// The committer's.
	writer        segmentWriter
	upgraded      bool // the engine names today's format
	avgGroupCalls int  // calls in recent groups, a moving average times 8
}

var (
	_ events.Log    = (*Log)(nil)
	_ events.Atomic = (*Log)(nil)
	_ events.Stager = (*Log)(nil)
	_ events.Ahead  = (*Log)(nil)

	_ events.Tombstoner = (*Log)(nil)
	_ events.Backward   = (*Log)(nil)
)

// begin counts a call in, unless ctx has ended or the log is closed.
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

// ended tells a reader that it must stop, and why.
func (l *Log) stopError(ctx context.Context) error {
	if l.isClosed() {
		return events.ErrClosed
	}
	return ctx.Err()
}

func (l *Log) isClosed() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// Head returns the position of the last durable event.
func (l *Log) Head(ctx context.Context) (events.Position, error) {
	if err := l.beginCall(ctx); err != nil {
		return 0, err
	}
	defer l.calls.Done()
	return events.Position(l.durable.Load()), nil
}

// Failed is closed when the log has stopped taking appends; Cause then says why.
func (l *Log) Failed() <-chan struct{} { return l.disk.failed }

// Cause returns why the log takes no more appends, or nil.
func (l *Log) Cause() error { return l.disk.cause() }

// Close ends every call in flight with ErrClosed, waits for them and for the commit under way. It must not be called
// from within a read. The engine of a log that failed may be stuck: it is then left behind after three seconds, with the
// folder locked until the process ends, and Close says so.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		<-l.committerDone
		return nil
	}
	l.closed = true
	close(l.done)
	l.mu.Unlock()
	l.seq.close()
	closed := make(chan error, 1)
	go func() {
		<-l.committerDone
		l.calls.Wait()
		closed <- errors.Join(l.healthChecks.Close(), l.closeFiles())
	}()
	if l.disk.cause() == nil {
		select {
		case err := <-closed:
			return errors.Join(wrapCorruption(err), l.lock.Close())
		case <-l.disk.failed:
		}
	}
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case err := <-closed:
		return errors.Join(wrapCorruption(err), l.lock.Close())
	case <-timeout.C:
		return errors.Join(fmt.Errorf("%w: engine left behind", l.unavailable()), l.lock.Close())
	}
}

// unavailable is the answer to appends after a failure.
func (l *Log) unavailable() error {
	return fmt.Errorf("%w: %w", events.ErrUnavailable, l.disk.cause())
}

// typed makes the engine's finding of damage an ErrCorrupt.
func wrapCorruption(err error) error {
	if err != nil && pebble.IsCorruptionError(err) && !errors.Is(err, events.ErrCorrupt) {
		return fmt.Errorf("%w: %w", events.ErrCorrupt, err)
	}
	return err
}

var _ vfs.FS = (*guardedFS)(nil)
