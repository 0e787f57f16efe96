package pebblelog

import "time"

// commitLoop is the committer goroutine. It returns after the log is closed and every accepted
// write is on disk and indexed.
func (l *Log) commitLoop() {
	defer close(l.committerDone)
	for g := l.nextGroup(new(group)); g != nil; g = l.nextGroup(g) {
		if !l.commitGroup(g) {
			g = new(group) // The failed group cannot be reused: reads still find its unwritten blobs in it.
		}
	}
	<-l.seq.previous.indexed
	// Write the remaining index changes to Pebble, so that the next Open has nothing to replay.
	l.flushGeneration(l.seq.active, l.writer.tip)
	if err := l.writer.close(); err != nil {
		l.disk.Fail(err)
	}
}

// commitGroup writes and syncs a group of writes, makes it visible to readers, and then notifies
// its callers, in that order. It reports whether the group is durable.
func (l *Log) commitGroup(g *group) bool {
	if (g.bytes() > 0 || g.roll) && !l.disk.HasFailed() {
		began := time.Now()
		err := l.upgrade()
		if err == nil {
			err = l.writer.write(g, began.UnixMicro())
		}
		now := time.Now()
		l.disk.slow.observeCommit(now.Sub(began), now)
		if err != nil {
			l.disk.Fail(err)
		}
	}
	seq := &l.seq
	seq.mu.Lock()
	var failure error
	if l.disk.HasFailed() {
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

// publish makes a durable group visible to readers. The sequencer must be locked.
func (l *Log) publish(g *group) {
	for _, b := range g.blobs {
		b.address, b.pending = g.at.plus(int(b.offset)), nil
	}
	l.blocks.add(g.blocks...)
	l.seq.tip = l.writer.tip
	l.durable.Store(l.writer.tip.last)
}

// failPendingCallbacks runs in its own goroutine. When the disk fails, it calls the pending
// AppendAhead callbacks with the error, because the committer may be stuck in a write.
func (l *Log) failPendingCallbacks() {
	select {
	case <-l.disk.Failed():
	case <-l.committerDone:
		return
	}
	seq := &l.seq
	seq.mu.Lock() // Appends that take the lock after this are rejected.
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
