package projections

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Reader reads single streams and the whole log.
type Reader interface {
	StreamReader
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
}

// Erasures holds, for each blob that is deleted, when and by whom. That fact is empty if the deletion was dropped from
// the log.
type Erasures map[[32]byte]*eventv1.ContentDeleted

// ReadErasures returns the blobs that are deleted according to the log. A blob counts as deleted
// from the decision to erase it, which precedes the removal of its bytes, until a fact uses it again.
// A reader that finds a blob missing while a server runs should therefore call ReadErasures again.
//
// If deletions were dropped from the log, it also returns the blobs that the store lacks, that the remaining events
// refer to, and that no work has needed since the horizon.
//
// It costs two reads in a log without deletions, and otherwise a scan from the first deletion on. Dropped deletions add
// three scans.
func ReadErasures(ctx context.Context, log Reader, blobs BlobReader) (Erasures, error) {
	erased, err := readErasures(ctx, log, blobs)
	if err != nil {
		return nil, fmt.Errorf("find deleted content: %w", err)
	}
	return erased, nil
}

func readErasures(ctx context.Context, log Reader, blobs BlobReader) (Erasures, error) {
	first, found, err := logread.Optional(log, deletion.Address(1).Stream()).First(ctx)
	if err != nil {
		return nil, err
	}
	base, err := logread.Horizon(ctx, log)
	if err != nil || !found && base.GetDroppedDeletions() == 0 {
		return nil, err
	}
	if base.GetDroppedDeletions() > 0 {
		first = events.Record{}
	}
	erased := Erasures{}
	if err := erased.scan(ctx, log, blobs, first); err != nil {
		return nil, err
	}
	base, err = logread.Horizon(ctx, log) // The scan has missed the deletions that were dropped meanwhile.
	if err == nil && base.GetDroppedDeletions() > 0 {
		err = erased.addDropped(ctx, log, blobs, events.Position(base.Position))
	}
	return erased, err
}

// scan reads the log from a record on, or from its beginning for the zero record.
func (e Erasures) scan(ctx context.Context, log Reader, blobs BlobReader, first events.Record) error {
	open := Deletions{}
	apply := func(r events.Record) error {
		fact, err := events.Decode(r)
		if errors.Is(err, events.ErrUnknownType) {
			return nil
		}
		if err != nil {
			return err
		}
		d, err := open.Apply(r.Stream, fact)
		if _, decided := fact.(*eventv1.ErasureDecided); decided {
			mark := d.Mark()
			for _, sum := range d.Sums {
				e[sum] = mark
			}
		}
		if err != nil || len(e) == 0 {
			return err
		}
		used, err := UsedContent(ctx, blobs, r.Stream, fact)
		for _, ref := range used {
			delete(e, [32]byte(ref.Sha256))
		}
		return err
	}
	if first.Stream != "" {
		if err := apply(first); err != nil {
			return err
		}
	}
	filter := events.Filter{Types: append(deletion.UsingTypes(), "Deletion", "Erasure")}
	return scanOwn(ctx, log, first.Pos, math.MaxUint64, filter, apply)
}

// scanOwn passes the matching records of Shardy's streams after one position, and up to another, to visit. Unlike a
// logread.Scanner, it does not start again after a drop, which removes only work that has given up its content.
func scanOwn(ctx context.Context, log Reader, after, upTo events.Position, f events.Filter, visit func(events.Record) error) error {
	for r, err := range OwnRecords(log.ReadAll(ctx, after, f)) {
		if err != nil || r.Pos > upTo {
			return err
		}
		if err := visit(r); err != nil {
			return err
		}
	}
	return nil
}

// Deletions holds the unfinished deletions by stream, for a reader of the whole log.
type Deletions map[string]deletion.State

// Apply returns the state of a deletion after one of its facts. It ignores the facts of other entities.
func (d Deletions) Apply(stream string, fact events.Fact) (deletion.State, error) {
	s, ok := d[stream]
	if f, requested := fact.(*eventv1.DeletionRequested); requested {
		s = deletion.State{ID: deletion.Address(f.Number).ID}
		ok = true
	}
	if !ok {
		return s, nil
	}
	s, err := deletion.Evolve(s, fact)
	d[stream] = s
	if s.Phase == deletion.Finished {
		delete(d, stream)
	}
	return s, err
}

// UsedContent returns the blobs of [deletion.Uses], followed by the chunks of its manifest and then
// by the manifest itself. A manifest that is missing or malformed has no chunks, because it may
// have been erased since. Neither has a corrupt one, which would otherwise stop every reader.
func UsedContent(ctx context.Context, blobs BlobReader, stream string, fact events.Fact) ([]*eventv1.BlobRef, error) {
	used, ref := deletion.Uses(stream, fact)
	if ref == nil {
		return used, nil
	}
	data, err := blobs.Get(ctx, [32]byte(ref.Sha256), MaxManifestBytes)
	if err != nil && !errors.Is(err, events.ErrNotFound) && !errors.Is(err, events.ErrCorruptBlob) {
		return nil, fmt.Errorf("manifest %x: %w", ref.Sha256, err)
	}
	if m := new(eventv1.ChunkManifest); proto.Unmarshal(data, m) == nil {
		for _, chunk := range m.Chunks {
			if len(chunk.GetSha256()) == 32 {
				used = append(used, chunk)
			}
		}
	}
	return append(used, ref), nil
}
