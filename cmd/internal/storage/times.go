package storage

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// OriginalTimes returns a view of the log whose last move is m, for readers that show or compare the
// times of events. A log stamps a copied event with the time of the copy, so the view gives such an
// event the time of its command instead. Of the optional interfaces, it has only events.Backward.
func OriginalTimes(log events.Log, m Move) events.Log {
	if m.State != Arrived {
		return log
	}
	return retimedLog{Log: log, arrived: m.Pos}
}

type retimedLog struct {
	events.Log
	arrived events.Position // the events before it may have been copied
}

func (l retimedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return l.retimed(ctx, l.Log.Read(ctx, stream, span))
}

func (l retimedLog) ReadAll(
	ctx context.Context, after events.Position, f events.Filter,
) iter.Seq2[events.Record, error] {
	return l.retimed(ctx, l.Log.ReadAll(ctx, after, f))
}

func (l retimedLog) ReadAllBack(
	ctx context.Context, before events.Position, f events.Filter,
) iter.Seq2[events.Record, error] {
	back, ok := l.Log.(events.Backward)
	if !ok {
		return func(yield func(events.Record, error) bool) {
			yield(events.Record{}, fmt.Errorf("read the log backwards: %w", events.ErrUnsupported))
		}
	}
	return l.retimed(ctx, back.ReadAllBack(ctx, before, f))
}

func (l retimedLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		var last decisionTime
		for tick, err := range l.Log.Tail(ctx, after, f) {
			if err == nil && tick.Event != nil {
				if err = l.retime(ctx, tick.Event, &last); err != nil {
					tick = events.Tick{}
				}
			}
			if !yield(tick, err) || err != nil {
				return
			}
		}
	}
}

func (l retimedLog) retimed(
	ctx context.Context, records iter.Seq2[events.Record, error],
) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		var last decisionTime
		for r, err := range records {
			if err == nil {
				err = l.retime(ctx, &r, &last)
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// A decisionTime is the time of a decision's command, which only its first event holds.
type decisionTime struct {
	stream string
	first  uint64 // the revision of that event
	us     int64  // 0 if the command has no time
}

// retime corrects the time of r. It reads the first event of r's decision unless last describes it.
// A malformed event keeps its time, and is left to the reader.
func (l retimedLog) retime(ctx context.Context, r *events.Record, last *decisionTime) error {
	if r.Pos >= l.arrived || !rooms.Owns(r.Stream) {
		return nil
	}
	envelope, err := events.DecodeEnvelope(*r)
	if err != nil || uint64(envelope.Index) > r.Rev {
		return nil
	}
	if first := r.Rev - uint64(envelope.Index); last.stream != r.Stream || last.first != first {
		if first != r.Rev {
			head, _, err := logread.Deletable(l.Log, r.Stream).At(ctx, first)
			if err != nil {
				return err
			}
			envelope, _ = events.DecodeEnvelope(head) // A missing record has an empty envelope.
		}
		*last = decisionTime{stream: r.Stream, first: first, us: envelope.GetCommand().GetAtUs()}
	}
	if last.us > 0 {
		r.Time = time.UnixMicro(last.us).UTC()
	}
	return nil
}
