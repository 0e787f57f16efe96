package operator

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A missingStream is the name of a stream that does not exist, or that the caller may not access.
type missingStream string

func (s missingStream) Error() string { return errNotFound.Error() + ": " + string(s) }
func (s missingStream) Unwrap() error { return errNotFound }

var (
	// droppableTypes are the entity types of which users may ask for a stream that was dropped.
	droppableTypes = []string{
		actors.JobType, actors.AssignmentType, actors.PipelineType, actors.WorkerType, actors.DeletionType,
	}
	// absences are the errors with which the log and those entities report a missing stream.
	absences = []error{events.ErrNotFound, job.ErrNotFound, pipeline.ErrNotFound, worker.ErrNotRegistered}
)

// mayBeDropped reports whether an error could be the result of dropped history.
func mayBeDropped(err error) bool {
	if stream, ok := errors.AsType[missingStream](err); ok {
		entityType, _, _ := strings.Cut(string(stream), "-")
		return slices.Contains(droppableTypes, entityType)
	}
	return slices.ContainsFunc(absences, func(absence error) bool { return errors.Is(err, absence) })
}

// explainDropped adds the log's horizon to an error that reports missing work.
func (er *entityReader) explainDropped(ctx context.Context, err error) error {
	if !mayBeDropped(err) {
		return err
	}
	base, _ := logread.Horizon(ctx, er.log) // If this read fails, the answer is still true.
	if base == nil {
		return err
	}
	return fmt.Errorf("%w; %s", err, logread.ExplainMissing(base, callerOf(ctx).Is(access.Staff)))
}

// restrictHistory removes what the caller may not see.
func restrictHistory(h *operatorv1.History, c *caller) {
	if h == nil || c.Is(access.Staff) {
		return
	}
	h.Backup = ""
	h.Discarded = false
	h.Error = "" // It can name the backup.
	if c.Is(access.Client) {
		h.DroppedEvents = 0
	}
}

// errStopped ends a tail whose consumer has left its loop.
var errStopped = errors.New("the reader has stopped")

// tailComplete is like Log.Tail, but fails with events.ErrDropped rather than skip events that a reader would miss. A
// reader that begins at position 0 expects no events that were dropped earlier. The ticks include gaps.
func tailComplete(ctx context.Context, log Log, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		drops, err := logread.DropsBefore(ctx, log, after)
		if err != nil {
			yield(events.Tick{}, err)
			return
		}
		err = logread.Tail(ctx, log, after, f.WithGaps(), func(t events.Tick) error {
			if t.Event != nil && drops.Check(t.Event) != nil {
				return fmt.Errorf("%w: events after position %d are missing; watch again from position 0, or without a position",
					events.ErrDropped, after)
			}
			if !yield(t, nil) {
				return errStopped
			}
			return nil
		})
		if !errors.Is(err, errStopped) {
			yield(events.Tick{}, err)
		}
	}
}
