package pebblelog

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// maxSublevels limits the number of sublevels in Pebble's level 0. Every read searches each of
// them.
const maxSublevels = 24

// compactLoop calls compactLevel0 each time that index changes have been written to Pebble, until
// the log is closed. Pebble itself compacts level 0 only where many tables cover the same key. A
// table of time-sorted stream names overlaps only its neighbours, so without this loop such tables
// would build up hundreds of sublevels.
func (x *diskIndex) compactLoop() {
	defer x.life.endCall()
	for {
		select {
		case <-x.grew:
		case <-x.life.done:
			return
		}
		if err := x.compactLevel0(); err != nil {
			x.log.Warn("compacting the event log index failed", "error", err)
		}
	}
}

// compactLevel0 compacts the oldest level 0 table, and with it the tables that overlap it, until
// there are at most maxSublevels sublevels.
func (x *diskIndex) compactLevel0() error {
	for x.life.writeError() == nil && x.db.Metrics().Levels[0].Sublevels > maxSublevels {
		levels, err := x.db.SSTables()
		if err != nil || len(levels[0]) == 0 {
			return err
		}
		oldest := slices.MinFunc(levels[0], func(a, b pebble.SSTableInfo) int {
			return cmp.Compare(a.LargestSeqNum, b.LargestSeqNum)
		})
		// The range to compact has only this key, since appending a zero byte gives its successor.
		key := oldest.Smallest.UserKey
		if err := x.db.Compact(context.Background(), key, append(slices.Clip(key), 0), false); err != nil {
			return err
		}
	}
	return nil
}

// compactRange compacts the keys from start to end. If ctx ends first, it returns at once and the
// compaction continues. The caller MUST wait for running before it closes db.
//
// Pebble is not given the context. Version 2.1 panics if a compaction is cancelled after it has been
// picked and while it waits for another one to finish.
func compactRange(ctx context.Context, db *pebble.DB, running *sync.WaitGroup, start, end string) error {
	done := make(chan error, 1)
	running.Go(func() { done <- db.Compact(context.Background(), []byte(start), []byte(end), false) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
