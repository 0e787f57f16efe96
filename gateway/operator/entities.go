package operator

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// An entityReader reads the state of entities from their streams. It keeps nothing between calls. A method that
// takes a caller reports the work of other tenants as not found.
type entityReader struct {
	log Log
}

func newEntityReader(c *components) *entityReader {
	return &entityReader{log: c.deps.Log}
}

// readFacts calls do for each fact of a stream, with its record, until do returns false. It returns
// errNotFound if the stream does not exist.
func (er *entityReader) readFacts(
	ctx context.Context, stream string, span events.Span, do func(events.Fact, events.Record) bool,
) error {
	for e, err := range logread.Required(er.log, stream).Facts(ctx, span) {
		if err != nil {
			return streamError(stream, err)
		}
		if !do(e.Fact, e.Record) {
			break
		}
	}
	return nil
}

// streamError converts the error of a read, so that a missing stream looks like one that the caller may not access.
func streamError(stream string, err error) error {
	if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted) {
		return missingStream(stream)
	}
	return err
}

// firstFact returns the first fact of an entity, or nil if it has none of that type.
func firstFact[T events.Fact](ctx context.Context, er *entityReader, at actors.Address) (T, error) {
	e, err := logread.Deletable(er.log, at.Stream()).FirstFact(ctx)
	first, _ := e.Fact.(T)
	return first, err
}

// isUsed reports whether an entity exists, or its stream is gone and cannot begin again.
func (er *entityReader) isUsed(ctx context.Context, at actors.Address) (bool, error) {
	_, found, err := logread.Required(er.log, at.Stream()).First(ctx)
	if deleted := errors.Is(err, events.ErrDeleted); deleted || errors.Is(err, events.ErrNotFound) {
		return deleted, nil
	}
	return found, err
}

// lastFact returns the newest fact of an entity, or nil if it has none.
func (er *entityReader) lastFact(ctx context.Context, at actors.Address) (events.Fact, error) {
	e, err := logread.Deletable(er.log, at.Stream()).LastFact(ctx)
	return e.Fact, err
}

// foldEntity returns the state of an entity. It does not check that the caller may access it.
func foldEntity[S any](ctx context.Context, er *entityReader, at actors.Address, t *actors.EntityType[S]) (S, error) {
	s, err := logread.Fold(ctx, logread.Required(er.log, at.Stream()), t.Zero(at.ID), t.Evolve)
	return s, streamError(at.Stream(), err)
}

// jobState returns a job's current state. It reads the first fact to check the tenant, and then
// reads backwards to the last fact that changed the state, because the referee's facts may follow
// the verdict.
func (er *entityReader) jobState(ctx context.Context, c *caller, id string) (*operatorv1.JobUpdate, error) {
	update, _, err := er.jobStateAt(ctx, c, id)
	return update, err
}

// jobStateAt is like jobState, and also returns the position of the job's latest fact.
func (er *entityReader) jobStateAt(
	ctx context.Context, c *caller, id string,
) (update *operatorv1.JobUpdate, latest events.Position, err error) {
	if _, err := er.jobSpec(ctx, c, id); err != nil {
		return nil, 0, err
	}
	err = er.readFacts(ctx, actors.JobAddress(id).Stream(), events.Span{Back: true},
		func(f events.Fact, r events.Record) bool {
			latest = max(latest, r.Pos)
			update = jobUpdate(id, []events.Fact{f})
			return update == nil
		})
	if update == nil {
		update = &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_OPEN}
	}
	return update, latest, err
}
