package projections

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// Fact is like events.Decode, but reuses the decoded fact if the record has one. The result may be
// shared with other projections and MUST NOT be modified.
func Fact(r *events.Record) (events.Fact, error) {
	if r.Shared != nil {
		return r.Shared, nil
	}
	return events.Decode(*r)
}

// Facts decodes a batch and returns the fact of batch[i] at index i. The entry for a record of an
// unknown type is nil, because a newer release may have written it. A record of a known type that
// does not decode is corrupt, and Facts returns an error.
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

// FactsAfterHorizon is like Facts, for a projection whose state is stored in the base of a log, and whose filter lists
// events.GapType. A gap shows that such a projection lacks events, so it is events.ErrDropped, and leads to a Reset.
func FactsAfterHorizon(batch []events.Record) ([]events.Fact, error) {
	for i := range batch {
		if batch[i].IsGap() {
			return nil, events.ErrDropped
		}
	}
	return Facts(batch)
}

// StreamReader reads single streams. Projections use it to check that their stored position belongs
// to this log.
type StreamReader interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}
