package pebblelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events/internal/guardedfs"
)

// purgedFile, in summaryDir, exists once no Pebble file of the log or its archives holds a blob's content.
const purgedFile = "index-has-no-content"

// purgeLegacyBlobs moves the blobs that formats 1 and 2 stored in Pebble into segments, and removes
// all traces of them from Pebble's files. Hashes are spread over all tables, so removing a few blobs
// from Pebble would rewrite as much as this does, but on every erasure. It also runs if no such blob
// is indexed, because tables may still hold removed or replaced ones. m.mu must be held.
func (m *maintainer) purgeLegacyBlobs(ctx context.Context) error {
	marker := filepath.Join(m.summaries.dir, purgedFile)
	if _, err := m.opts.fs.Stat(marker); err == nil {
		return nil
	}
	ctx, cancel := m.life.disk.untilFailure(ctx)
	defer cancel()
	// Releases that store content in Pebble refuse the current format.
	if err := m.index.db.Set(keyFormat, m.index.format(), pebble.Sync); err != nil {
		return err
	}
	err := eachKey(m.index.db, blobPrefix, blobsEnd, func(k, v []byte) error {
		b, err := parseBlobEntry(k, v)
		if err != nil || b.inline == nil {
			return cmp.Or(err, m.life.stopError(ctx))
		}
		return m.seq.moveToSegment(ctx, b.sum)
	})
	if err == nil {
		err = m.seq.flushIndex(ctx)
	}
	if err == nil {
		err = m.purgeDB(ctx, m.index.db, &m.life.calls, m.dir, m.inheritedWALs)
	}
	if err != nil {
		return fmt.Errorf("content may remain in the index in %s: %w", m.dir, cmp.Or(m.life.writeError(), err))
	}
	if err := m.purgeLegacyArchives(ctx); err != nil {
		return err
	}
	return m.summaries.writeFile(marker, nil)
}

// moveToSegment writes a blob to the log if its newest version is still in Pebble.
//
// The blob may have been removed since the caller listed it, and writing it would then bring it
// back. It is therefore looked up again with the lock held.
func (seq *sequencer) moveToSegment(ctx context.Context, sum [32]byte) error {
	if err := seq.lockForWrite(ctx); err != nil {
		return err
	}
	defer seq.unlockAndWake()
	if seq.blob(sum) != nil {
		return nil
	}
	b, err := seq.index.blob(sum)
	if b.inline != nil {
		seq.writeBlob(sum, b.micros, b.inline)
	}
	return err
}

// flushIndex returns when Pebble has the index changes of all earlier writes.
func (seq *sequencer) flushIndex(ctx context.Context) error {
	var indexed <-chan struct{}
	err := seq.runWrite(ctx, nil, func() error {
		seq.open.flush = true
		indexed = seq.active.indexed
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case <-indexed:
	case <-ctx.Done():
		return ctx.Err()
	}
	return seq.life.writeError()
}

// purgeDB compacts the blob keys of a database, which drops their old values, and waits until Pebble
// has deleted the replaced tables and the given write-ahead logs. See compactRange for running.
func (m *maintainer) purgeDB(
	ctx context.Context, db *pebble.DB, running *sync.WaitGroup, dir string, wals []string,
) error {
	// Old values may also be in a memtable and its write-ahead log, which Pebble keeps until the
	// memtable is flushed.
	flushed, err := db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := compactRange(ctx, db, running, blobPrefix, blobsEnd); err != nil {
		return wrapCorruption(err)
	}
	// Pebble keeps the replaced tables for as long as a pooled iterator can read them.
	m.index.iterators.expire()
	old, err := m.opts.fs.List(dir)
	old = slices.DeleteFunc(old, func(name string) bool {
		return !strings.HasSuffix(name, guardedfs.TableSuffix) && !slices.Contains(wals, name)
	})
	for deadline := time.Now().Add(obsoleteTimeout); err == nil; time.Sleep(obsoletePoll) {
		if old, err = m.obsolete(db, dir, old); err == nil && len(old) == 0 {
			return cmp.Or(syncDir(m.opts.fs, dir), m.life.writeError())
		}
		if err = cmp.Or(err, m.life.writeError(), ctx.Err()); err == nil && time.Now().After(deadline) {
			err = fmt.Errorf("the obsolete file %s has not been deleted", old[0])
		}
	}
	return err
}

// Pebble deletes a table in the background once no iterator uses it, and cannot be waited for.
const (
	obsoletePoll    = 10 * time.Millisecond
	obsoleteTimeout = time.Minute
)

// obsolete returns those of the named files that exist and are not tables of the database.
func (m *maintainer) obsolete(db *pebble.DB, dir string, names []string) ([]string, error) {
	levels, err := db.SSTables()
	if err != nil {
		return nil, err
	}
	present, err := m.opts.fs.List(dir)
	unused := map[string]bool{}
	for _, name := range present {
		unused[name] = true
	}
	for _, table := range slices.Concat(levels...) {
		delete(unused, table.BackingSSTNum.String()+guardedfs.TableSuffix)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !unused[name] }), err
}

// listWALs returns the write-ahead logs in a directory. Pebble does not reuse those that exist when it
// opens a database, but deletes them.
func listWALs(fs vfs.FS, dir string) []string {
	names, _ := fs.List(dir) // Opening the database reports the same error, or creates the directory.
	return slices.DeleteFunc(names, func(name string) bool { return !guardedfs.IsWAL(name) })
}

// purgeLegacyArchives removes the blobs that archives of legacy records have. Such an archive is a
// checkpoint of whole tables, so it may hold any key.
func (m *maintainer) purgeLegacyArchives(ctx context.Context) error {
	listed, err := listArchives(m.opts.fs, m.archiveDir())
	for _, a := range listed {
		if a.last > m.legacy.archived() && a.last <= m.legacy.last { // An interrupted Archive left it behind.
			err = errors.Join(err, m.opts.fs.RemoveAll(a.dir), syncDir(m.opts.fs, m.archiveDir()))
		}
	}
	for _, a := range *m.legacy.archives.Load() {
		if failure := m.purgeLegacyArchive(ctx, a); failure != nil && err == nil {
			err = fmt.Errorf("content may remain in the archive %s, which must be writable: %w", a.dir, failure)
		}
	}
	return err
}

// purgeLegacyArchive briefly opens an archive for writing. Reads of the archive wait meanwhile.
func (m *maintainer) purgeLegacyArchive(ctx context.Context, a *legacyArchive) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	err := a.close()
	if err == nil {
		err = m.dropBlobKeys(ctx, a.dir)
	}
	return errors.Join(err, a.open(m.opts))
}

// dropBlobKeys removes all blob keys from the closed legacy archive in dir. It uses a guardedFS of
// its own, so that a failure of the archive's disk does not fail the log.
func (m *maintainer) dropBlobKeys(ctx context.Context, dir string) error {
	disk := newGuardedFS(m.opts.fs, slog.New(slog.DiscardHandler))
	wals := listWALs(m.opts.fs, dir)
	opts := m.opts
	opts.BlockCacheBytes = legacyArchiveCache
	opts.manualCompactions = true
	db, lock, err := openDB(dir, opts, disk, false)
	if err != nil {
		return err
	}
	ctx, cancel := disk.untilFailure(ctx)
	defer cancel()
	if err = db.DeleteRange([]byte(blobPrefix), []byte(blobsEnd), pebble.Sync); err == nil {
		var running sync.WaitGroup
		err = m.purgeDB(ctx, db, &running, dir, wals)
		running.Wait()
	}
	return errors.Join(cmp.Or(disk.Cause(), err), db.Close(), lock.Close())
}

// untilFailure returns a context that is also cancelled when the disk fails, after which Pebble would
// retry a flush or compaction for ever.
func (d *guardedFS) untilFailure(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-d.Failed():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
