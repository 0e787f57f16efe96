package logread

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	batchRecords = 8192
	batchBytes   = 4 << 20
	retryPause   = time.Second
)

// A Projection has the methods of a projections.Projection that CatchUp needs, with the same rules. It receives only
// Shardy's own streams, unless it has a method ReadsForeign that returns true.
type Projection interface {
	Filter() events.Filter
	Position() events.Position
	Apply(ctx context.Context, batch []events.Record, upTo events.Position) error
}

// A BasedProjection can start at the horizon, so it never has to read a gap.
type BasedProjection interface {
	Projection
	// Reset replaces the state by the one at the horizon, or empties it if nothing was dropped.
	Reset(ctx context.Context) error
}

// CatchUp applies the log, at least up to head, to the projection that is needed, and waits through outages.
//
// The projection runner never lets one projection wait for another, so it would read the history once for each.
// CatchUp therefore passes the same records to those of the others that are not further behind. One of those that
// fails is left where it is, and its runner reports the error when it meets it again.
func (s *Scanner) CatchUp(ctx context.Context, head events.Position, needed BasedProjection, others ...Projection) error {
	behind := func(other Projection) bool { return other.Position() < needed.Position() }
	p := pass{
		needed:  needed,
		others:  slices.DeleteFunc(slices.Clone(others), behind),
		scanner: s,
	}
	for needed.Position() < head {
		err := p.read(ctx, head)
		if errors.Is(err, events.ErrDropped) {
			p.others = nil
			err = needed.Reset(ctx)
		}
		if errors.Is(err, events.ErrUnavailable) {
			s.Logger.Warn("cannot read the event log; trying again", "error", err)
			err = ctxtime.Sleep(ctx, retryPause)
		}
		if err != nil {
			return err
		}
	}
	s.done()
	return nil
}

// A pass is one call of CatchUp.
type pass struct {
	needed  Projection
	others  []Projection
	scanner *Scanner
}

func (p *pass) read(ctx context.Context, head events.Position) error {
	filter := p.needed.Filter().WithGaps()
	if len(p.others) > 0 {
		filter = events.Filter{Types: []string{""}} // The empty prefix also matches system events.
	}
	var batch []events.Record
	bytes := 0
	last := p.needed.Position()
	for r, err := range p.scanner.Log.ReadAll(ctx, last, filter) {
		if err == nil && r.IsGap() {
			err = events.ErrDropped
		}
		if err != nil {
			return cmp.Or(p.apply(ctx, batch, last), err)
		}
		p.scanner.count(&r, head)
		if p.scanner.Owns(r.Stream) {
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
			if p.applyTo(ctx, other, batch, upTo) != nil {
				p.others[i] = nil
			}
		})
	}
	err := p.applyTo(ctx, p.needed, batch, upTo)
	applying.Wait()
	p.others = slices.DeleteFunc(p.others, func(other Projection) bool { return other == nil })
	return err
}

func (p *pass) applyTo(ctx context.Context, to Projection, batch []events.Record, upTo events.Position) error {
	at := to.Position()
	if at >= upTo {
		return nil
	}
	filter := to.Filter()
	reader, ok := to.(interface{ ReadsForeign() bool })
	foreign := ok && reader.ReadsForeign()
	var matching []events.Record
	for _, r := range batch {
		if r.Pos > at && filter.Match(r.Stream, r.Type) && (foreign || p.scanner.Owns(r.Stream)) {
			matching = append(matching, r)
		}
	}
	return to.Apply(ctx, matching, upTo)
}
