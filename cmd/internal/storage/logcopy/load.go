package logcopy

import (
	"context"
	"io"
	"iter"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// A Loader fills a log from a source that is not a log, such as a backup. Like a copy, it waits out short
// outages, and can be interrupted and run again.
type Loader struct{ c copier }

// NewLoader returns a loader for cfg.Target. It ignores cfg.Dir and cfg.Bucket, and uses only the name of cfg.Source.
func NewLoader(cfg Config) *Loader { return &Loader{copier{Config: cfg}} }

// PutContent makes blobs durable in store, which was opened with the target's log.
func (l *Loader) PutContent(ctx context.Context, store *blobs.Store, batch []events.Blob) error {
	return l.c.put(ctx, store, batch)
}

// PutStream is like [blobs.Store.PutStream] for a large blob, and waits out short outages.
func (l *Loader) PutStream(ctx context.Context, store *blobs.Store, ref blobs.Ref, open func() (io.ReadCloser, error)) error {
	return l.c.retry(ctx, func() error { return store.PutStream(ctx, ref, open) })
}

// A Source yields its records after a number of leaves of the Merkle tree. If it has gaps, the records before its horizon
// have the positions to which its base refers.
type Source func(after int64) iter.Seq2[events.Record, error]

// SetBase gives the loader the records of the base, if the source has gaps. It writes nothing.
func (l *Loader) SetBase(ctx context.Context, records [][]byte, source Source) error {
	return l.c.setBase(ctx, records, source(0))
}

// AppendEvents appends those of the source's total events that the target lacks. It refuses a target that
// is not a prefix of the source. It repeats the drops that the events announce, apart from those up to the source's base,
// and does not compare the events that such a drop has removed.
func (l *Loader) AppendEvents(ctx context.Context, source Source, total int64) error {
	l.c.result.Events = total
	if err := l.c.resumeBase(ctx); err != nil {
		return err
	}
	p, err := l.c.prefixOf(ctx, source(0), Resuming)
	if err != nil {
		return err
	}
	if p.inTarget != nil {
		return refuse("after %d events, %s has %s where %s has %s", p.events, l.c.Target.Name, name(p.inTarget), l.c.Source.Name, name(p.inSource))
	}
	return l.c.appendAll(ctx, source(p.events), p)
}

// KeepDropped makes AppendEvents append the announcements of later drops without repeating them. All records before such
// an announcement are durable when the source is asked for the next one. The source must rename a stream that begins again.
func (l *Loader) KeepDropped() { l.c.keepsDropped = true }
