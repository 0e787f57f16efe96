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
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// legacyRecords reads the records that formats 1 and 2 stored in Pebble, keyed by position. They
// are read in place, so an upgrade rewrites nothing. Their archives are Pebble databases too.
type legacyRecords struct {
	db   *pebble.DB
	last uint64 // position of the last legacy record; later records are in segments
	// archives cover the positions from 1 to archived(), in order and without gaps.
	archives atomic.Pointer[[]*legacyArchive]
}

// A legacyArchive is an archive of legacy records: a Pebble database that is open for reading.
type legacyArchive struct {
	archive
	mu   sync.RWMutex // read-locked to use db, and locked while purgeLegacyArchive replaces it
	db   *pebble.DB   // nil if it could not be opened again
	lock *pebble.Lock
}

// legacyArchiveCache is the size of the read cache of a legacyArchive, in bytes.
const legacyArchiveCache = 4 << 20

// openLegacyRecords opens the legacy records of db and their archives. An archive counts only once
// keyArchived covers it. Any other one was left by an interrupted call, and db still has its
// records.
func openLegacyRecords(db *pebble.DB, archives []archive, opts Options) (*legacyRecords, error) {
	t := &legacyRecords{db: db}
	t.archives.Store(new([]*legacyArchive))
	v, err := get(db, keyArchived)
	if err != nil {
		return nil, err
	}
	if v != nil && len(v) != 8 {
		return nil, fmt.Errorf("%w: the last archived position has %d bytes instead of 8", events.ErrCorrupt, len(v))
	}
	var archived uint64
	if v != nil {
		archived = binary.BigEndian.Uint64(v)
	}
	t.last, err = lastPosition(db)
	if err != nil {
		return nil, err
	}
	t.last = max(t.last, archived)
	for _, a := range archives {
		if a.first != t.archived()+1 || a.last > archived { // This archive is incomplete or holds segments.
			continue
		}
		opened, err := openLegacyArchive(a, opts)
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.add(opened)
	}
	if t.archived() != archived {
		return nil, errors.Join(fmt.Errorf("%w: no archive holds events %d to %d", ErrArchive, t.archived()+1, archived),
			t.close())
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

func openLegacyArchive(a archive, opts Options) (*legacyArchive, error) {
	opened := &legacyArchive{archive: a}
	return opened, opened.open(opts)
}

func (a *legacyArchive) open(opts Options) (err error) {
	opts.BlockCacheBytes = legacyArchiveCache
	a.db, a.lock, err = openDB(a.dir, opts, newGuardedFS(opts.fs, slog.New(slog.DiscardHandler)), true)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrArchive, err)
	}
	return nil
}

func (a *legacyArchive) close() error {
	db := a.db
	a.db = nil
	if db == nil {
		return nil
	}
	return errors.Join(wrapCorruption(db.Close()), a.lock.Close())
}

func (a *legacyArchive) block(pos, towards uint64) (block, error) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if a.db == nil {
		return block{}, fmt.Errorf("%w: %s could not be opened again after an erasure", ErrArchive, a.dir)
	}
	return legacyBlock(a.db, pos, min(max(towards, a.first), a.last))
}

func (t *legacyRecords) close() (err error) {
	for _, a := range *t.archives.Load() {
		err = errors.Join(err, a.close())
	}
	return err
}

// add registers an archive. Readers use the list without a lock, so it is replaced and never
// modified. After Open, the caller must hold maintainer.mu.
func (t *legacyRecords) add(a *legacyArchive) {
	t.archives.Store(new(append(slices.Clone(*t.archives.Load()), a)))
}

// archived returns the position of the last archived legacy record.
func (t *legacyRecords) archived() uint64 {
	if all := *t.archives.Load(); len(all) > 0 {
		return all[len(all)-1].last
	}
	return 0
}

// block implements recordReader.block for a legacy record.
func (t *legacyRecords) block(pos, towards uint64) (block, error) {
	if pos > t.archived() {
		// An archive is registered before its records are deleted from the main database. After a
		// failed read, t.archived therefore shows whether the record has just moved to an archive.
		if b, err := legacyBlock(t.db, pos, towards); err == nil || pos > t.archived() {
			return b, err
		}
	}
	all := *t.archives.Load()
	i, _ := slices.BinarySearchFunc(all, pos, func(a *legacyArchive, pos uint64) int { return cmp.Compare(a.last, pos) })
	return all[i].block(pos, towards)
}

// legacyBlock reads consecutive legacy records from pos in the direction of towards, up to a size
// limit. The result includes pos, and is in ascending order.
func legacyBlock(db *pebble.DB, pos, towards uint64) (block, error) {
	it, err := db.NewIter(&pebble.IterOptions{
		LowerBound: eventKey(nil, min(pos, towards)),
		UpperBound: eventKey(nil, max(pos, towards)+1),
	})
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
		distance := max(at, pos) - min(at, pos)
		if err != nil || distance != uint64(len(b.records)) {
			break // The next read reaches the corrupt key and reports it.
		}
		b.first = min(b.first, at)
		b.records = append(b.records, bytes.Clone(it.Value()))
		size += len(it.Value())
	}
	if len(b.records) == 0 {
		return block{}, cmp.Or(wrapCorruption(it.Error()), damaged(pos, "is missing"))
	}
	if towards < pos {
		slices.Reverse(b.records)
	}
	return b, nil
}

// archiveLegacyRecords moves the legacy records that are older than before into an archive. It does
// so only if there are at least minEvents of them or they are all that remain.
func (m *maintainer) archiveLegacyRecords(ctx context.Context, before time.Time, minEvents uint64) error {
	first := m.legacy.archived() + 1
	last, err := m.records.lastBefore(before, first, m.legacy.last)
	if err != nil || last < first {
		return err
	}
	// No legacy records are added, so the last ones would never reach minEvents.
	takesAll := last >= m.legacy.last
	if last-first+1 < minEvents && !takesAll {
		return nil
	}
	a := m.newArchive(first, last)
	opened, err := m.createLegacyArchive(ctx, a)
	if err != nil {
		return errors.Join(err, m.opts.fs.RemoveAll(a.dir))
	}
	// Readers must know the archive before its records leave the main database. The batch then
	// commits the archive and deletes the records atomically.
	m.legacy.add(opened)
	b := m.index.db.NewBatch()
	defer b.Close()
	err = errors.Join(
		b.Set(keyFormat, m.index.format(), nil), b.Set(keyArchived, binary.BigEndian.AppendUint64(nil, last), nil),
		b.DeleteRange(eventKey(nil, 0), eventKey(nil, last+1), nil),
	)
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	return cmp.Or(wrapCorruption(err), m.life.disk.Cause())
}

// createLegacyArchive creates an archive of legacy records as a Pebble checkpoint and verifies every
// record in it.
func (m *maintainer) createLegacyArchive(ctx context.Context, a archive) (opened *legacyArchive, err error) {
	fs := m.opts.fs
	if err := errors.Join(wrapCorruption(m.index.db.Flush()), makeDir(fs, m.archiveDir())); err != nil {
		return opened, err
	}
	existing, err := listArchives(fs, m.archiveDir())
	for _, other := range existing {
		if other.first == a.first { // An interrupted call left this archive behind.
			err = errors.Join(err, fs.RemoveAll(other.dir))
		}
	}
	if err != nil {
		return opened, err
	}
	span := pebble.CheckpointSpan{Start: eventKey(nil, a.first), End: eventKey(nil, a.last+1)}
	if err := m.index.db.Checkpoint(a.dir, pebble.WithFlushedWAL(),
		pebble.WithRestrictToSpans([]pebble.CheckpointSpan{span})); err != nil {
		return opened, wrapCorruption(err)
	}
	if err := syncDir(fs, m.archiveDir()); err != nil {
		return opened, err
	}
	if opened, err = openLegacyArchive(a, m.opts); err != nil {
		return opened, err
	}
	for pos := a.first; pos <= a.last; {
		b, err := legacyBlock(opened.db, pos, a.last)
		for ; err == nil && b.has(pos); pos++ {
			_, err = parseRecord(pos, b.at(pos))
		}
		if err = cmp.Or(err, m.life.stopError(ctx)); err != nil {
			return opened, errors.Join(err, opened.close())
		}
	}
	return opened, nil
}
