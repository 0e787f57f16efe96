package storage

import (
	"context"
	"errors"
	"iter"
	"math"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// sampleEvents is the number of events that a start examines at each of a few places in the log.
const sampleEvents = 256

// allEvents also matches system events, so a sample ends after sampleEvents records whatever their types are.
var allEvents = events.Filter{Types: []string{""}}

// Beginning returns a position that precedes all events of the deployment, and follows nearly all that other
// applications wrote before it. Its cost does not depend on the length of the log.
//
// A deployment begins with its identity, or with the record of the copy that brought it here. The exception is one
// that a release without identities has started, for which Beginning returns 0. Such a release has joined the
// members before anything else if its log was remote, and is at the start of a local log.
func Beginning(ctx context.Context, log events.Log) (events.Position, error) {
	first, err := earliestOf(ctx, log, identityAddress.Stream(), events.MoveStream)
	back, ok := log.(events.Backward)
	if err != nil || first == math.MaxUint64 || !ok {
		return 0, err
	}
	older, err := earliestOf(ctx, log, membersAddress.Stream(), policyAddress.Stream())
	if err != nil || older < first {
		return 0, err
	}
	beginning, err := skipForeign(back.ReadAllBack(ctx, first, allEvents))
	if beginning == 0 {
		return 0, err
	}
	if at, err := skipForeign(log.ReadAll(ctx, 0, allEvents)); at == 0 {
		return 0, err
	}
	return beginning, nil
}

// earliestOf returns the position of the first event in any of the streams, or the largest position.
func earliestOf(ctx context.Context, log events.Log, streams ...string) (events.Position, error) {
	earliest := events.Position(math.MaxUint64)
	for _, stream := range streams {
		r, found, err := logread.Optional(log, stream).First(ctx)
		if err != nil {
			return 0, err
		}
		if found {
			earliest = min(earliest, r.Pos)
		}
	}
	return earliest, nil
}

// skipForeign returns the position of the last of sampleEvents records, or 0 unless there are that many and all are
// foreign. A corrupt record is left to the readers that need it.
func skipForeign(records iter.Seq2[events.Record, error]) (events.Position, error) {
	n := 0
	for r, err := range records {
		if errors.Is(err, events.ErrCorrupt) {
			break
		}
		if err != nil || r.IsGap() || rooms.Owns(r.Stream) {
			return 0, err
		}
		n++
		if n == sampleEvents {
			return r.Pos, nil
		}
	}
	return 0, nil
}

// Since returns a view of the log whose ReadAll and Tail start no earlier than a position. It has none of the
// optional interfaces.
func Since(log events.Log, beginning events.Position) events.Log {
	return laterLog{Log: log, beginning: beginning}
}

type laterLog struct {
	events.Log
	beginning events.Position
}

func (l laterLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return l.Log.ReadAll(ctx, max(after, l.beginning), f)
}

func (l laterLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return l.Log.Tail(ctx, max(after, l.beginning), f)
}
