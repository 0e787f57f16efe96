package pebblelog

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// A sequencer orders writes and assigns their positions. Holding mu, each caller checks its own
// expectation and encodes its records into the open group, the writes that the next sync will
// cover. Meanwhile the committer goroutine writes and syncs the previous group.
//
// Writers see the effects of all accepted writes, and readers only the durable events. A write that
// depends on an earlier one is in the same group or a later one, so it cannot survive a crash alone.
type sequencer struct {
	opts    Options
	life    *lifecycle
	index   *diskIndex
	records *recordReader

	// durable is a copy of tip.last that can be read without the lock. Readers never read past it.
	durable atomic.Uint64
	// wake wakes the committer. Only a goroutine that has changed idle to false sends on it, and the
	// committer receives that value before it sets idle again. With a capacity of 1, no send blocks.
	wake chan struct{}

	mu sync.Mutex // guards the fields below
	// active and previous hold the index changes that may not be in Pebble yet. After recovery, only
	// the committer changes these two pointers, so it may read them without the lock.
	active, previous *generation
	// blobEpoch increases when flushed index changes are dropped from memory or a blob is removed.
	// A blob location that was read without the lock is valid only while blobEpoch is unchanged.
	blobEpoch uint64
	filter    streamFilter
	// frozen has the streams that a drop is cutting, or is nil. thawed is closed when that drop ends.
	frozen map[string]bool
	thawed chan struct{}
	tip    tip // end of the durable log
	// last is the last position that was assigned. The positions in (tip.last, last] belong to
	// inFlight and open, or to groups that failed.
	last     uint64
	open     *group // the group that accepts writes; never nil
	inFlight *group // the group that the committer is writing, or nil
	// spaceAvailable is non-nil while a caller waits because the open group is full. It is closed
	// when the open group is replaced.
	spaceAvailable chan struct{}
	closed         bool // whether the committer exits once the open group has no calls
	idle           bool // whether the committer is waiting on wake
	wakeAt         int  // number of calls in the open group at which the committer is woken
	avgGroupCalls  int  // moving average of the calls per group, multiplied by 8
}

// newSequencer returns a sequencer that continues where the index ends. Log.recover must replay the
// rest of the segments before the first write.
func newSequencer(opts Options, life *lifecycle, index *diskIndex, records *recordReader) *sequencer {
	seq := &sequencer{
		opts:     opts,
		life:     life,
		index:    index,
		records:  records,
		wake:     make(chan struct{}, 1),
		active:   newGeneration(),
		previous: newGeneration(),
		tip:      index.state.tip,
		last:     index.state.last,
		open:     new(group),
	}
	close(seq.previous.indexed) // It is empty, so the first rotation has no flush to wait for.
	return seq
}

// durableTip returns the end of the durable log. The sequencer must not be locked.
func (seq *sequencer) durableTip() tip {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	return seq.tip
}

// rollSegment starts a new segment, unless the last segment is empty. A group is written after the
// roll that it requests, so the pending writes are synced first. All writes that were accepted
// before the call are then in complete segments.
func (seq *sequencer) rollSegment(ctx context.Context) error {
	if err := seq.awaitSync(ctx); err != nil {
		return err
	}
	return seq.runWrite(ctx, nil, func() error {
		seq.open.roll = seq.tip.end.offset > beginSize
		return nil
	})
}

// forceRoll starts a new segment even if the last one has no group, since it may have a torn write.
func (seq *sequencer) forceRoll(ctx context.Context) error {
	return seq.runWrite(ctx, nil, func() error {
		seq.open.roll = true
		return nil
	})
}

// lockForWrite waits until the open group has space and locks the sequencer. If it returns an
// error, the sequencer is not locked.
//
// The log's state is checked with the lock held, and Log.Close changes that state before it tells
// the committer to exit. The committer therefore sees every write that is accepted here.
func (seq *sequencer) lockForWrite(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for {
		seq.mu.Lock()
		err := seq.life.writeError()
		if err == nil && !seq.groupFull(seq.open) {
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
		case <-seq.life.disk.Failed():
		case <-seq.life.done:
		}
	}
}

func (seq *sequencer) groupFull(g *group) bool {
	return g.events >= seq.opts.groupEvents || g.bytes() >= seq.opts.groupBytes
}

// unlockAndWake adds the caller to the open group's count and unlocks the sequencer. It wakes an
// idle committer if the group has reached wakeAt calls or is full.
//
// It ends every write that lockForWrite has begun. The committer takes only a group with at least
// one call, so a write that is not counted might never be committed.
func (seq *sequencer) unlockAndWake() {
	seq.open.calls++
	wake := seq.idle && (seq.open.calls >= seq.wakeAt || seq.groupFull(seq.open))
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

// runWrite calls apply with the sequencer locked, and returns its result once the open group, the
// writes that the next sync covers, is durable. It also waits if apply returns an error, because a
// conflict may depend on events that are not yet durable. parts names the streams whose heads apply
// needs. If apply returns errNotDurable, it is called again after the sync.
func (seq *sequencer) runWrite(ctx context.Context, parts []part, apply func() error) error {
	for {
		if err := seq.lockWithHeads(ctx, parts); err != nil {
			return err
		}
		result, o := apply(), seq.open.ensureOutcome()
		seq.unlockAndWake()
		if err := seq.life.await(ctx, o); err != nil {
			return err
		}
		if !errors.Is(result, errNotDurable) {
			return result
		}
	}
}

// awaitSync implements Log.Synced. Groups are committed in order, so it waits only for the newest
// group that has a call. The sequencer must not be locked.
func (seq *sequencer) awaitSync(ctx context.Context) error {
	seq.mu.Lock()
	g := seq.open
	if g.calls == 0 {
		g = seq.inFlight
	}
	if g == nil {
		defer seq.mu.Unlock()
		// No group is pending. If positions beyond the tip were assigned, their group has failed.
		if seq.last != seq.tip.last {
			return seq.life.unavailable()
		}
		return nil
	}
	o := g.ensureOutcome()
	seq.mu.Unlock()
	return seq.life.await(ctx, o)
}

// onSync has synced called once with the result of the open group. The sequencer must be locked.
func (seq *sequencer) onSync(synced func(error)) {
	seq.open.callbacks = append(seq.open.callbacks, synced)
}
