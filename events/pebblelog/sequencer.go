package pebblelog

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A sequencer orders writes and assigns their positions. Holding mu, each caller checks its own
// expectation and encodes its records into the open group, the writes that the next sync will
// cover. Meanwhile the committer goroutine writes and syncs the previous group.
type sequencer struct {
	mu               sync.Mutex // guards the fields below, except wake
	active, previous *generation
	// blobEpoch increases when flushed index changes are dropped from memory or a blob is removed.
	// A blob location that was read without the lock is valid only while blobEpoch is unchanged.
	blobEpoch uint64
	filter    streamFilter
	tip       tip    // end of the durable log
	last      uint64 // last position assigned; ahead of tip while a group is not yet durable
	open      *group
	inFlight  *group // the group that the committer is writing, or nil
	// spaceAvailable is non-nil while a caller waits because the open group is full. It is closed
	// when the open group is replaced.
	spaceAvailable chan struct{}
	closed         bool
	idle           bool // whether the committer is waiting on wake
	wakeAt         int  // number of calls in the open group at which the committer is woken

	wake chan struct{} // wakes the committer; capacity 1
}

func (seq *sequencer) init(at tip) {
	seq.active, seq.previous = newGeneration(), newGeneration()
	close(seq.previous.indexed)
	seq.open, seq.tip, seq.last = new(group), at, at.last
	seq.wake = make(chan struct{}, 1)
}

func (l *Log) tip() tip {
	l.seq.mu.Lock()
	defer l.seq.mu.Unlock()
	return l.seq.tip
}

// rollSegment starts a new segment, unless the last segment is empty.
func (l *Log) rollSegment(ctx context.Context) error {
	if err := l.Synced(ctx); err != nil {
		return err
	}
	return l.runWrite(ctx, nil, func() error {
		l.seq.open.roll = l.seq.tip.end.offset > beginSize
		return nil
	})
}

// lockForWrite waits until the open group has space and locks the sequencer. If it returns an
// error, the sequencer is not locked.
func (l *Log) lockForWrite(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	seq := &l.seq
	for {
		seq.mu.Lock()
		err := l.writeError()
		if err == nil && !l.groupFull(seq.open) {
			return nil
		}
		if err == nil && seq.spaceAvailable == nil {
			seq.spaceAvailable = make(chan struct{})
		}
		space := seq.spaceAvailable
		seq.mu.Unlock()
		if err != nil {
			return err
		}
		select {
		case <-space:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.disk.Failed():
		case <-l.done:
		}
	}
}

// writeError returns the reason why the log accepts no more writes, or nil if it accepts them.
func (l *Log) writeError() error {
	if l.isClosed() {
		return events.ErrClosed
	}
	if l.disk.HasFailed() {
		return l.unavailable()
	}
	return nil
}

func (l *Log) groupFull(g *group) bool {
	return g.events >= l.opts.groupEvents || g.bytes() >= l.opts.groupBytes
}

// unlockAndWake adds the caller to the open group's count and unlocks the sequencer. It wakes an
// idle committer if the group has reached wakeAt calls or is full.
func (l *Log) unlockAndWake() {
	seq := &l.seq
	seq.open.calls++
	wake := seq.idle && (seq.open.calls >= seq.wakeAt || l.groupFull(seq.open))
	if wake {
		seq.idle = false
	}
	seq.mu.Unlock()
	if wake {
		seq.wake <- struct{}{}
	}
}

// signalSpace wakes the callers that wait for space in the open group. The sequencer must be
// locked.
func (seq *sequencer) signalSpace() {
	if seq.spaceAvailable != nil {
		close(seq.spaceAvailable)
		seq.spaceAvailable = nil
	}
}

// nextGroup waits until the open group has at least one call, and returns it. The given empty group
// becomes the new open group. nextGroup returns nil when the log is closed and there is nothing
// left to commit.
func (l *Log) nextGroup(empty *group) *group {
	seq := &l.seq
	seq.mu.Lock()
	for seq.open.calls == 0 {
		if seq.closed {
			seq.mu.Unlock()
			return nil
		}
		l.unlockAndIdle(1)
		<-seq.wake
		seq.mu.Lock()
	}
	l.fillGroup()
	g, active := seq.open, seq.active
	g.endsGeneration = l.rotateGenerations()
	active.bytes += g.bytes()
	seq.open, seq.inFlight = empty, g
	seq.signalSpace()
	seq.mu.Unlock()
	return g
}

// unlockAndIdle marks the committer as idle and unlocks the sequencer. The committer is woken when
// the number of calls in the open group reaches want, or when the group is full.
func (l *Log) unlockAndIdle(want int) {
	l.seq.idle, l.seq.wakeAt = true, want
	l.seq.mu.Unlock()
}

// fillGroup briefly lets more callers join the open group if it is smaller than recent groups, so
// that one sync serves them too. The sequencer must be locked; fillGroup may release the lock
// temporarily.
func (l *Log) fillGroup() {
	seq := &l.seq
	typical := l.avgGroupCalls >> 3
	if typical > 1 && seq.open.calls < typical && !seq.closed {
		seq.mu.Unlock()
		runtime.Gosched()
		seq.mu.Lock()
		if typical >= l.opts.lingerFrom && seq.open.calls < typical && !seq.closed {
			l.unlockAndIdle(typical)
			l.linger()
			seq.mu.Lock()
		}
	}
	l.avgGroupCalls += seq.open.calls - typical
}

// maxLinger is the longest that a commit waits for its group to reach the size of recent groups.
// Only a log whose groups average at least Options.lingerFrom calls waits at all. Such a log is
// limited by CPU time, and since every sync costs CPU time, fewer syncs raise its throughput.
const maxLinger = time.Millisecond

// linger waits until the committer is woken, but at most maxLinger.
func (l *Log) linger() {
	seq := &l.seq
	timer := time.NewTimer(maxLinger)
	defer timer.Stop()
	select {
	case <-seq.wake:
		return
	case <-timer.C:
	}
	seq.mu.Lock()
	idle := seq.idle
	seq.idle = false
	seq.mu.Unlock()
	if !idle { // A caller has cleared idle and is about to send on wake.
		<-seq.wake
	}
}

// close makes the committer exit after it has written the remaining groups.
func (seq *sequencer) close() {
	seq.mu.Lock()
	seq.closed = true
	idle := seq.idle
	seq.idle = false
	seq.mu.Unlock()
	if idle {
		seq.wake <- struct{}{}
	}
}
