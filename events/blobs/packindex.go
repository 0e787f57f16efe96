package blobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
)

// packEvent is the type of the events in events.PackStream. It begins with "$" because they are not facts: projections,
// audits and copies of the log pass over them. An event's data is the pack's ID followed by the hashes of its blobs.
const packEvent = "$ShardyPack1"

// A packIndex finds the packs that were written with a blob. It is a projection of events.PackStream, and is rebuilt if
// it is lost or belongs to another log. It does not learn of removals, so a pack that it names may lack the blob.
type packIndex struct {
	log   events.Log
	table *saved.Table

	reads    atomic.Uint64 // the number of times that catchUp has begun to read the stream
	reached  atomic.Uint64 // the revisions below it have been indexed; the table lacks them only after damage
	updating chan struct{} // holds a token while the stream is read, which lookups do not wait for; guards lastRead
	lastRead uint64        // the value of reads for the last read that reached the end
}

// These are the prefixes of the keys of a packIndex. Its rows have no values.
const (
	packRows = "p" // followed by a packID
	blobRows = "b" // followed by a hash and an inverted packID
)

func newPackIndex(log events.Log, dir string) *packIndex {
	table := saved.NewTable(saved.Config{Path: dir, Format: "packs 1", Log: log, Logger: slog.Default()})
	return &packIndex{log: log, table: table, updating: make(chan struct{}, 1)}
}

// inverted returns the ID with all bits flipped, so that the newest pack sorts first.
func (id packID) inverted() packID {
	for i := range id {
		id[i] = ^id[i]
	}
	return id
}

// packsOf returns up to limit packs that were written with a blob, newest first. It may miss the packs that other
// processes have written since the last catchUp.
func (x *packIndex) packsOf(ctx context.Context, sum [32]byte, limit int) (ids []packID, err error) {
	err = x.withTable(ctx, func(tx *saved.Tx) error {
		ids = nil
		for key := range tx.Scan(blobRows + string(sum[:])) {
			var id packID
			copy(id[:], key)
			ids = append(ids, id.inverted())
			if len(ids) == limit {
				break
			}
		}
		return nil
	})
	return ids, err
}

// unknown returns those of the given packs that are not indexed.
func (x *packIndex) unknown(ctx context.Context, ids []packID) (unknown []packID, err error) {
	err = x.withTable(ctx, func(tx *saved.Tx) error {
		unknown = slices.DeleteFunc(slices.Clone(ids), func(id packID) bool {
			_, indexed := tx.Get(packRows + string(id[:]))
			return indexed
		})
		return nil
	})
	return unknown, err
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
	var indexed bool
	err = x.withTable(ctx, func(tx *saved.Tx) error {
		indexed = at.Rev <= nextRevision(tx)
		if !indexed { // Another process has announced a pack in between.
			return nil
		}
		return indexPack(tx, &events.Record{Draft: d, Stream: events.PackStream, Rev: at.Rev, Pos: at.Pos})
	})
	if indexed || err != nil {
		return err
	}
	return x.catchUp(ctx)
}

// catchUp indexes all packs that were announced before the call. Concurrent calls share a read of the log.
func (x *packIndex) catchUp(ctx context.Context) error {
	before := x.reads.Load()
	select {
	case x.updating <- struct{}{}:
		defer func() { <-x.updating }()
	case <-ctx.Done():
		return unavailable(ctx, ctx.Err())
	}
	if x.lastRead > before {
		return nil
	}
	if err := x.withTable(ctx, func(*saved.Tx) error { return nil }); err != nil { // The first use sets x.reached.
		return err
	}
	read := x.reads.Add(1)
	err := x.readStream(ctx, x.reached.Load(), func(r *events.Record) error {
		return x.withTable(ctx, func(tx *saved.Tx) error { return indexPack(tx, r) })
	})
	if err == nil {
		x.lastRead = read
	}
	return err
}

func (x *packIndex) readStream(ctx context.Context, from uint64, apply func(*events.Record) error) error {
	for r, err := range logread.Optional(x.log, events.PackStream).Records(ctx, events.Span{From: from}) {
		if err == nil {
			err = apply(&r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withTable calls use with the table. An erasure relies on finding every pack that an earlier catchUp has indexed,
// so a table that was emptied after damage is filled again first.
func (x *packIndex) withTable(ctx context.Context, use func(*saved.Tx) error) error {
	err := x.table.Update(ctx, func(tx *saved.Tx) error {
		if next := nextRevision(tx); next < x.reached.Load() {
			if err := x.readStream(ctx, next, func(r *events.Record) error { return indexPack(tx, r) }); err != nil {
				return err
			}
		}
		err := use(tx)
		x.reached.Store(nextRevision(tx))
		return err
	})
	if errors.Is(err, saved.ErrFailed) {
		return unavailable(ctx, err)
	}
	return err
}

// nextRevision returns the first revision that is not indexed.
func nextRevision(tx *saved.Tx) uint64 {
	if last := tx.Anchor(); last.Stream != "" {
		return last.Rev + 1
	}
	return 0
}

func indexPack(tx *saved.Tx, r *events.Record) error {
	const idBytes = len(packID{})
	switch next := nextRevision(tx); {
	case r.Rev < next:
		return nil
	case r.Rev > next:
		return fmt.Errorf("%w: the stream %s lacks revision %d, so it must have been truncated",
			events.ErrCorrupt, events.PackStream, next)
	case r.Type != packEvent || len(r.Data)%32 != idBytes:
		return fmt.Errorf("%w: revision %d of the stream %s does not describe a pack",
			events.ErrCorrupt, r.Rev, events.PackStream)
	}
	tx.Set(packRows+string(r.Data[:idBytes]), "")
	inverted := packID(r.Data).inverted()
	for sum := range slices.Chunk(r.Data[idBytes:], 32) {
		tx.Set(blobRows+string(sum)+string(inverted[:]), "")
	}
	return tx.Applied(r)
}

// close saves and closes the index.
func (x *packIndex) close() error { return x.table.Close() }
