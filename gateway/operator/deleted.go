package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// orDeleted returns the error of a download, or actors.ErrDeleted if the job or the pipeline was
// deleted while it was being read.
func (er *entityReader) orDeleted(ctx context.Context, at actors.Address, err error) error {
	if !errors.Is(err, events.ErrCorrupt) && !isLost(err) {
		return err
	}
	deleted, _ := er.readDeleted(ctx, at) // If this read fails, the download's own error stands.
	return cmp.Or(actors.Deleted(deleted), err)
}

// readDeleted returns the deletion of a job or a pipeline, or nil if it still has its content.
func (er *entityReader) readDeleted(
	ctx context.Context, at actors.Address,
) (deleted *eventv1.ContentDeleted, err error) {
	// Only a discard can follow the deletion, if that was decided before version 8 of the rules.
	err = er.readFacts(ctx, at.Stream(), events.Span{Back: true, Limit: 2}, func(f events.Fact, _ events.Record) bool {
		deleted, _ = f.(*eventv1.ContentDeleted)
		return deleted == nil
	})
	return deleted, err
}

// checkOutputHeld returns actors.ErrDeleted if a job was deleted, unless a pipeline that reuses its
// verdict still holds the output. That pipeline has the same tenant, and its results name this job.
func (er *entityReader) checkOutputHeld(ctx context.Context, v *jobView) error {
	if v.job.Deleted != nil && v.job.Verdict != nil {
		for _, id := range slices.Backward(v.reusedBy) {
			if deleted, err := er.readDeleted(ctx, actors.PipelineAddress(id)); deleted == nil {
				return err
			}
		}
	}
	return actors.Deleted(v.job.Deleted)
}
