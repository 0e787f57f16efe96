package pebblelog

import "time"

// commit is the committer goroutine. It ends when the log is closed, and everything is written and indexed.
func (l *Log) commitLoop() {
	defer close(l.committerDone)
	for g := l.nextGroup(new(group)); g != nil; g = l.nextGroup(g) {
		if !l.commitGroup(g) {
			g = new(group) // blobs that never reached the disk still lie in the other
		}
	}
	<-l.seq.previous.indexed
	l.flushGeneration(l.seq.active, l.writer.tip) // so that the next start replays nothing
	if err := l.writer.close(); err != nil {
		l.disk.fail(err)
	}
}

// finish syncs a group, makes it visible and answers it, in this order. It reports whether the group is durable.
func (l *Log) commitGroup(g *group) bool {
	if (g.bytes() > 0 || g.roll) && !l.disk.hasFailed() {
		began := time.Now()
		err := l.upgrade()
		if err == nil {
			err = l.writer.write(g, began.UnixMicro())
		}
		now := time.Now()
		l.disk.slow.observeCommit(now.Sub(began), now)
		if err != nil {
			l.disk.fail(err)
		}
	}
	seq := &l.seq
	seq.mu.Lock()
	var failure error
	if l.disk.hasFailed() {
		failure = l.unavailable()
	} else {
		l.publish(g)
	}
	callbacks := g.callbacks
	g.callbacks = nil
	seq.mu.Unlock()
	if g.endsGeneration != nil {
		go l.flushGeneration(g.endsGeneration, l.writer.tip)
	}
	if g.events > 0 {
		l.tails.notify()
	}
	for _, synced := range callbacks {
		synced(failure)
	}
	seq.mu.Lock()
	seq.inFlight = nil
	seq.mu.Unlock()
	if g.outcome != nil {
		g.outcome.err = failure
		close(g.outcome.done)
	}
	if failure != nil {
		return false
	}
	clear(callbacks)
	g.callbacks = callbacks
	g.reset()
	return true
}

// publish shows a durable group to the readers. The desk must be locked.
func (l *Log) publish(g *group) {
	for _, b := range g.blobs {
		b.address, b.pending = g.at.plus(int(b.offset)), nil
	}
	l.blocks.add(g.blocks...)
	l.seq.tip = l.writer.tip
	l.durable.Store(l.writer.tip.last)
}

// abandon answers those who do not wait themselves once the disk has failed: the committer may be stuck in a write.
func (l *Log) failPendingCallbacks() {
	select {
	case <-l.disk.failed:
	case <-l.committerDone:
		return
	}
	seq := &l.seq
	seq.mu.Lock() // whoever comes later is refused
	var callbacks []func(error)
	for _, g := range []*group{seq.inFlight, seq.open} {
		if g != nil {
			callbacks, g.callbacks = append(callbacks, g.callbacks...), nil
		}
	}
	seq.mu.Unlock()
	for _, synced := range callbacks {
		synced(l.unavailable())
	}
}
