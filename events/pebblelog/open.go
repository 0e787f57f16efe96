package pebblelog

import (
	"errors"
	"fmt"
	"path/filepath"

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
	// Pebble creates a new write-ahead log when it opens, so the inherited ones are listed first.
	wals := listWALs(opts.fs, dir)
	l, err := load(dir, opts, false)
	if err != nil {
		return nil, err
	}
	l.files.inheritedWALs = wals
	writer := segmentWriter{segments: l.segments, limit: l.segmentLimit(), tip: l.seq.tip}
	writer.fs, l.healthChecks = vfs.WithDiskHealthChecks(opts.fs, stuckWrite, nil, l.life.disk.reportStuckWrite)
	l.committer = &committer{
		life:   l.life,
		index:  l.index,
		seq:    l.seq,
		tails:  &l.tails,
		writer: writer,
		done:   make(chan struct{}),
	}
	l.seq.filter.startCountingMisses(l.index.state.streams, opts.missesBeforeBloom)
	l.life.calls.Add(2)
	go l.index.compactLoop()
	go l.files.retireLoop()
	go l.committer.run()
	go l.committer.failPendingCallbacks()
	if opts.ArchiveAfter > 0 {
		l.life.calls.Add(1)
		go l.files.archiveLoop()
	}
	return l, nil
}

// load opens and recovers a log so that it can be read. It does not start the committer.
func load(dir string, opts Options, readOnly bool) (_ *Log, err error) {
	life := &lifecycle{disk: newGuardedFS(opts.fs, opts.Logger), done: make(chan struct{})}
	db, lock, err := openDB(dir, opts, life.disk, readOnly)
	if err != nil {
		return nil, err
	}
	index := &diskIndex{db: db, life: life, log: opts.Logger, grew: make(chan struct{}, 1)}
	l := &Log{dir: dir, opts: opts, lock: lock, life: life, index: index}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.closeFiles(), l.lock.Close())
		}
	}()
	if err := l.index.checkFormat(readOnly); err != nil {
		return nil, err
	}
	archives, err := listArchives(opts.fs, filepath.Join(dir, archiveDir))
	if err != nil {
		return nil, err
	}
	l.legacy, err = openLegacyRecords(l.index.db, archives, opts)
	if err != nil {
		return nil, err
	}
	l.segments, err = findSegments(opts.fs, dir, archives)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(index.loadState(l.legacy.last), l.segments.loadRetired(index)); err != nil {
		return nil, err
	}
	l.records = &recordReader{life: life, index: index, legacy: l.legacy, segments: l.segments}
	l.seq = newSequencer(opts, life, index, l.records)
	if err := l.recover(readOnly); err != nil {
		return nil, err
	}
	// A reader of an interrupted drop sees the log as it was before, followed by the announcement.
	if !readOnly {
		if err := l.finishPendingDrop(); err != nil {
			return nil, err
		}
	}
	l.files = l.newMaintainer()
	return l, nil
}

// newMaintainer returns the maintainer of a log that has been recovered and not yet written.
func (l *Log) newMaintainer() *maintainer {
	return &maintainer{
		dir:       l.dir,
		opts:      l.opts,
		life:      l.life,
		index:     l.index,
		legacy:    l.legacy,
		segments:  l.segments,
		records:   l.records,
		seq:       l.seq,
		uses:      map[uint32]*segmentUse{},
		inherited: l.seq.tip.end.segment,
		summaries: summaryCache{
			dir:      filepath.Join(l.dir, summaryDir),
			life:     l.life,
			segments: l.segments,
			log:      l.opts.Logger,
		},
	}
}

// closeFiles closes what load has opened so far, except the directory's lock. Pebble reports an open
// iterator as a leak, so the pooled ones are closed first.
func (l *Log) closeFiles() (err error) {
	l.index.iterators.expire()
	if l.segments != nil {
		l.segments.close()
	}
	if l.legacy != nil {
		err = l.legacy.close()
	}
	return errors.Join(err, l.index.db.Close())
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
