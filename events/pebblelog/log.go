// Package pebblelog implements a durable event log on the local disk, for use by a single process.
// Every acknowledged append is synced to disk. Positions are consecutive, and all readers and tails
// see events in position order.
//
// Events and small ("staged") blobs are written once, to append-only segment files. Pebble, an
// embedded key-value store, holds the index, which can be rebuilt from the segments until history is dropped.
//
// # Write path
//
//  1. The caller locks the sequencer (sequencer.go), checks its expected revision against the
//     stream's head (expect.go), and encodes its records into the open group (group.go). This
//     assigns their positions.
//  2. The committer goroutine (commit.go) swaps in an empty group and appends the filled one to the
//     last segment with one write and one sync (writer.go). Other callers fill the next group
//     meanwhile.
//  3. The committer advances the durable position, wakes the tails, and notifies the group's
//     callers.
//  4. Index changes collect in memory in a generation (generation.go), which is flushed to Pebble in the
//     background when it is full. Appends wait for a flush only if Pebble falls far behind. After a
//     crash, Open replays the part of the segments that was not yet indexed (recover.go).
//
// Most new streams are recognised as new without reading Pebble; see streamfilter.go.
//
// # Layout on disk
//
//	<dir>/                         Pebble's files and the lock file (keys.go describes the keys)
//	<dir>/segments/<number>.seg    segments, made of checksummed frames (frame.go, record.go)
//	<dir>/archive/<first>-<last>/  archives of old events, named by position (archive.go)
//	<dir>/summaries/               a cache of the blobs in each segment, for erasure (summary.go)
//
// Old segments can be moved into archives. Formats 1 and 2 stored records in Pebble itself, and those
// records are still read from there (legacy.go).
//
// # Drops
//
// Only Drop removes events (drop.go). It writes gaps to Pebble, which hide the records that they cover (kept.go). A
// segment of which little is left is then retired: Pebble takes its remaining records, and the file is removed
// (retire.go). From the first drop on, Pebble therefore holds more than an index, and cannot be rebuilt.
//
// # Locks
//
//   - sequencer.mu guards the open group, the generations and the stream filter. Every write takes
//     it, and readers take it briefly to copy a stream's head. It is never held during a write to
//     disk. Stream heads are read from Pebble without it; only the check for a repeated append,
//     Unstage and moveToSegment read the disk while holding it.
//   - maintainer.mu is held exclusively by Archive, Reclaim, erasures and Drop, which move or
//     replace files, and is shared by Backup. It is acquired before sequencer.mu.
//   - lifecycle.mu only orders Close against the start of other calls.
//   - The caches of blocks, iterators and open segments each have their own mutex, which may be
//     acquired while sequencer.mu is held.
//
// A file lock restricts the directory to one open Log at a time.
//
// # Failures
//
// After a write error, such as a full disk, all appends fail with events.ErrUnavailable and the
// cause, while reads continue (guardedfs.go). To resume, remove the cause and open the log again.
//
// # Erasure
//
// An erasure must not change the offsets of events, so it replaces a segment with a sparse copy of the same length
// (erase.go). The file system frees only whole blocks: a small blob between two events loses its bytes but frees no
// space. The copy needs space for one segment. The first erasure reads all segments to build the summaries, and
// later ones read only new segments and those that hold the content. A backup that shared a segment through a hard
// link keeps the content.
package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

var (
	// ErrLocked is returned when the directory is already open, in this process or another.
	ErrLocked = errors.New("event log is in use")
	// ErrFormat is returned when the directory holds an unsupported format version or is not an
	// event log.
	ErrFormat = errors.New("not an event log in a format that this version supports")
)

// closeTimeout is how long Close waits for a failed log to shut down before it abandons Pebble.
const closeTimeout = 3 * time.Second

// Log is an [events.Log] that also implements the optional interfaces [events.Atomic],
// [events.Stager], [events.Eraser], [events.Purger], [events.Ahead], [events.Tombstoner], [events.Backward] and
// [events.Dropper]. It is safe for concurrent use.
type Log struct {
	dir  string
	opts Options
	lock *pebble.Lock

	// These parts are set by load. Each refers only to parts that are listed before it.
	life     *lifecycle
	index    *diskIndex
	legacy   *legacyRecords
	segments *segments
	records  *recordReader
	seq      *sequencer
	tails    notifier
	files    *maintainer

	// These fields are set by Open. They are nil in Fsck and Inspect, which only read.
	committer    *committer
	healthChecks io.Closer // stops the detection of stuck segment writes
}

var (
	_ events.Log    = (*Log)(nil)
	_ events.Atomic = (*Log)(nil)
	_ events.Stager = (*Log)(nil)
	_ events.Eraser = (*Log)(nil)
	_ events.Purger = (*Log)(nil)
	_ events.Ahead  = (*Log)(nil)

	_ events.Tombstoner = (*Log)(nil)
	_ events.Backward   = (*Log)(nil)
	_ events.Dropper    = (*Log)(nil)
)

// Head returns the position of the last durable event.
func (l *Log) Head(ctx context.Context) (events.Position, error) {
	if err := l.life.beginCall(ctx); err != nil {
		return 0, err
	}
	defer l.life.endCall()
	return events.Position(l.seq.durable.Load()), nil
}

// Failed returns a channel that is closed when a failure stops the log from accepting appends.
// Cause then returns the failure.
func (l *Log) Failed() <-chan struct{} { return l.life.disk.Failed() }

// Cause returns the failure that stopped the log from accepting appends, or nil.
func (l *Log) Cause() error { return l.life.disk.Cause() }

// Close interrupts the calls in progress with ErrClosed and waits for them and for the pending
// commits. It must not be called from inside a read loop.
//
// If the log has failed, Pebble may be stuck. Close then abandons it after three seconds and
// returns an error, and the directory stays locked until the process exits.
func (l *Log) Close() error {
	if !l.life.beginClose() {
		<-l.committer.done
		return nil
	}
	l.seq.close()
	// The files can be closed only when the committer and all calls have ended. Any of these steps
	// may block for ever on a failed disk, so they run in a goroutine that can be abandoned.
	closed := make(chan error, 1)
	go func() {
		<-l.committer.done
		l.life.calls.Wait()
		closed <- errors.Join(l.healthChecks.Close(), l.closeFiles())
	}()
	if l.life.disk.Cause() == nil {
		select {
		case err := <-closed:
			return errors.Join(wrapCorruption(err), l.lock.Close())
		case <-l.life.disk.Failed():
		}
	}
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case err := <-closed:
		return errors.Join(wrapCorruption(err), l.lock.Close())
	case <-timeout.C:
		return errors.Join(fmt.Errorf("%w: gave up waiting for the index to close", l.life.unavailable()), l.lock.Close())
	}
}

// wrapCorruption wraps Pebble's corruption errors in events.ErrCorrupt and returns other errors
// unchanged.
func wrapCorruption(err error) error {
	if err != nil && pebble.IsCorruptionError(err) && !errors.Is(err, events.ErrCorrupt) {
		return fmt.Errorf("%w: %w", events.ErrCorrupt, err)
	}
	return err
}

var _ vfs.FS = (*guardedFS)(nil)
