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

// Options tune a log. The zero value is right for most.
type Options struct {
	// BlockCacheBytes is the read cache of the index, its write buffers included. Default: 32 MiB.
	BlockCacheBytes int64
	// MemTableBytes is the write buffer of the index; up to three exist at a time. Default: 8 MiB.
	MemTableBytes int
	// ArchiveAfter moves events that are older into archives now and then, many at a time. Default: 0, never.
	ArchiveAfter time.Duration
	// Logger hears of stalls, damage and the failure that stops the log. Default: slog.Default().
	Logger *slog.Logger

	fs               vfs.FS        // the disk; tests inject faults here
	archiveEvery     time.Duration // how often it looks for old events
	archiveMinEvents uint64        // how many make an archive

	groupEvents, groupBytes int    // after which appenders wait for the next group
	generationEntries       int    // records, streams and blobs after which the engine is told of them
	lingerFrom              int    // calls in recent groups from which on a commit waits for company
	missesBeforeBloom       uint64 // of new streams, after which a small log makes its filters
	segmentBytes            int    // after which a segment ends
}

// Validate refuses settings out of range.
func (o Options) Validate() error {
	if o.ArchiveAfter < 0 {
		return errors.New("event log: the age of events to archive must not be negative")
	}
	if o.BlockCacheBytes < 0 || o.MemTableBytes < 0 {
		return errors.New("event log: sizes must not be negative")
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
	setDefault(&o.missesBeforeBloom, 4096)
	setDefault(&o.segmentBytes, 64<<20)
	setDefault(&o.groupEvents, maxGroupEvents)
	setDefault(&o.groupBytes, maxGroupBytes)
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

// pebble is the engine's part of the options. Keys are mostly hashes, which are not worth a slow compression; the filters are
// for those of blobs.
func (o Options) pebble(d *guardedFS, cache *pebble.Cache) *pebble.Options {
	po := &pebble.Options{
		FS:                          d,
		Cache:                       cache,
		Comparer:                    pebble.DefaultComparer,
		FormatMajorVersion:          pebble.FormatNewest,
		MemTableSize:                uint64(o.MemTableBytes),
		MemTableStopWritesThreshold: 3,
		L0CompactionThreshold:       32, // hardly anybody reads there: fewer, larger merges write less
		L0StopWritesThreshold:       60,
		MaxManifestFileSize:         64 << 10, // a start reads all of it
		LBaseMaxBytes:               32 << 20,
		CompactionConcurrencyRange:  func() (int, int) { return 1, max(1, runtime.GOMAXPROCS(0)/2) },
		Logger:                      d,
		EventListener:               d.listener(),
	}
	po.WithFSDefaults() // watches the disk: without that the engine never tells of a slow one
	for i := range po.Levels {
		po.Levels[i].BlockSize = 8 << 10
		po.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		po.Levels[i].FilterType = pebble.TableFilter
	}
	po.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	po.Experimental.SpanPolicyFunc = func(key []byte) (pebble.SpanPolicy, []byte, error) { return pebble.SpanPolicy{}, keyRangeEnd(key), nil }
	return po
}
