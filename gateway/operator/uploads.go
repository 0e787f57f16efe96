package operator

import (
	"cmp"
	"context"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// uploadTimeout limits the time for storing and recording content that has been received.
const uploadTimeout = 5 * time.Minute

// uninterrupted returns a context that outlasts the caller's connection. Content that was stored without the fact that
// refers to it would be out of the reach of every deletion.
func uninterrupted(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), uploadTimeout)
}

// An upload says to whom the content of a request belongs until work refers to it.
type upload struct {
	owner string // empty for an admin's or an operator's upload without a pipeline, which is not recorded

	// These fields are set if the content is for the input of a pipeline, and is to be deleted with it.
	pipeline, tenant string
	generation       uint64 // at which the pipeline was not deleted
}

// beginUpload checks that the caller may upload for a pipeline, unless that is empty.
func (a *API) beginUpload(ctx context.Context, pipeline string) (upload, error) {
	c := callerOf(ctx)
	u := upload{pipeline: pipeline, generation: a.generation()}
	if c.role == Client {
		u.owner = c.owner
	}
	if pipeline == "" {
		return u, nil
	}
	var err error
	u.tenant, err = a.pipelineTenant(ctx, c, pipeline)
	u.owner = cmp.Or(u.owner, u.tenant)
	if err != nil || u.generation == 0 {
		return u, err
	}
	deleted, err := a.readDeleted(ctx, actors.PipelineAddress(pipeline))
	return u, cmp.Or(err, actors.Deleted(deleted))
}

// claimUpload records the owner of stored content. It skips nil references.
func (a *API) claimUpload(ctx context.Context, u upload, refs []*eventv1.BlobRef) error {
	if u.owner == "" {
		return nil
	}
	err := eachBlob(ctx, len(refs), func(ctx context.Context, i int) error {
		if refs[i] == nil {
			return nil
		}
		return a.owners.ClaimFor(ctx, u.pipeline, u.owner, [32]byte(refs[i].Sha256), refs[i].Size)
	})
	if err != nil || u.pipeline == "" || u.generation == a.generation() {
		return err
	}
	return a.repeatFinishedDeletion(ctx, u)
}

// repeatFinishedDeletion handles a pipeline that may have been deleted during an upload. A deletion that still runs
// finds the new claims by itself, and one that has finished is requested again.
func (a *API) repeatFinishedDeletion(ctx context.Context, u upload) error {
	deleted, err := a.readDeleted(ctx, actors.PipelineAddress(u.pipeline))
	if deleted == nil {
		return err
	}
	s, err := a.deps.Deleter.Get(ctx, deleted.Deletion)
	if err == nil && s.Phase == deletion.Finished {
		_, err = a.deps.Deleter.Request(ctx, &eventv1.DeletionRequested{
			Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Tenant: u.tenant, Work: u.pipeline,
			By: callerOf(ctx).name, Reason: "an upload ended after the pipeline's deletion",
		})
	}
	return cmp.Or(err, actors.Deleted(deleted))
}
