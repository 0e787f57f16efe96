package logcopy

import (
	"context"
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

// A Source yields its records after a position. The positions count the records from 1.
type Source func(after events.Position) iter.Seq2[events.Record, error]

// AppendEvents appends those of the source's total events that the target lacks. It refuses a target that
// is not a prefix of the source.
func (l *Loader) AppendEvents(ctx context.Context, source Source, total int64) error {
	l.c.result.Events = total
	p, err := l.c.prefixOf(ctx, source(0), Resuming)
	if err != nil {
		return err
	}
	if p.inTarget != nil {
		return refuse("after %d events, %s has %s where %s has %s", p.events, l.c.Target.Name, name(p.inTarget), l.c.Source.Name, name(p.inSource))
	}
	return l.c.appendAll(ctx, source(p.last), p)
}
