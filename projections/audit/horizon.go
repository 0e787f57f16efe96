package audit

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxAttempts limits how often a log is read again because history was dropped from it meanwhile.
const maxAttempts = 3

// extent describes which part of its history a log has. The zero value is a log whose horizon has never moved.
type extent struct {
	base *eventv1.HistoryBase // nil if nothing was dropped
	// keepsDropped is set if the log has the events that its latest HorizonMoved facts list, as a backup does.
	keepsDropped bool
}

func readExtent(ctx context.Context, log Streams) (e extent, err error) {
	e.base, err = logread.Horizon(ctx, log)
	if err != nil {
		return e, err
	}
	_, e.keepsDropped, err = logread.Deletable(log, horizonStream).At(ctx, e.base.GetNumber())
	return e, err
}

// precedes reports whether a position is before the horizon of a log from which history was dropped.
func (e extent) precedes(pos events.Position) bool {
	return e.base != nil && uint64(pos) <= e.base.Position
}

// betweenDrops calls read, and repeats that if history was dropped meanwhile. read reports whether its result holds
// even then.
func betweenDrops[T any](ctx context.Context, log Streams, read func(extent) (result T, holds bool, err error)) (none T, _ error) {
	for range maxAttempts {
		before, err := readExtent(ctx, log)
		if err != nil {
			return none, err
		}
		result, holds, err := read(before)
		if holds && err == nil || ctx.Err() != nil {
			return result, err
		}
		after, readErr := logread.Horizon(ctx, log)
		if readErr != nil {
			return none, errors.Join(err, readErr)
		}
		if after.GetNumber() == before.base.GetNumber() {
			return result, err
		}
	}
	return none, fmt.Errorf("%w, in each of %d attempts; audit a backup or a copy of the log", events.ErrDropped, maxAttempts)
}

// currentStreams reads the streams of a log as they were named at one position. If the log keeps dropped events, one
// name can stand for several streams in turn, each of which begins at revision 0.
type currentStreams struct {
	log          Streams
	keepsDropped bool
	at           events.Position
}

// Read implements [Streams]. It does not read backwards.
func (c *currentStreams) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if !c.keepsDropped {
		return c.log.Read(ctx, stream, span)
	}
	at := c.at
	return func(yield func(events.Record, error) bool) {
		var first events.Position
		for r, err := range logread.Required(c.log, stream).Records(ctx, events.Span{}) {
			if err != nil {
				yield(r, err)
				return
			}
			if r.Pos > at {
				break
			}
			if r.Rev == 0 {
				first = r.Pos
			}
		}
		begun, yielded := false, 0
		for r, err := range logread.Required(c.log, stream).Records(ctx, events.Span{}) {
			if err != nil {
				yield(r, err)
				return
			}
			if begun && r.Rev == 0 {
				return
			}
			begun = r.Pos >= first
			if !begun || r.Rev < span.From {
				continue
			}
			yielded++
			if !yield(r, nil) || yielded == span.Limit {
				return
			}
		}
	}
}

// lacksJob reports whether the log no longer has the job that existed under an ID at the position of a record.
func (x *evidenceVerifier) lacksJob(ctx context.Context, r *events.Record, id string) (bool, error) {
	if x.extent.base == nil || events.CheckEntityID(id) != nil {
		return false, nil
	}
	first, found, err := logread.Deletable(x.log, jobPrefix+id).First(ctx)
	return !found || first.Pos > r.Pos, err
}

// wasDropped reports whether a job that a record of a pipeline names is gone, and was allowed to go. It counts those.
func (x *evidenceVerifier) wasDropped(ctx context.Context, r *events.Record, pipeline, job string) (bool, error) {
	lacks, err := x.lacksJob(ctx, r, job)
	if err != nil || !lacks {
		return false, err
	}
	if pipeline != x.lastPipeline.id {
		released, err := x.isReleased(ctx, pipelinePrefix, pipeline)
		if err != nil {
			return false, err
		}
		x.lastPipeline.id = pipeline
		x.lastPipeline.released = released
	}
	if x.lastPipeline.released {
		x.sum.DroppedJobs++
	}
	return x.lastPipeline.released, nil
}

// isReleased reports whether a pipeline or a job was deleted before the horizon. Until then, its jobs or its segments
// must stay in the log.
func (x *evidenceVerifier) isReleased(ctx context.Context, prefix, id string) (bool, error) {
	if events.CheckEntityID(id) != nil {
		return false, nil
	}
	for r, err := range logread.Deletable(x.log, prefix+id).Records(ctx, events.Span{}) {
		if err != nil || r.Type == typeContentDeleted {
			return err == nil && x.extent.precedes(r.Pos), err
		}
	}
	return false, nil
}
