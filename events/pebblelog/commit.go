package pebblelog

import "time"

// A committer makes the sequencer's groups durable, one at a time and in order. Its goroutine is
// the only one that appends to the segments. It does not hold the sequencer's lock while it writes,
// so callers fill the next group meanwhile.
type committer struct {
	life  *lifecycle
	index *diskIndex
	seq   *sequencer
	tails *notifier

	writer segmentWriter // owned by the goroutine that executes run
	done   chan struct{} // closed when run returns
}

// run is the committer goroutine. It returns after the log is closed and every accepted
// write is on disk and indexed.
func (c *committer) run() {
	defer close(c.done)
	for g := c.seq.nextGroup(new(group)); g != nil; g = c.seq.nextGroup(g) {
		if !c.commitGroup(g) {
			g = new(group) // The failed group cannot be reused: reads still find its unwritten blobs in it.
		}
	}
	// Generations must reach Pebble in order, so the running flush has to end first. The log is
	// closed and accepts no writes, so the active generation can then be flushed without the lock.
	<-c.seq.previous.indexed
	// Write the remaining index changes to Pebble, so that the next Open has nothing to replay.
	c.index.flushGeneration(c.seq.active, c.writer.tip)
	if err := c.writer.close(); err != nil {
		c.life.disk.Fail(err)
	}
}

// commitGroup writes and syncs a group of writes, makes it visible to readers, and then notifies
// its callers, in that order. It reports whether the group is durable.
//
// A caller may read its events as soon as it is notified, which is why they are published first.
// After a failed write or sync, the state of the file is unknown, and a repeated sync could succeed
// without storing the data. The write is therefore never retried, and the log fails.
func (c *committer) commitGroup(g *group) bool {
	// A group may consist of calls that wrote nothing, such as conflicts. They only wait for the
	// earlier groups, which are durable by now, so they need no sync.
	if (g.bytes() > 0 || g.roll) && !c.life.disk.HasFailed() {
		began := time.Now()
		err := c.index.upgrade()
		if err == nil {
			err = c.writer.write(g, began.UnixMicro())
		}
		now := time.Now()
		c.life.disk.slow.observeCommit(now.Sub(began), now)
		if err != nil {
			c.life.disk.Fail(err)
		}
	}
	callbacks, failure := c.seq.finishWrite(g, c.writer.tip)
	if g.endsGeneration != nil {
		go c.index.flushGeneration(g.endsGeneration, c.writer.tip)
	}
	if g.events > 0 {
		c.tails.notify()
	}
	// Callbacks are foreign code, so they run without the lock. The group stays in flight
	// meanwhile, so that Log.Synced also waits for them.
	for _, synced := range callbacks {
		synced(failure)
	}
	c.seq.releaseInFlight()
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

// failPendingCallbacks runs in its own goroutine. When the disk fails, it calls the pending
// AppendAhead callbacks with the error, because the committer may be stuck in a write.
func (c *committer) failPendingCallbacks() {
	select {
	case <-c.life.disk.Failed():
	case <-c.done:
		return
	}
	for _, synced := range c.seq.takeCallbacks() {
		synced(c.life.unavailable())
	}
}
