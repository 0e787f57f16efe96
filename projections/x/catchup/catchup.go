// Package catchup brings several projections up to date with one read of the log, before their runner starts. The
// runner never lets one projection wait for another, so it would read the history once for each of them.
package catchup

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections"
)

const (
	batchRecords = 8192
	batchBytes   = 4 << 20
	retryPause   = time.Second
)

// A Projection has the methods of a [projections.Projection] that Read needs, with the same rules. It receives only
// Shardy's own streams, unless it is a [projections.ForeignReader].
type Projection interface {
	Filter() events.Filter
	Position() events.Position
	Apply(ctx context.Context, batch []events.Record, upTo events.Position) error
}

// Read applies the log, at least up to head, to the projection that is needed. It passes the same records to those
// of the others that are not further behind. One of those that fails is left where it is, and its runner reports the
// error when it meets it again. Read waits through an outage of the log.
func Read(
	ctx context.Context, log projections.AllReader, head events.Position, logger *slog.Logger,
	needed Projection, others ...Projection,
) error {
	behind := func(other Projection) bool { return other.Position() < needed.Position() }
	p := pass{
		needed:   needed,
		others:   slices.DeleteFunc(slices.Clone(others), behind),
		progress: Progress{Logger: logger, For: "startup"},
	}
	for needed.Position() < head {
		err := p.read(ctx, log, head)
		if errors.Is(err, events.ErrUnavailable) {
			logger.Warn("cannot read the event log; trying again", "error", err)
			err = ctxtime.Sleep(ctx, retryPause)
		}
		if err != nil {
			return err
		}
	}
	p.progress.Done()
	return nil
}

// A pass is one call of Read.
type pass struct {
	needed   Projection
	others   []Projection
	progress Progress
}

func (p *pass) read(ctx context.Context, log projections.AllReader, head events.Position) error {
	filter := p.needed.Filter()
	if len(p.others) > 0 {
		filter = events.Filter{Types: []string{""}} // The empty prefix also matches system events.
	}
	var batch []events.Record
	bytes := 0
	last := p.needed.Position()
	for r, err := range log.ReadAll(ctx, last, filter) {
		if err != nil {
			return cmp.Or(p.apply(ctx, batch, last), err)
		}
		p.progress.Count(&r, head)
		if rooms.Owns(r.Stream) {
			r.Shared, _ = events.Decode(r) // A projection that needs the fact decodes it again, and gets the error.
		}
		last = r.Pos
		batch = append(batch, r)
		bytes += len(r.Data) + len(r.Meta)
		if len(batch) < batchRecords && bytes < batchBytes {
			continue
		}
		if err := p.apply(ctx, batch, last); err != nil {
			return err
		}
		batch = batch[:0]
		bytes = 0
	}
	return p.apply(ctx, batch, max(last, head))
}

// apply passes a batch to all projections in parallel.
func (p *pass) apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	var applying sync.WaitGroup
	for i, other := range p.others {
		applying.Go(func() {
			if applyTo(ctx, other, batch, upTo) != nil {
				p.others[i] = nil
			}
		})
	}
	err := applyTo(ctx, p.needed, batch, upTo)
	applying.Wait()
	p.others = slices.DeleteFunc(p.others, func(other Projection) bool { return other == nil })
	return err
}

func applyTo(ctx context.Context, p Projection, batch []events.Record, upTo events.Position) error {
	at := p.Position()
	if at >= upTo {
		return nil
	}
	filter := p.Filter()
	reader, ok := p.(projections.ForeignReader)
	foreign := ok && reader.ReadsForeign()
	var matching []events.Record
	for _, r := range batch {
		if r.Pos > at && filter.Match(r.Stream, r.Type) && (foreign || rooms.Owns(r.Stream)) {
			matching = append(matching, r)
		}
	}
	return p.Apply(ctx, matching, upTo)
}
