package pebblelog

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// maxSublevels is how many layers the engine's newest tables may form. Every read looks into each.
const maxSublevels = 24

// keepTidy runs until the log is closed. The engine merges new tables where many of them cover one key. Tables of ids that sort
// by time only touch their neighbours, and would form a staircase of hundreds of layers.
func (l *Log) compactLoop() {
	defer l.calls.Done()
	for {
		select {
		case <-l.indexGrew:
		case <-l.done:
			return
		}
		if err := l.compactLevel0(); err != nil {
			l.log.Warn("event log's index was not merged", "error", err)
		}
	}
}

// tidy has the oldest of the new tables merged, and with it all that are joined to it, while there are too many layers.
func (l *Log) compactLevel0() error {
	for l.writeError() == nil && l.db.Metrics().Levels[0].Sublevels > maxSublevels {
		levels, err := l.db.SSTables()
		if err != nil || len(levels[0]) == 0 {
			return err
		}
		oldest := slices.MinFunc(levels[0], func(a, b pebble.SSTableInfo) int { return cmp.Compare(a.LargestSeqNum, b.LargestSeqNum) })
		key := oldest.Smallest.UserKey
		if err := l.db.Compact(context.Background(), key, append(slices.Clip(key), 0), false); err != nil {
			return err
		}
	}
	return nil
}
