package pebblelog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

// Open opens the log in dir, creating it if necessary. Its errors include ErrLocked, ErrFormat,
// ErrArchive and events.ErrCorrupt.
func Open(dir string, opts Options) (*Log, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	wals := listWALs(opts.fs, dir)
	l, err := load(dir, opts, false)
	if err != nil {
		return nil, err
	}
	l.inherited, l.inheritedWALs = l.seq.tip.end.segment, wals
	l.writer = segmentWriter{segments: l.segments, limit: l.segmentLimit(), tip: l.seq.tip}
	l.writer.fs, l.healthChecks = vfs.WithDiskHealthChecks(l.opts.fs, stuckWrite, nil, l.disk.reportStuckWrite)
	l.seq.filter.streams, l.seq.filter.baseBudget = l.indexed.streams, l.opts.missesBeforeBloom
	l.seq.filter.missBudget = l.seq.filter.maxMissBudget()
	l.calls.Add(1)
	go l.compactLoop()
	go l.commitLoop()
	go l.failPendingCallbacks()
	if opts.ArchiveAfter > 0 {
		l.calls.Add(1)
		go l.archiveLoop()
	}
	return l, nil
}

// load opens and recovers a log so that it can be read. It does not start the committer.
func load(dir string, opts Options, readOnly bool) (_ *Log, err error) {
	l := &Log{
		dir: dir, disk: newGuardedFS(opts.fs, opts.Logger), log: opts.Logger, opts: opts,
		committerDone: make(chan struct{}), done: make(chan struct{}), indexGrew: make(chan struct{}, 1),
	}
	if l.db, l.lock, err = openDB(dir, opts, l.disk, readOnly); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.closeFiles(), l.lock.Close())
		}
	}()
	if err := l.checkFormat(readOnly); err != nil {
		return nil, err
	}
	archives, err := listArchives(opts.fs, l.archiveDir())
	if err != nil {
		return nil, err
	}
	if l.legacy, err = openLegacyRecords(l.db, archives, opts); err != nil {
		return nil, err
	}
	if l.segments, err = findSegments(opts.fs, dir, archives); err != nil {
		return nil, err
	}
	l.indexed.last = l.legacy.last
	state, err := get(l.db, keyIndexed)
	if state != nil {
		l.indexed, err = parseIndexState(state)
	}
	if err != nil {
		return nil, err
	}
	l.blocks.indexedUpTo = l.indexed.last
	l.seq.init(l.indexed.tip)
	return l, l.recover(readOnly)
}

func (l *Log) closeFiles() (err error) {
	l.iterators.expire()
	if l.segments != nil {
		l.segments.close()
	}
	if l.legacy != nil {
		err = l.legacy.close()
	}
	return errors.Join(err, l.db.Close())
}

// openDB locks the directory and opens Pebble.
func openDB(dir string, opts Options, d *guardedFS, readOnly bool) (*pebble.DB, *pebble.Lock, error) {
	if !readOnly {
		if err := d.MkdirAll(dir, 0o700); err != nil {
			return nil, nil, fmt.Errorf("event log: %w", err)
		}
	}
	lock, err := pebble.LockDirectory(dir, d)
	if err != nil {
		if _, serr := d.Stat(dir); serr != nil {
			return nil, nil, fmt.Errorf("event log: %w", serr)
		}
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrLocked, dir, err)
	}
	cache := pebble.NewCache(opts.BlockCacheBytes)
	defer cache.Unref()
	po := opts.pebble(d, cache)
	po.Lock = lock
	po.ReadOnly = readOnly
	po.ErrorIfNotExists = readOnly
	db, err := d.OpenDB(dir, po)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("event log: %w", wrapCorruption(err)), lock.Close())
	}
	if err := d.Cause(); err != nil && !readOnly { // A write failed, and guardedFS hid the error from Pebble.
		return nil, nil, errors.Join(fmt.Errorf("%w: %w", events.ErrUnavailable, err), db.Close(), lock.Close())
	}
	return db, lock, nil
}

// checkFormat returns ErrFormat unless the database has a known format. If the database is empty
// and writable, it writes the format key.
func (l *Log) checkFormat(readOnly bool) error {
	v, err := get(l.db, keyFormat)
	l.upgraded = string(v) == format
	switch {
	case err != nil:
		return err
	case l.upgraded || slices.Contains(olderFormats, string(v)):
		return nil
	case readOnly:
		return ErrFormat
	}
	if err := eachKey(l.db, "", keysEnd, func(_, _ []byte) error { return ErrFormat }); err != nil {
		return err
	}
	return l.upgrade()
}

// upgrade marks the log as having the current format, which older releases refuse to open. It runs
// before the first write, so a log that is only read keeps its format.
func (l *Log) upgrade() error {
	if l.upgraded {
		return nil
	}
	l.upgraded = true
	if err := l.db.Set(keyFormat, []byte(format), pebble.Sync); err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	return l.disk.Cause()
}

// get returns a copy of the key's value, or nil if the key does not exist.
func get(db *pebble.DB, key []byte) ([]byte, error) {
	v, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("event log: %w", wrapCorruption(err))
	}
	defer closer.Close()
	return append([]byte{}, v...), nil
}
