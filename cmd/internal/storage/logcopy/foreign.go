package logcopy

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// A foreignStream is another application's stream in an embedded source. Such streams are copied
// where that is safe, because the Merkle trees of earlier releases have their events as leaves. The
// other streams of a remote source belong to that database, and are only counted.
type foreignStream struct {
	events uint64 // the number of its events in the source
	next   uint64 // the first revision that the target lacks
}

func (c *copier) countForeign(r *events.Record) {
	system := strings.HasPrefix(r.Stream, "$")
	if system && c.Source.Remote {
		return // The server's own events need no mention.
	}
	c.result.ForeignSkipped++ // until compareForeign finds the event in the target
	if system || c.Source.Remote {
		return
	}
	if c.foreign[r.Stream] == nil {
		c.foreign[r.Stream] = new(foreignStream)
	}
	c.foreign[r.Stream].events++
}

// selectForeign removes the streams from c.foreign that cannot be copied safely.
func (c *copier) selectForeign(ctx context.Context) error {
	for stream, f := range c.foreign {
		var safe bool
		err := c.retry(ctx, func() (err error) {
			safe, err = c.canCopy(ctx, stream, f)
			return err
		})
		if err != nil {
			return fmt.Errorf("examine the stream %q: %w", stream, err)
		}
		if !safe {
			delete(c.foreign, stream)
		}
	}
	return nil
}

// canCopy reports whether a foreign stream can be copied, and sets f.next. Deletions and metadata
// are not copied, so a copy of such a stream would reveal hidden events or lose its access rules.
// The target must not use the name for anything else.
func (c *copier) canCopy(ctx context.Context, stream string, f *foreignStream) (bool, error) {
	var first, last, metadata, there, metadataThere *events.Record // nil if there is no such record
	for _, lookup := range []struct {
		into **events.Record
		read func(context.Context) (events.Record, bool, error)
	}{
		{into: &first, read: logread.Optional(c.Source.Log, stream).First},
		{into: &last, read: logread.Optional(c.Source.Log, stream).Last},
		{into: &metadata, read: logread.Optional(c.Source.Log, "$$"+stream).Last},
		{into: &there, read: logread.Optional(c.Target.Log, stream).Last},
		{into: &metadataThere, read: logread.Optional(c.Target.Log, "$$"+stream).Last},
	} {
		r, found, err := lookup.read(ctx)
		switch {
		case errors.Is(err, events.ErrDeleted), errors.Is(err, events.ErrInvalid):
			return false, nil
		case err != nil:
			return false, err
		case found:
			*lookup.into = &r
		}
	}
	if first == nil || last == nil || first.Rev != 0 || last.Rev+1 != f.events || metadata != nil || metadataThere != nil {
		return false, nil
	}
	if there == nil {
		return true, nil
	}
	f.next = there.Rev + 1
	return there.Bookmark(stream, there.Rev).In(ctx, c.Source.Log.Read)
}

// takeForeign reports whether r is the next event of a selected foreign stream.
func (c *copier) takeForeign(r *events.Record) bool {
	f := c.foreign[r.Stream]
	if f == nil || f.next != r.Rev {
		return false
	}
	f.next++
	return true
}

// compareForeign compares the copied part of each selected foreign stream with the source.
func (c *copier) compareForeign(ctx context.Context) error {
	for stream, f := range c.foreign {
		if f.next == 0 {
			continue
		}
		if err := c.retry(ctx, func() error { return c.compareStream(ctx, stream, int(f.next)) }); err != nil {
			return err
		}
		c.result.ForeignCopied += int64(f.next)
		c.result.ForeignSkipped -= int64(f.next)
	}
	return nil
}

func (c *copier) compareStream(ctx context.Context, stream string, n int) error {
	target, stop := iter.Pull2(logread.Required(c.Target.Log, stream).Records(ctx, events.Span{Limit: n}))
	defer stop()
	for want, err := range logread.Required(c.Source.Log, stream).Records(ctx, events.Span{Limit: n}) {
		if err != nil {
			return err
		}
		got, err := pull(target, c.Target)
		if err != nil {
			return err
		}
		if got == nil || !same(&want, got) {
			return fmt.Errorf("%w: %s has %s where the source has %s", ErrDiffers, c.Target.Name, name(got), name(&want))
		}
	}
	return nil
}
