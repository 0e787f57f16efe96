package projections

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// buffer is a source that holds the records that a projection's own call of Log.Tail has read
// ahead. It has one producer and one consumer.
type buffer struct {
	maxRecords, maxBytes int

	mu      sync.Mutex // guards the following fields
	records []events.Record
	bytes   int
	tailPos events.Position // the position of the tail
	live    bool
	pending bool // whether a tick was added since the last read
	spare   []events.Record
	changed chan struct{} // capacity 1; signalled when a tick is added
	space   chan struct{} // capacity 1; signalled when records are removed
	filled  chan struct{} // capacity 1; signalled when the producer waits for space
}

func newBuffer(records, bytes int, at events.Position) *buffer {
	return &buffer{
		maxRecords: records, maxBytes: bytes, tailPos: at,
		changed: make(chan struct{}, 1), space: make(chan struct{}, 1), filled: make(chan struct{}, 1),
	}
}

// put waits for space and adds a tick.
func (b *buffer) put(ctx context.Context, t events.Tick) error {
	for {
		b.mu.Lock()
		if !b.full() {
			break
		}
		b.mu.Unlock()
		signal(b.filled)
		select {
		case <-b.space:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if t.Event != nil {
		b.records = append(b.records, *t.Event)
		b.bytes += len(t.Event.Data) + len(t.Event.Meta)
	}
	b.tailPos, b.live, b.pending = t.Pos, t.Live, true
	b.mu.Unlock()
	signal(b.changed)
	return nil
}

// full reports whether the buffer has reached one of its limits. b.mu must be held.
func (b *buffer) full() bool { return len(b.records) >= b.maxRecords || b.bytes >= b.maxBytes }

// next waits for a new tick and returns all buffered records.
func (b *buffer) next(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error) {
	for {
		if ctx.Err() != nil {
			return nil, 0, false, context.Cause(ctx)
		}
		b.mu.Lock()
		if b.pending {
			break
		}
		b.mu.Unlock()
		select {
		case <-b.changed:
		case <-ctx.Done():
		}
	}
	batch, b.records, b.spare, b.bytes = b.records, b.spare[:0], nil, 0
	upTo, live, b.pending = b.tailPos, b.live, false
	b.mu.Unlock()
	signal(b.space)
	return batch, upTo, live, nil
}

// waitFull waits until the buffer is full, d has passed, or the channel hurry is signalled.
func (b *buffer) waitFull(ctx context.Context, d time.Duration, hurry <-chan struct{}) {
	waitFull(ctx, d, hurry, b.filled, func() bool {
		_, full := b.progress()
		return full
	})
}

// waitFull waits until the function full reports true, d has passed, or the channel hurry is
// signalled. It calls full again after each signal on filled, because the signal may be left over
// from an earlier batch.
func waitFull(ctx context.Context, d time.Duration, hurry, filled <-chan struct{}, full func() bool) {
	t := time.NewTimer(d)
	defer t.Stop()
	for !full() {
		select {
		case <-filled:
			continue
		case <-t.C:
		case <-hurry:
		case <-ctx.Done():
		}
		return
	}
}

// extend appends the records that have arrived since the batch was read. It does not wait.
func (b *buffer) extend(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error) {
	if ctx.Err() != nil {
		return nil, 0, false, context.Cause(ctx)
	}
	b.mu.Lock()
	if b.pending {
		batch = append(batch, b.records...)
		clear(b.records)
		b.records, b.bytes = b.records[:0], 0
		upTo, live, b.pending = b.tailPos, b.live, false
	}
	b.mu.Unlock()
	signal(b.space)
	return batch, upTo, live, nil
}

// recycle keeps the memory of an applied batch for reuse.
func (b *buffer) recycle(batch []events.Record) {
	clear(batch)
	b.mu.Lock()
	b.spare = batch[:0]
	b.mu.Unlock()
}

// progress returns the position of the tail, and whether the tail is blocked because the buffer is
// full.
func (b *buffer) progress() (events.Position, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tailPos, b.full()
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
