package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// CompleteDecision appends the rest of a decision that an interrupted copy has divided, if the log whose last move is m
// ends within one. It MUST precede every other append to a log that is being reclaimed.
func (m Move) CompleteDecision(ctx context.Context, log events.Log) error {
	rest, err := m.restOfDecision(ctx, log)
	if err != nil || len(rest.Events) == 0 {
		return err
	}
	_, err = log.Append(ctx, rest.Stream, rest.Want, rest.Events...)
	return err
}

// restOfDecision returns the events that the last decision of an unfinished copy lacks. A copy divides only a decision
// that is too large for one of its appends.
func (m Move) restOfDecision(ctx context.Context, log events.Log) (rest events.Batch, _ error) {
	if m.State != Arriving {
		return rest, nil
	}
	last, err := LastEvent(ctx, log, m.Pos)
	if err != nil || last.Pos == 0 {
		return rest, err
	}
	e, err := events.DecodeEnvelope(last)
	if err != nil || e.Index+1 >= e.Count {
		return rest, err
	}
	drafts, err := replayDecision(ctx, log, last.Stream, last.Rev-uint64(e.Index))
	if err != nil {
		return rest, fmt.Errorf("%w. It has only %d of the %d events of the last decision in %q, and the others cannot "+
			"be derived: %w", m.Refusal(), e.Index+1, e.Count, last.Stream, err)
	}
	return events.Batch{Stream: last.Stream, Want: events.At(last.Rev), Events: drafts}, nil
}

var errNoReplay = errors.New("its command does not lead to the recorded events; restore a backup")

// replayDecision makes the decision that begins at the given revision again, and returns the events that the stream
// lacks. They equal the original ones, because decisions are pure and their first event has the command.
func replayDecision(ctx context.Context, log events.Log, stream string, first uint64) ([]events.Draft, error) {
	kind, id, _ := rooms.ByStream(stream)
	entity := kind.Open(id)
	var rest []events.Draft
	for e, err := range logread.Required(log, stream).Facts(ctx, events.Span{}) {
		switch {
		case err != nil:
		case e.Rev < first:
			err = entity.Evolve(e.Fact)
		case e.Rev == first:
			rest, err = decideAgain(entity, e.Record)
		}
		if err != nil {
			return nil, err
		}
		if e.Rev < first {
			continue
		}
		if len(rest) == 0 || !bytes.Equal(rest[0].Meta, e.Meta) { // It has the count and the digest of the data.
			return nil, errNoReplay
		}
		rest = rest[1:]
	}
	if len(rest) == 0 {
		return nil, errNoReplay
	}
	return rest, nil
}

// decideAgain returns all events of the decision that begins with the given record.
func decideAgain(entity actors.Entity, first events.Record) ([]events.Draft, error) {
	e, err := events.DecodeEnvelope(first)
	if err != nil || e.Command == nil {
		return nil, cmp.Or(err, errNoReplay)
	}
	d, err := entity.Decide(e.Rules, e.Command)
	if err != nil {
		return nil, err
	}
	return events.Encode(events.Origin{
		ID:          first.ID.Command(),
		Command:     e.Command,
		Correlation: e.Correlation,
		Node:        e.Node,
		Epoch:       e.Epoch,
		Rules:       e.Rules,
	}, d.Facts)
}
