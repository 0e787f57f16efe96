package holdings

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
)

// Projection returns a projection that advances the index between questions, so that no question has much of the
// log to read. It must receive only Shardy's own streams.
func (x *Index) Projection(ctx context.Context) (projections.Projection, error) {
	p := &projection{index: x}
	err := x.table.Update(ctx, func(tx *saved.Tx) error {
		p.at.Store(uint64(tx.Position))
		return nil
	})
	return p, err
}

// A projection has a position of its own. The table is ahead of it after a question, and behind it after damage.
type projection struct {
	index *Index
	at    atomic.Uint64
}

func (p *projection) Name() string              { return "holdings" }
func (p *projection) Filter() events.Filter     { return indexed }
func (p *projection) Position() events.Position { return events.Position(p.at.Load()) }

func (p *projection) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 250 * time.Millisecond}
}

func (p *projection) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	err := p.index.table.Update(ctx, func(tx *saved.Tx) error {
		if err := p.index.catchUp(ctx, tx, p.Position()); err != nil {
			return err
		}
		for i := range batch {
			if err := p.index.apply(ctx, tx, &batch[i]); err != nil {
				return err
			}
		}
		tx.Position = max(tx.Position, upTo)
		return nil
	})
	if err == nil {
		p.at.Store(uint64(upTo))
	}
	return err
}

func (p *projection) Reset(ctx context.Context) error {
	p.at.Store(0)
	return p.index.table.Update(ctx, func(tx *saved.Tx) error {
		if tx.Position > 0 {
			tx.Fail(errors.New("a rebuild was requested"))
		}
		return nil
	})
}
