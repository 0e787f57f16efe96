package pebblelog

import (
	"runtime"
	"time"
)

// This file has the methods with which the committer takes groups from the sequencer and reports
// their results. For each group it calls nextGroup, finishWrite and releaseInFlight, in that order.

// nextGroup waits until the open group has at least one call, and returns it. The given empty group
// becomes the new open group. nextGroup returns nil when the log is closed and there is nothing
// left to commit.
func (seq *sequencer) nextGroup(empty *group) *group {
	seq.mu.Lock()
	for seq.open.calls == 0 {
		if seq.closed {
			seq.mu.Unlock()
			return nil
		}
		seq.unlockAndIdle(1)
		<-seq.wake
		seq.mu.Lock()
	}
	seq.fillGroup()
	// The group's index changes are in the generation that is active now, so its bytes count
	// towards that one. rotateGenerations may release the lock and let more calls join the group,
	// so they are counted afterwards.
	g, active := seq.open, seq.active
	g.endsGeneration = seq.rotateGenerations()
	active.bytes += g.bytes()
	seq.open = empty
	seq.inFlight = g
	seq.signalSpace()
	seq.mu.Unlock()
	return g
}

// unlockAndIdle marks the committer as idle and unlocks the sequencer. The committer is woken when
// the number of calls in the open group reaches want, or when the group is full.
func (seq *sequencer) unlockAndIdle(want int) {
	seq.idle = true
	seq.wakeAt = want
	seq.mu.Unlock()
}

// fillGroup briefly lets more callers join the open group if it is smaller than recent groups, so
// that one sync serves them too. The sequencer must be locked; fillGroup may release the lock
// temporarily.
func (seq *sequencer) fillGroup() {
	typical := seq.avgGroupCalls >> 3
	if typical > 1 && seq.open.calls < typical && !seq.closed {
		// The callers of the previous group have just been woken, and many will append again at
		// once. Yielding lets them do so without the cost of a timer.
		seq.mu.Unlock()
		runtime.Gosched()
		seq.mu.Lock()
		if typical >= seq.opts.lingerFrom && seq.open.calls < typical && !seq.closed {
			seq.unlockAndIdle(typical)
			seq.linger()
			seq.mu.Lock()
		}
	}
	seq.avgGroupCalls += seq.open.calls - typical
}

// maxLinger is the longest that a commit waits for its group to reach the size of recent groups.
// Only a log whose groups average at least Options.lingerFrom calls waits at all. Such a log is
// limited by CPU time, and since every sync costs CPU time, fewer syncs raise its throughput.
const maxLinger = time.Millisecond

// linger waits until the committer is woken, but at most maxLinger.
func (seq *sequencer) linger() {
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

// finishWrite ends the write of g, after which the log ends at end. Unless the log has failed, it
// publishes the group. It returns the callbacks that takeCallbacks has not taken, and their argument.
//
// guardedFS hides write errors from Pebble, and a failure may already have been reported to some of
// the group's callers. The failed state therefore decides the result, even if the write succeeded.
func (seq *sequencer) finishWrite(g *group, end tip) (callbacks []func(error), failure error) {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	if seq.life.disk.HasFailed() {
		failure = seq.life.unavailable()
	} else {
		seq.publish(g, end)
	}
	callbacks = g.callbacks
	g.callbacks = nil
	return callbacks, failure
}

// publish makes a durable group visible to readers. The sequencer must be locked.
//
// Readers load seq.durable without the lock, and then expect to find the block of every position up
// to it. It is therefore stored last.
func (seq *sequencer) publish(g *group, end tip) {
	for _, b := range g.blobs {
		b.address = g.at.plus(int(b.offset))
		b.pending = nil
	}
	seq.index.blocks.add(g.blocks...)
	seq.tip = end
	seq.durable.Store(end.last)
}

// releaseInFlight ends the sequencer's use of the group that was written. Until then, awaitSync may
// add an outcome to that group, so the committer must read the outcome only afterwards.
func (seq *sequencer) releaseInFlight() {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	seq.inFlight = nil
}

// takeCallbacks removes and returns the callbacks of all unfinished groups, oldest first. The log
// must have failed. Writers check for a failure with the lock held, so none adds a callback later.
func (seq *sequencer) takeCallbacks() []func(error) {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	var callbacks []func(error)
	for _, g := range []*group{seq.inFlight, seq.open} {
		if g != nil {
			callbacks = append(callbacks, g.callbacks...)
			g.callbacks = nil
		}
	}
	return callbacks
}
