package projections

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// Fact is events.Decode for a record of a batch. Other projections may have the same fact: it MUST NOT be changed.
func Fact(r *events.Record) (events.Fact, error) {
	if r.Shared != nil {
		return r.Shared, nil
	}
	return events.Decode(*r)
}

// Facts decodes a batch: the fact of batch[i] is at i. A record of a type that this program does not know has nil there, as
// newer programs may have written it. One that does not decode as its fact is damage, and an error.
func Facts(batch []events.Record) ([]events.Fact, error) {
	facts := make([]events.Fact, len(batch))
	for i := range batch {
		f, err := Fact(&batch[i])
		if err != nil && !errors.Is(err, events.ErrUnknownType) {
			return nil, err
		}
		facts[i] = f
	}
	return facts, nil
}

// StreamReader reads single streams: how a stored place is held against the log it claims to come from.
type StreamReader interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}
