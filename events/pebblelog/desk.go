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
type desk struct {
	mu         sync.Mutex // guards what follows
	young, old *generation
	forgotten  uint64 // counts the generations that were dropped and the blobs that were removed
	seen       seen
	tip        tip    // what is durable
	last       uint64 // position given out last; ahead of the tip while a group is on its way
	open       *group
	flight     *group        // the committer has it
	room       chan struct{} // not nil while someone waits for it; closed when there may be some
	closed     bool
	idle       bool // the committer waits on wake
	want       int  // for so many calls

	wake chan struct{} // of capacity 1
}

func (d *desk) init(at tip) {
	d.young, d.old = newGeneration(), newGeneration()
	close(d.old.indexed)
	d.open, d.tip, d.last = new(group), at, at.last
	d.wake = make(chan struct{}, 1)
}

func (l *Log) tip() tip {
	l.desk.mu.Lock()
	defer l.desk.mu.Unlock()
	return l.desk.tip
}

// roll ends the last segment, unless it is empty.
func (l *Log) roll(ctx context.Context) error {
	if err := l.Synced(ctx); err != nil {
		return err
	}
	return l.run(ctx, nil, func() error {
		l.desk.open.roll = l.desk.tip.end.offset > beginSize
		return nil
	})
}

// enter waits until the open group takes something, and returns with the desk locked; or with an error, and not.
func (l *Log) enter(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	d := &l.desk
	for {
		d.mu.Lock()
		err := l.refusal()
		if err == nil && !l.full(d.open) {
			return nil
		}
		if err == nil && d.room == nil {
			d.room = make(chan struct{})
		}
		room := d.room
		d.mu.Unlock()
		if err != nil {
			return err
		}
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.disk.failed:
		case <-l.done:
		}
	}
}

// refusal says why nothing is written any more.
func (l *Log) refusal() error {
	if l.isClosed() {
		return events.ErrClosed
	}
	if l.disk.frozen() {
		return l.unavailable()
	}
	return nil
}

func (l *Log) full(g *group) bool {
	return g.events >= l.opts.groupEvents || g.bytes() >= l.opts.groupBytes
}

// leave unlocks the desk, and wakes the committer when there is enough for it.
func (l *Log) leave() {
	d := &l.desk
	d.open.members++
	wake := d.idle && (d.open.members >= d.want || l.full(d.open))
	if wake {
		d.idle = false
	}
	d.mu.Unlock()
	if wake {
		d.wake <- struct{}{}
	}
}

// tellRoom wakes those who wait for room. The desk must be locked.
func (d *desk) tellRoom() {
	if d.room != nil {
		close(d.room)
		d.room = nil
	}
}

// next waits for something to commit and takes it, leaving the empty group in its place. It returns nil when the log is
// closed and nothing is left.
func (l *Log) next(empty *group) *group {
	d := &l.desk
	d.mu.Lock()
	for d.open.members == 0 {
		if d.closed {
			d.mu.Unlock()
			return nil
		}
		l.doze(1)
		<-d.wake
		d.mu.Lock()
	}
	l.gather()
	g, young := d.open, d.young
	g.ends = l.turn()
	young.bytes += g.bytes()
	d.open, d.flight = empty, g
	d.tellRoom()
	d.mu.Unlock()
	return g
}

// doze unlocks the desk; from then on who brings the group to so many calls wakes the committer.
func (l *Log) doze(want int) {
	l.desk.idle, l.desk.want = true, want
	l.desk.mu.Unlock()
}

// gather lets those append who are about to, so that one sync serves them too. It is called and returns with the desk locked.
func (l *Log) gather() {
	d := &l.desk
	usual := l.usual >> 3
	if usual > 1 && d.open.members < usual && !d.closed {
		d.mu.Unlock()
		runtime.Gosched()
		d.mu.Lock()
		if usual >= l.opts.lingerFrom && d.open.members < usual && !d.closed {
			l.doze(usual)
			l.linger()
			d.mu.Lock()
		}
	}
	l.usual += d.open.members - usual
}

// maxLinger is how long a commit waits until its group is as large as the last ones. Only a log whose groups take longer than
// that to make waits at all: it is short of processor time, of which each sync takes some.
const maxLinger = time.Millisecond

// linger waits until the committer is woken, or for maxLinger.
func (l *Log) linger() {
	d := &l.desk
	timer := time.NewTimer(maxLinger)
	defer timer.Stop()
	select {
	case <-d.wake:
		return
	case <-timer.C:
	}
	d.mu.Lock()
	idle := d.idle
	d.idle = false
	d.mu.Unlock()
	if !idle { // someone is waking us right now
		<-d.wake
	}
}

// close lets the committer end when it has written what is there.
func (d *desk) close() {
	d.mu.Lock()
	d.closed = true
	idle := d.idle
	d.idle = false
	d.mu.Unlock()
	if idle {
		d.wake <- struct{}{}
	}
}
