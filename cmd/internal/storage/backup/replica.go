package backup

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

// ReplicaConfig describes a Replica. The functions are required.
type ReplicaConfig struct {
	Source  string // the destination of the backups
	Content bool   // whether the content is loaded too
	// AllUses makes Read yield all streams that have had a name, one after the other. Otherwise it refuses such a name.
	AllUses bool
	// Loading is called before the temporary directory is filled, with the compressed size of what it gets.
	Loading  func(dir string, backup Summary, bytes int64)
	Progress func(phase logcopy.Phase, done, total int64)
}

// A Replica has the latest backup of a destination in a temporary directory, for audits. Unlike a restored log, it keeps
// the events that were dropped after the backup had copied them. It must only be read, and must be closed.
type Replica struct {
	events.Log
	Blobs      *blobs.Store      // nil unless the content was loaded
	Checkpoint []byte            // the backup's signed checkpoint, if it has one
	Key        ed25519.PublicKey // nil if the backup's keys are encrypted

	dir     string
	allUses bool
	// restarts counts, for each stream that has begun again after a drop, how often it has done so. Each use of the name
	// is stored as a stream of its own.
	restarts map[string]int
}

// OpenReplica loads the latest backup of a destination.
func OpenReplica(ctx context.Context, cfg ReplicaConfig) (_ *Replica, err error) {
	a, err := openArchive(ctx, cfg.Source)
	if err != nil {
		return nil, err
	}
	defer a.Close() // It was only read.
	r := &restorer{archive: a, skipped: map[string]bool{}}
	r.catalogue, err = a.readAll(ctx)
	if err != nil {
		return nil, err
	}
	r.backup = r.catalogue.backup(0)
	if r.backup == nil {
		return nil, a.noBackup(0)
	}
	p := &Replica{Checkpoint: []byte(r.backup.Complete.Checkpoint), allUses: cfg.AllUses, restarts: map[string]int{}}
	p.Key, err = a.publicKey(ctx)
	if err != nil {
		return nil, err
	}
	p.dir, err = os.MkdirTemp("", "shardy-audit-")
	if err != nil {
		return nil, err
	}
	if err := p.load(ctx, r, cfg); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// publicKey returns the orchestrator's public key, or nil if the keys are encrypted.
func (a *archive) publicKey(ctx context.Context) (ed25519.PublicKey, error) {
	encrypted, err := a.encrypted(ctx)
	if encrypted || err != nil {
		return nil, err
	}
	k, err := a.readKeys(ctx, "")
	if err != nil {
		return nil, err
	}
	return k.public(), nil
}

func (p *Replica) load(ctx context.Context, r *restorer, cfg ReplicaConfig) error {
	history, err := r.catalogue.history(r.backup)
	if err != nil {
		return err
	}
	objects := r.catalogue.eventObjects(history)
	if cfg.Content {
		objects = r.catalogue.needed(history)
	}
	var size int64
	for _, o := range objects {
		if !strings.HasPrefix(o.Name, chainDir) {
			size += o.Size
		}
	}
	cfg.Loading(p.dir, summarise(r.backup), size)
	log, err := pebblelog.Open(storage.LogDir(p.dir), pebblelog.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	p.Log = log
	r.Copy = logcopy.Config{
		Source: logcopy.Side{Name: r.archive.name}, Target: logcopy.Side{Log: log, Name: p.dir}, Dir: p.dir,
		Progress: cfg.Progress, Unavailable: func(error) {},
	}
	source := func(after int64) iter.Seq2[events.Record, error] { return r.archive.records(ctx, history, after) }
	loader, err := r.newLoader(ctx, source)
	if err != nil {
		return err
	}
	if cfg.Content {
		p.Blobs, err = blobs.Open(ctx, storage.BlobDir(p.dir), blobs.Options{Log: log})
		if err != nil {
			return err
		}
		if err := r.loadContent(ctx, loader, p.Blobs, source); err != nil {
			return err
		}
	}
	loader.KeepDropped()
	renamed := func(after int64) iter.Seq2[events.Record, error] {
		return p.renamed(ctx, source(after), r.backup.Series.Drop)
	}
	return loader.AppendEvents(ctx, renamed, r.backup.Tree.Size)
}

// useSeparator precedes the number of a restart in the name of a stream. No entity's stream has it.
const useSeparator = "~"

// nameOfUse returns the name under which a stream is stored after a number of restarts.
func nameOfUse(stream string, restarts int) string {
	if restarts == 0 {
		return stream
	}
	return fmt.Sprint(stream, useSeparator, restarts)
}

// renamed yields records under the names of their stored streams. Streams can restart only after a drop that follows the base.
func (p *Replica) renamed(ctx context.Context, records iter.Seq2[events.Record, error], base uint64) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		dropped := false
		for r, err := range records {
			if err == nil && dropped && r.Rev == 0 {
				var exists bool
				exists, err = logread.Optional(p.Log, nameOfUse(r.Stream, p.restarts[r.Stream])).Exists(ctx)
				if exists {
					p.restarts[strings.Clone(r.Stream)]++
				}
			}
			dropped = dropped || logcopy.DropNumber(&r) > base
			r.Stream = nameOfUse(r.Stream, p.restarts[r.Stream])
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// ReadAll implements events.Log.
func (p *Replica) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range p.Log.ReadAll(ctx, after, f) {
			r.Stream, _, _ = strings.Cut(r.Stream, useSeparator)
			if !yield(r, err) {
				return
			}
		}
	}
}

// Read implements events.Log. If several streams have had the name, the limit of the span applies to all of them
// together, and its revision to each.
func (p *Replica) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if p.restarts[stream] == 0 {
		return p.Log.Read(ctx, stream, span)
	}
	return func(yield func(events.Record, error) bool) {
		if !p.allUses {
			yield(events.Record{}, refuse("the backup has %d streams with the name %s, because it was used again after a drop. "+
				"Restore a backup from the time in question with `shardy restore --backup N`, and examine that", p.restarts[stream]+1, stream))
			return
		}
		var names []string
		for use := range p.restarts[stream] + 1 {
			names = append(names, nameOfUse(stream, use))
		}
		if span.Back {
			slices.Reverse(names)
		}
		yielded := 0
		for _, name := range names {
			for r, err := range logread.Required(p.Log, name).Records(ctx, span) {
				r.Stream = stream
				yielded++
				if !yield(r, err) || err != nil || yielded == span.Limit {
					return
				}
			}
		}
	}
}

// Close removes the temporary directory.
func (p *Replica) Close() (err error) {
	if p.Blobs != nil {
		err = p.Blobs.Close()
	}
	if p.Log != nil {
		err = errors.Join(err, p.Log.Close())
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}
