package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// tables are the records that formats 1 and 2 kept in the engine, each under its position. They are read where they are, so
// that an upgrade rewrites nothing. Their archives are engines too.
type legacyRecords struct {
	db       *pebble.DB
	last     uint64 // position; what follows is in segments
	archives atomic.Pointer[[]legacyArchive]
}

type legacyArchive struct {
	archive
	db   *pebble.DB
	lock *pebble.Lock
}

func openLegacyRecords(db *pebble.DB, archives []archive, opts Options) (*legacyRecords, error) {
	t := &legacyRecords{db: db}
	t.archives.Store(new([]legacyArchive))
	v, err := get(db, keyArchived)
	if err != nil {
		return nil, err
	}
	if v != nil && len(v) != 8 {
		return nil, fmt.Errorf("%w: the mark of what is archived has %d bytes", events.ErrCorrupt, len(v))
	}
	var archived uint64
	if v != nil {
		archived = binary.BigEndian.Uint64(v)
	}
	if t.last, err = lastPosition(db); err != nil {
		return nil, err
	}
	t.last = max(t.last, archived)
	for _, a := range archives {
		if a.first != t.archived()+1 || a.last > archived { // not made to the end, or one of segments
			continue
		}
		opened, err := openLegacyArchive(a, opts)
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.add(opened)
	}
	if t.archived() != archived {
		return nil, errors.Join(fmt.Errorf("%w: events %d to %d lie in none", ErrArchive, t.archived()+1, archived), t.close())
	}
	return t, nil
}

func lastPosition(db *pebble.DB) (uint64, error) {
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: eventKey(nil, 0), UpperBound: []byte(eventsEnd)})
	if err != nil {
		return 0, fmt.Errorf("event log: %w", wrapCorruption(err))
	}
	defer it.Close()
	if !it.Last() {
		return 0, wrapCorruption(it.Error())
	}
	return parseEventKey(it.Key())
}

func openLegacyArchive(a archive, opts Options) (legacyArchive, error) {
	opts.BlockCacheBytes = 4 << 20
	db, lock, err := openDB(a.dir, opts, newGuardedFS(opts.fs, slog.New(slog.DiscardHandler)), true)
	if err != nil {
		return legacyArchive{}, fmt.Errorf("%w: %w", ErrArchive, err)
	}
	return legacyArchive{a, db, lock}, nil
}

func (a legacyArchive) close() error {
	return errors.Join(wrapCorruption(a.db.Close()), a.lock.Close())
}

func (t *legacyRecords) close() (err error) {
	for _, a := range *t.archives.Load() {
		err = errors.Join(err, a.close())
	}
	return err
}

func (t *legacyRecords) add(a legacyArchive) {
	t.archives.Store(new(append(slices.Clone(*t.archives.Load()), a)))
}

// archived is the last position that is in an archive.
func (t *legacyRecords) archived() uint64 {
	if all := *t.archives.Load(); len(all) > 0 {
		return all[len(all)-1].last
	}
	return 0
}

// block is Log.block for a record of the tables.
func (t *legacyRecords) block(pos, towards uint64) (block, error) {
	if pos > t.archived() {
		// An archive is noted before its records are removed from the engine.
		if b, err := legacyBlock(t.db, pos, towards); err == nil || pos > t.archived() {
			return b, err
		}
	}
	all := *t.archives.Load()
	i, _ := slices.BinarySearchFunc(all, pos, func(a legacyArchive, pos uint64) int { return cmp.Compare(a.last, pos) })
	return legacyBlock(all[i].db, pos, min(max(towards, all[i].first), all[i].last))
}

func legacyBlock(db *pebble.DB, pos, towards uint64) (block, error) {
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: eventKey(nil, min(pos, towards)), UpperBound: eventKey(nil, max(pos, towards)+1)})
	if err != nil {
		return block{}, wrapCorruption(err)
	}
	defer it.Close()
	begin, step := it.First, it.Next
	if towards < pos {
		begin, step = it.Last, it.Prev
	}
	b, size := block{first: pos}, 0
	for more := begin(); more && size < 8*blockBytes; more = step() {
		at, err := parseEventKey(it.Key())
		if err != nil || max(at, pos)-min(at, pos) != uint64(len(b.records)) {
			break // whoever reads on finds the damage
		}
		b.first, b.records, size = min(b.first, at), append(b.records, bytes.Clone(it.Value())), size+len(it.Value())
	}
	if len(b.records) == 0 {
		return block{}, cmp.Or(wrapCorruption(it.Error()), damaged(pos, "is missing"))
	}
	if towards < pos {
		slices.Reverse(b.records)
	}
	return b, nil
}

// archiveTables moves records of the tables that are older than a time into an archive: at least so many, or all that are left.
func (l *Log) archiveLegacyRecords(ctx context.Context, before time.Time, minEvents uint64) error {
	first := l.legacy.archived() + 1
	last, err := l.lastBefore(before, first, l.legacy.last)
	if err != nil || last < first || last-first+1 < minEvents && last < l.legacy.last {
		return err
	}
	a := l.newArchive(first, last)
	opened, err := l.createTableArchive(ctx, a)
	if err != nil {
		return errors.Join(err, l.opts.fs.RemoveAll(a.dir))
	}
	l.legacy.add(opened)
	b := l.db.NewBatch()
	defer b.Close()
	err = errors.Join(
		b.Set(keyFormat, []byte(format), nil), b.Set(keyArchived, binary.BigEndian.AppendUint64(nil, last), nil),
		b.DeleteRange(eventKey(nil, 0), eventKey(nil, last+1), nil),
	)
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	return cmp.Or(wrapCorruption(err), l.disk.cause())
}

// lastBefore finds the last position in [first, last] that was appended before a time, or first-1.
func (l *Log) lastBefore(before time.Time, first, last uint64) (uint64, error) {
	for end := last + 1; first < end; {
		middle := first + (end-first)/2
		r, err := l.recordAt(middle)
		if err != nil {
			return 0, err
		}
		if r.micros < before.UnixMicro() {
			first = middle + 1
		} else {
			end = middle
		}
	}
	return first - 1, nil
}

// copyOut makes an archive of tables and reads every record in it.
func (l *Log) createTableArchive(ctx context.Context, a archive) (opened legacyArchive, err error) {
	fs := l.opts.fs
	if err := errors.Join(wrapCorruption(l.db.Flush()), makeDir(fs, l.archiveDir())); err != nil {
		return opened, err
	}
	existing, err := listArchives(fs, l.archiveDir())
	for _, other := range existing {
		if other.first == a.first { // a call that did not end has left it
			err = errors.Join(err, fs.RemoveAll(other.dir))
		}
	}
	if err != nil {
		return opened, err
	}
	span := pebble.CheckpointSpan{Start: eventKey(nil, a.first), End: eventKey(nil, a.last+1)}
	if err := l.db.Checkpoint(a.dir, pebble.WithFlushedWAL(), pebble.WithRestrictToSpans([]pebble.CheckpointSpan{span})); err != nil {
		return opened, wrapCorruption(err)
	}
	if err := syncDir(fs, l.archiveDir()); err != nil {
		return opened, err
	}
	if opened, err = openLegacyArchive(a, l.opts); err != nil {
		return opened, err
	}
	for pos := a.first; pos <= a.last; {
		b, err := legacyBlock(opened.db, pos, a.last)
		for ; err == nil && b.has(pos); pos++ {
			_, err = parseRecord(pos, b.at(pos))
		}
		if err = cmp.Or(err, l.stopError(ctx)); err != nil {
			return opened, errors.Join(err, opened.close())
		}
	}
	return opened, nil
}
