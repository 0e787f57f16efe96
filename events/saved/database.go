package saved

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/RaduBerinde/btreemap"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events/internal/guardedfs"
)

// headerKey is the key of a table's header. It precedes the keys of all rows.
const headerKey = "#"

// A database holds the saved rows of a table. After its first failed write it can only be read, and its files stay
// as a crash would have left them.
type database struct {
	*pebble.DB
	fs       *guardedfs.FS
	readOnly bool
	damaged  atomic.Bool // whether Pebble has found a damaged file, possibly during a compaction
}

func openDatabase(fs vfs.FS, dir string, lock *pebble.Lock, readOnly bool) (*database, error) {
	d := &database{fs: guardedfs.New(fs, func(error) {}), readOnly: readOnly}
	o := &pebble.Options{
		FS:                          d.fs,
		Lock:                        lock,
		ReadOnly:                    readOnly,
		FormatMajorVersion:          pebble.FormatNewest,
		DisableWAL:                  true, // Each save is one batch, and is flushed at once.
		CacheSize:                   32 << 20,
		MemTableSize:                256 << 10, // A larger batch is flushed without being copied into a write buffer.
		MemTableStopWritesThreshold: 1 << 20,   // After a failed flush, a stalled write would never continue.
		L0CompactionThreshold:       24,        // The keys are random, so each compaction rewrites the whole base level.
		L0StopWritesThreshold:       1 << 20,   // After a failed compaction, a stalled write would never continue.
		LBaseMaxBytes:               128 << 20,
		MaxManifestFileSize:         64 << 10, // Open reads the whole manifest.
		Logger:                      d,
		EventListener: &pebble.EventListener{
			BackgroundError: d.fs.BackgroundError,
			DataCorruption:  func(pebble.DataCorruptionInfo) { d.damaged.Store(true) },
		},
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.TargetFileSizes[i] = 4 << 20 // A lookup loads the whole filter of a file.
	}
	// With the default of 0.1, most saves during a large deletion would be compacted into the whole table at once.
	o.Experimental.TombstoneDenseCompactionThreshold = 0.5
	// The rows consist mostly of hashes.
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	db, err := d.fs.OpenDB(dir, o)
	if err != nil {
		return nil, err
	}
	d.DB = db
	return d, nil
}

func (d *database) writable() bool { return !d.readOnly && d.fs.Cause() == nil }

// write makes the unsaved rows and their header durable. If it fails, the files have either all of them or none.
func (d *database) write(r *Rows, h header) error {
	if err := d.fs.Cause(); err != nil {
		return err
	}
	if r.unsavedBytes >= math.MaxInt32 { // Pebble panics if a batch is too large.
		return fmt.Errorf("%d bytes of changes are too many for one write", r.unsavedBytes)
	}
	batch := d.NewBatchWithSize(r.unsavedBytes)
	defer batch.Close()
	err := batch.Set([]byte(headerKey), h.encode(), nil)
	for key, c := range r.unsaved.Ascend(btreemap.Min[string](), btreemap.Max[string]()) {
		if c.deleted {
			err = errors.Join(err, batch.Delete([]byte(key), nil))
		} else {
			err = errors.Join(err, batch.Set([]byte(key), []byte(c.value), nil))
		}
	}
	if err != nil {
		return err
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	flushed, err := d.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-d.fs.Failed():
	}
	return d.fs.Cause()
}

// Infof discards Pebble's informational messages.
func (d *database) Infof(string, ...any) {}

// Errorf discards Pebble's error messages, because the errors also reach the calls that they affect.
func (d *database) Errorf(string, ...any) {}

// Fatalf ends all writes. Pebble's default logger would exit the process.
func (d *database) Fatalf(format string, args ...any) { d.fs.Fail(fmt.Errorf(format, args...)) }
