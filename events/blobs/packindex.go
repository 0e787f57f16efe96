package blobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

// packEvent is the type of the events in events.PackStream. It begins with "$" because they are not facts: projections,
// audits and copies of the log pass over them. An event's data is the pack's ID followed by the hashes of its blobs.
const packEvent = "$ShardyPack1"

// A packIndex finds the packs that were written with a blob. It is a projection of events.PackStream, and is rebuilt if it is
// lost or belongs to another log. It does not learn of removals, so a pack that it names may lack the blob.
type packIndex struct {
	log events.Log
	dir string // empty for an index in memory

	reads    atomic.Uint64 // the number of times that catchUp has begun to read the stream
	verified atomic.Bool   // whether the stored index has been compared with the log
	updating chan struct{} // holds a token while the index is changed; guards next and lastRead
	next     uint64        // the first revision that is not indexed
	lastRead uint64        // the value of reads for the last read that reached the end

	mu     sync.RWMutex // held for writing to set the fields below, and for reading to use db
	db     *pebble.DB   // nil while the log has no pack; its keys are cursorKey, a packID, and a hash followed by a packID
	closed bool
}

// cursorKey holds the events.Bookmark of the last event that is indexed.
var cursorKey = []byte("cursor")

func newPackIndex(log events.Log, dir string) *packIndex {
	return &packIndex{log: log, dir: dir, updating: make(chan struct{}, 1)}
}

// packsOf returns up to limit packs that were written with a blob, newest first. It may miss the packs that other
// processes have written since the last catchUp.
func (x *packIndex) packsOf(ctx context.Context, sum [32]byte, limit int) (ids []packID, err error) {
	if !x.verified.Load() {
		if err := x.update(ctx, func() error { return nil }); err != nil {
			return nil, err
		}
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.db == nil {
		return nil, nil
	}
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: sum[:], UpperBound: append(sum[:], 0xff)}) // No ID begins with 0xff.
	if err != nil {
		return nil, x.failure(err)
	}
	for ok := it.Last(); ok && len(ids) < limit; ok = it.Prev() {
		ids = append(ids, packID(it.Key()[len(sum):]))
	}
	return ids, x.failure(it.Close())
}

// unknown returns those of the given packs that are not indexed. It reuses their slice.
func (x *packIndex) unknown(ids []packID) ([]packID, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.db == nil {
		return ids, nil
	}
	it, err := x.db.NewIter(nil)
	if err != nil {
		return nil, x.failure(err)
	}
	ids = slices.DeleteFunc(ids, func(id packID) bool { return it.SeekGE(id[:]) && string(it.Key()) == string(id[:]) })
	return ids, x.failure(it.Close())
}

// add announces a pack that is durable in the bucket, and indexes it.
func (x *packIndex) add(ctx context.Context, id packID, blobs []packedBlob) error {
	d := events.Draft{ID: events.NewCommandID(id[:]).Event(0), Type: packEvent, Data: slices.Clone(id[:])}
	for _, b := range blobs {
		d.Data = append(d.Data, b.sum[:]...)
	}
	at, err := x.log.Append(ctx, events.PackStream, events.Any, d)
	if err != nil {
		return err
	}
	return x.update(ctx, func() error {
		switch {
		case at.Rev < x.next:
			return nil
		case at.Rev == x.next:
			return x.apply(events.Record{Draft: d, Stream: events.PackStream, Rev: at.Rev})
		}
		return x.readStream(ctx)
	})
}

// catchUp indexes all packs that were announced before the call. Concurrent calls share a read of the log.
func (x *packIndex) catchUp(ctx context.Context) error {
	before := x.reads.Load()
	return x.update(ctx, func() error {
		if x.lastRead > before {
			return nil
		}
		return x.readStream(ctx)
	})
}

func (x *packIndex) readStream(ctx context.Context) error {
	read := x.reads.Add(1)
	for r, err := range x.log.Read(ctx, events.PackStream, events.Span{From: x.next}) {
		if errors.Is(err, events.ErrNotFound) {
			break
		}
		if err == nil {
			err = x.apply(r)
		}
		if err != nil {
			return err
		}
	}
	x.lastRead = read
	return nil
}

// update calls change with the token of x.updating, after the stored index has been verified.
func (x *packIndex) update(ctx context.Context, change func() error) error {
	select {
	case x.updating <- struct{}{}:
		defer func() { <-x.updating }()
	case <-ctx.Done():
		return unavailable(ctx, ctx.Err())
	}
	if !x.verified.Load() {
		if err := x.resume(ctx); err != nil {
			return err
		}
		x.verified.Store(true)
	}
	return change()
}

// resume continues the stored index if the log has its last event, and otherwise deletes it.
func (x *packIndex) resume(ctx context.Context) error {
	if _, err := os.Stat(x.dir); err != nil {
		return nil
	}
	if last, err := x.readCursor(); err == nil {
		found, err := last.In(ctx, x.log.Read)
		if found {
			x.next = last.Rev + 1
		}
		if found || err != nil {
			return err
		}
	}
	return x.failure(errors.Join(x.closeDB(false), os.RemoveAll(x.dir)))
}

func (x *packIndex) readCursor() (last events.Bookmark, err error) {
	err = x.withDB(func(db *pebble.DB) error {
		value, closer, err := db.Get(cursorKey)
		if err != nil {
			return err
		}
		defer closer.Close()
		return json.Unmarshal(value, &last)
	})
	return last, err
}

func (x *packIndex) apply(r events.Record) error {
	const idBytes = len(packID{})
	switch {
	case r.Rev != x.next:
		return fmt.Errorf("%w: the stream %s lacks revision %d, so it must have been truncated", events.ErrCorrupt, events.PackStream, x.next)
	case r.Type != packEvent || len(r.Data)%32 != idBytes:
		return fmt.Errorf("%w: revision %d of the stream %s does not describe a pack", events.ErrCorrupt, r.Rev, events.PackStream)
	}
	cursor, err := json.Marshal(r.Bookmark(r.Stream, r.Rev))
	if err != nil {
		return err
	}
	err = x.withDB(func(db *pebble.DB) error {
		batch, key := db.NewBatch(), append(make([]byte, 32), r.Data[:idBytes]...)
		defer batch.Close()
		for sum := range slices.Chunk(r.Data[idBytes:], 32) {
			copy(key, sum)
			if err := batch.Set(key, nil, nil); err != nil {
				return err
			}
		}
		return errors.Join(batch.Set(r.Data[:idBytes], nil, nil), batch.Set(cursorKey, cursor, nil), batch.Commit(pebble.NoSync))
	})
	if err == nil {
		x.next++
	}
	return x.failure(err)
}

// withDB opens the database unless it is open, and calls do. The caller holds the token of x.updating.
func (x *packIndex) withDB(do func(*pebble.DB) error) (err error) {
	x.mu.Lock()
	if x.closed {
		err = events.ErrClosed
	} else if x.db == nil {
		// Without a write-ahead log, a crash loses the latest changes together with their cursor.
		o := &pebble.Options{DisableWAL: true, Logger: quietLogger{}, EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}}
		if x.dir == "" {
			o.FS = vfs.NewMem()
		}
		x.db, err = pebble.Open(x.dir, o)
	}
	x.mu.Unlock()
	if err != nil {
		return err
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.db == nil {
		return events.ErrClosed
	}
	return do(x.db)
}

// close saves and closes the index.
func (x *packIndex) close() (err error) {
	x.mu.RLock()
	if x.db != nil && x.dir != "" {
		var flushed <-chan struct{}
		if flushed, err = x.db.AsyncFlush(); err == nil {
			select {
			case <-flushed:
			case <-time.After(flushTimeout): // Pebble retries for ever on a full disk.
			}
		}
	}
	x.mu.RUnlock()
	return errors.Join(err, x.closeDB(true))
}

const flushTimeout = 2 * time.Second

// closeDB closes the database. If final is set, it cannot be opened again.
func (x *packIndex) closeDB(final bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	db := x.db
	x.db, x.closed = nil, x.closed || final
	if db == nil {
		return nil
	}
	return db.Close()
}

// failure describes an error of the database.
func (x *packIndex) failure(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: its index of packs, which is rebuilt if it is deleted from the data directory, has failed: %v", ErrUnavailable, err)
}

// quietLogger discards Pebble's messages. Errors also reach the calls that they affect.
type quietLogger struct{}

func (quietLogger) Infof(string, ...any)  {}
func (quietLogger) Errorf(string, ...any) {}

// Fatalf must not return, because Pebble cannot continue.
func (quietLogger) Fatalf(format string, args ...any) {
	panic("index of packs: " + fmt.Sprintf(format, args...))
}
