package pebblelog

import (
	"errors"
	"log/slog"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configures a Log. The zero value suits most uses.
type Options struct {
	// BlockCacheBytes is the size of the index's read cache, including its write buffers. The
	// default is 32 MiB.
	BlockCacheBytes int64
	// MemTableBytes is the size of one write buffer of the index. Up to three exist at a time. The
	// default is 8 MiB.
	MemTableBytes int
	// ArchiveAfter is the age after which events are archived automatically, in large batches. The
	// default, 0, disables automatic archiving.
	ArchiveAfter time.Duration
	// Logger receives reports of stalls, corruption and the failure that stops the log. The default
	// is slog.Default().
	Logger *slog.Logger

	fs               vfs.FS        // file system; tests inject faults here
	archiveEvery     time.Duration // interval between checks for old events
	retireDelay      time.Duration // see the constant of that name
	archiveMinEvents uint64        // minimum number of events in an automatic archive

	// When a group has groupEvents events or groupBytes bytes, further writes wait for the next one.
	groupEvents, groupBytes int
	// generationEntries is the number of records, streams and blobs at which a generation is flushed.
	generationEntries int
	// lingerFrom is the average number of calls per group from which a commit briefly waits for more.
	lingerFrom        int
	maxUnpurged       int    // the constant of that name
	missesBeforeBloom uint64 // lookups of new streams after which a small log builds its Bloom filters
	segmentBytes      int    // size after which a new segment is started
	manualCompactions bool   // whether Pebble compacts only on request
}

// Validate returns an error if an option is out of range.
func (o Options) Validate() error {
	if o.ArchiveAfter < 0 {
		return errors.New("event log: the age of events to archive must not be negative")
	}
	if o.BlockCacheBytes < 0 || o.MemTableBytes < 0 {
		return errors.New("event log: the block cache and write buffer sizes must not be negative")
	}
	if o.MemTableBytes > 1<<30 {
		return errors.New("event log: write buffer must not exceed 1 GiB")
	}
	return nil
}

func (o Options) withDefaults() Options {
	setDefault(&o.BlockCacheBytes, 32<<20)
	setDefault(&o.MemTableBytes, 8<<20)
	o.MemTableBytes = max(o.MemTableBytes, 16<<10)
	setDefault(&o.generationEntries, 32<<10)
	setDefault(&o.lingerFrom, 128)
	setDefault(&o.maxUnpurged, maxUnpurged)
	setDefault(&o.missesBeforeBloom, 4096)
	setDefault(&o.segmentBytes, 64<<20)
	setDefault(&o.groupEvents, maxGroupEvents)
	setDefault(&o.groupBytes, maxGroupBytes)
	setDefault(&o.retireDelay, retireDelay)
	setDefault(&o.archiveEvery, time.Hour)
	setDefault(&o.archiveMinEvents, 20_000_000)
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.fs == nil {
		o.fs = vfs.Default
	}
	return o
}

func setDefault[T int | int64 | uint64 | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

// pebble returns the options for Pebble. Keys are mostly hashes, which compress poorly, so it
// selects the fastest compression. Pebble's Bloom filters serve the lookups of blob keys.
func (o Options) pebble(d *guardedFS, cache *pebble.Cache) *pebble.Options {
	po := &pebble.Options{
		FS:                          d,
		Cache:                       cache,
		Comparer:                    pebble.DefaultComparer,
		FormatMajorVersion:          pebble.FormatNewest,
		MemTableSize:                uint64(o.MemTableBytes),
		MemTableStopWritesThreshold: 3,
		L0CompactionThreshold:       32, // Level 0 is rarely read, and fewer, larger compactions write less.
		L0StopWritesThreshold:       60,
		MaxManifestFileSize:         64 << 10, // Open reads the whole manifest.
		LBaseMaxBytes:               32 << 20,
		CompactionConcurrencyRange:  func() (int, int) { return 1, max(1, runtime.GOMAXPROCS(0)/2) },
		DisableAutomaticCompactions: o.manualCompactions,
		Logger:                      d,
		EventListener:               d.listener(),
	}
	po.WithFSDefaults() // This enables the health checks without which Pebble never reports a slow disk.
	for i := range po.Levels {
		po.Levels[i].BlockSize = 8 << 10
		po.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		po.Levels[i].FilterType = pebble.TableFilter
	}
	po.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	// Only the keys of blobs are deleted in numbers, and only a sweep scans them. Compacting tombstones early would
	// rewrite all of those keys several times for each round of an erasure.
	po.Experimental.TombstoneDenseCompactionThreshold = -1
	po.Experimental.SpanPolicyFunc = func(key []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{}, keyRangeEnd(key), nil
	}
	return po
}
