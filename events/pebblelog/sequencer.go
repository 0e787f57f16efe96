package pebblelog

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// desk is where appends get their places. Each caller judges its own and writes it into the open group, one at a time,
// while the committer syncs the group before.
type sequencer struct {
	mu               sync.Mutex // guards what follows
	active, previous *generation
	blobEpoch        uint64 // counts the generations that were dropped and the blobs that were removed
	filter           streamFilter
	tip              tip    // what is durable
	last             uint64 // position given out last; ahead of the tip while a group is on its way
	open             *group
	inFlight         *group        // the committer has it
	spaceAvailable   chan struct{} // not nil while someone waits for it; closed when there may be some
	closed           bool
	idle             bool // the committer waits on wake
	wakeAt           int  // for so many calls

	wake chan struct{} // of capacity 1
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

// roll ends the last segment, unless it is empty.
func (l *Log) rollSegment(ctx context.Context) error {
	if err := l.Synced(ctx); err != nil {
		return err
	}
	return l.runWrite(ctx, nil, func() error {
		l.seq.open.roll = l.seq.tip.end.offset > beginSize
		return nil
	})
}

// enter waits until the open group takes something, and returns with the desk locked; or with an error, and not.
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
		case <-l.disk.failed:
		case <-l.done:
		}
	}
}

// refusal says why nothing is written any more.
func (l *Log) writeError() error {
	if l.isClosed() {
		return events.ErrClosed
	}
	if l.disk.hasFailed() {
		return l.unavailable()
	}
	return nil
}

func (l *Log) groupFull(g *group) bool {
	return g.events >= l.opts.groupEvents || g.bytes() >= l.opts.groupBytes
}

// leave unlocks the desk, and wakes the committer when there is enough for it.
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

// tellRoom wakes those who wait for room. The desk must be locked.
func (seq *sequencer) signalSpace() {
	if seq.spaceAvailable != nil {
		close(seq.spaceAvailable)
		seq.spaceAvailable = nil
	}
}

// next waits for something to commit and takes it, leaving the empty group in its place. It returns nil when the log is
// closed and nothing is left.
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

// doze unlocks the desk; from then on who brings the group to so many calls wakes the committer.
func (l *Log) unlockAndIdle(want int) {
	l.seq.idle, l.seq.wakeAt = true, want
	l.seq.mu.Unlock()
}

// gather lets those append who are about to, so that one sync serves them too. It is called and returns with the desk locked.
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

// maxLinger is how long a commit waits until its group is as large as the last ones. Only a log whose groups take longer than
// that to make waits at all: it is short of processor time, of which each sync takes some.
const maxLinger = time.Millisecond

// linger waits until the committer is woken, or for maxLinger.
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
	if !idle { // someone is waking us right now
		<-seq.wake
	}
}

// close lets the committer end when it has written what is there.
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
