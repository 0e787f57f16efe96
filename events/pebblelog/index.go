package pebblelog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A diskIndex is the part of the index that is stored in Pebble; keys.go describes its keys. It
// covers a prefix of the durable log. The streams and blobs of later groups are in the sequencer's
// generations, which a lookup must consult first.
//
// Its lookups are safe for concurrent use and do not need the sequencer's lock.
type diskIndex struct {
	db   *pebble.DB
	life *lifecycle
	log  *slog.Logger

	iterators iteratorPool
	blocks    blockCache
	grew      chan struct{} // wakes compactLoop after a generation is flushed; capacity 1

	// state says how much of the log Pebble covers. The running call of write owns it. A generation
	// ends only after its predecessor has been flushed, so those calls never overlap.
	state indexState
	// upgraded is true if the format key names the current format. After Open, the committer owns it.
	upgraded bool

	created bool // whether Open has found the database empty

	drops uint64 // the number of the latest drop; guarded by maintainer.mu
	// droppedStreams counts the streams that were dropped since the last write, which subtracts them from the state.
	droppedStreams atomic.Uint64
	// reach is at least the last position that a kept entry covers. It is 0 if there is none.
	reach atomic.Uint64
	// version changes after records have moved or were dropped. A read that has failed across a change is repeated.
	version atomic.Uint64
}

// loadState reads how much of the log Pebble covers. If no generation was ever flushed, it covers
// exactly the records of formats 1 and 2, which end at the position legacyLast.
func (x *diskIndex) loadState(legacyLast uint64) error {
	x.state.last = legacyLast
	stored, err := get(x.db, keyIndexed)
	if stored != nil {
		x.state, err = parseIndexState(stored)
	}
	if err != nil {
		return err
	}
	x.blocks.indexedUpTo = x.state.last
	return x.loadDrops()
}

// checkFormat returns ErrFormat unless the database has a known format. If the database is empty
// and writable, it writes the format key.
func (x *diskIndex) checkFormat(readOnly bool) error {
	v, err := get(x.db, keyFormat)
	x.upgraded = string(v) == format || string(v) == formatWithGaps
	switch {
	case err != nil:
		return err
	case x.upgraded || slices.Contains(olderFormats, string(v)):
		return nil
	case readOnly:
		return ErrFormat
	}
	// The format key is missing or unknown. Only an empty database is a new log; any key shows that
	// another program or a later release has written it.
	if err := eachKey(x.db, "", keysEnd, func(_, _ []byte) error { return ErrFormat }); err != nil {
		return err
	}
	x.created = true
	return x.upgrade()
}

// upgrade marks the log as having the current format, which older releases refuse to open. It runs
// before the first write, so a log that is only read keeps its format.
func (x *diskIndex) upgrade() error {
	if x.upgraded {
		return nil
	}
	x.upgraded = true
	if err := x.db.Set(keyFormat, x.format(), pebble.Sync); err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	// guardedFS hides write errors from Pebble, so the success of Set does not show that the key is
	// stored.
	return x.life.disk.Cause()
}

// format returns the value that the format key must have before anything is written.
func (x *diskIndex) format() []byte {
	if v, err := get(x.db, keyFormat); err == nil && string(v) == formatWithGaps {
		return v
	}
	return []byte(format)
}

// flushGeneration writes a generation's index changes to Pebble. The argument to is the end of the
// log after the generation's last group, which must be durable. Calls never overlap.
func (x *diskIndex) flushGeneration(g *generation, to tip) {
	defer close(g.indexed)
	if x.life.disk.HasFailed() || g.bytes == 0 {
		return
	}
	if err := x.write(g, to); err != nil {
		x.life.disk.Fail(wrapCorruption(err))
	}
}

// write writes a generation to Pebble as one batch in key order, which Pebble inserts fastest.
// It yields the CPU between its phases because appends do not normally wait for it.
//
// The batch also holds the tip from which recovery replays. After a crash, Pebble therefore has
// both the entries and that tip, or neither.
func (x *diskIndex) write(g *generation, to tip) (err error) {
	batch := x.db.NewBatchWithSize(64 * (g.heads.used + g.blobs.used + 1))
	defer batch.Close()
	var key, value []byte
	// The batch copies each key and value, so their buffers are reused for the next entry.
	set := func(k, v []byte) {
		key, value = k[:0], v[:0]
		err = errors.Join(err, batch.Set(k, v, nil))
	}
	for _, b := range g.blobs.sorted(func(a, b *blob) int { return bytes.Compare(a.sum[:], b.sum[:]) }) {
		if b.removed() {
			err = errors.Join(err, batch.Delete(blobKey(key, &b.sum), nil))
			continue
		}
		set(blobKey(key, &b.sum), appendBlobValue(value, b))
	}
	for _, b := range x.blocks.upTo(to.last) {
		set(blockKey(key, b.last), appendExtent(value, b.extent))
	}
	runtime.Gosched()
	state := indexState{tip: to, streams: x.state.streams - min(x.state.streams, x.droppedStreams.Swap(0))}
	for _, h := range g.heads.sorted(func(a, b *head) int { return strings.Compare(a.stream, b.stream) }) {
		rev := h.base()
		if rev == 0 && len(h.recent) > 0 {
			state.streams++
		}
		// Every entry carries the number of hidden revisions. A deletion without new events needs
		// an entry without positions, which the stream's next entry replaces.
		if h.hiddenChanged && len(h.recent) == 0 {
			set(streamKey(key, h.stream, rev), appendRun(value, h.hidden, nil))
		}
		for run := range slices.Chunk(h.recent, maxRun) {
			set(streamKey(key, h.stream, rev), appendRun(value, h.hidden, run))
			rev += uint64(len(run))
		}
	}
	runtime.Gosched()
	if err := errors.Join(err, batch.Set(keyIndexed, state.append(nil), nil)); err != nil {
		return err
	}
	if err := batch.Commit(pebble.Sync); err != nil {
		return err
	}
	x.state = state
	// The pooled iterators do not see the batch. They expire before anything is dropped from
	// memory, or a lookup could miss an entry in both places.
	x.iterators.expire()
	x.blocks.dropUpTo(to.last)
	select {
	case x.grew <- struct{}{}:
	default:
	}
	return nil
}
