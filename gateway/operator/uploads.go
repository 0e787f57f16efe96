package operator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// uploadTimeout limits the time for storing and recording content that has been received.
const uploadTimeout = 5 * time.Minute

// An uploader stores content that no work refers to yet. It applies the quotas and records the content's owner,
// so that a deletion can find it.
type uploader struct {
	deleter    *deleter.Deleter                // may be nil
	quotas     *tenants.Quotas                 // may be nil
	syncStaged func(ctx context.Context) error // may be nil
	owners     *ownership.Registry
	entities   *entityReader
	content    *contentStore
}

func newUploader(c *components) *uploader {
	return &uploader{
		deleter:    c.deps.Deleter,
		quotas:     c.deps.Quotas,
		syncStaged: c.deps.SyncStaged,
		owners:     c.owners,
		entities:   c.entities,
		content:    c.content,
	}
}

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
func (up *uploader) beginUpload(ctx context.Context, pipeline string) (upload, error) {
	c := callerOf(ctx)
	u := upload{pipeline: pipeline, generation: up.content.generation()}
	if c.Is(access.Client) {
		u.owner = c.owner
	}
	if pipeline == "" {
		return u, nil
	}
	var err error
	u.tenant, err = up.entities.pipelineTenant(ctx, c, pipeline)
	u.owner = cmp.Or(u.owner, u.tenant)
	if err != nil || u.generation == 0 {
		return u, err
	}
	deleted, err := up.entities.readDeleted(ctx, actors.PipelineAddress(pipeline))
	return u, cmp.Or(err, actors.Deleted(deleted))
}

// claimUpload records the owner of stored content. It skips nil references.
func (up *uploader) claimUpload(ctx context.Context, u upload, refs []*eventv1.BlobRef) error {
	if u.owner == "" {
		return nil
	}
	err := eachBlob(ctx, len(refs), func(ctx context.Context, i int) error {
		if refs[i] == nil {
			return nil
		}
		return up.owners.ClaimFor(ctx, u.pipeline, u.owner, [32]byte(refs[i].Sha256), refs[i].Size)
	})
	if err != nil || u.pipeline == "" || u.generation == up.content.generation() {
		return err
	}
	return up.repeatFinishedDeletion(ctx, u)
}

// repeatFinishedDeletion handles a pipeline that may have been deleted during an upload. A deletion that still runs
// finds the new claims by itself, and one that has finished is requested again.
func (up *uploader) repeatFinishedDeletion(ctx context.Context, u upload) error {
	deleted, err := up.entities.readDeleted(ctx, actors.PipelineAddress(u.pipeline))
	if deleted == nil {
		return err
	}
	s, err := up.deleter.Get(ctx, deleted.Deletion)
	if err == nil && s.Phase == deletion.Finished {
		_, err = up.deleter.Request(ctx, &eventv1.DeletionRequested{
			Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Tenant: u.tenant, Work: u.pipeline,
			By: callerOf(ctx).name, Reason: "an upload ended after the pipeline's deletion",
		})
	}
	return cmp.Or(err, actors.Deleted(deleted))
}

// putBlobs stores the caller's uploads durably, and records their owner. pipeline may be empty.
func (up *uploader) putBlobs(ctx context.Context, pipeline string, data ...[]byte) ([]*eventv1.BlobRef, error) {
	refs := make([]*eventv1.BlobRef, len(data))
	u, err := up.beginUpload(ctx, pipeline)
	if err != nil {
		return refs, err
	}
	release, err := up.admitUpload(ctx, nil, data...)
	defer release()
	if err != nil {
		return refs, err
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	if err := packTogether(ctx, up.content, data, func(d []byte) []byte { return d }); err != nil {
		return refs, err
	}
	err = eachBlob(ctx, len(data), func(ctx context.Context, i int) (err error) {
		refs[i], err = up.content.storeBlob(ctx, data[i])
		return err
	})
	staged := slices.ContainsFunc(data, func(d []byte) bool { return len(d) <= events.MaxStagedBytes })
	if staged && up.syncStaged != nil {
		if err := up.syncStaged(ctx); err != nil {
			return refs, err
		}
	}
	claimErr := up.claimUpload(ctx, u, refs) // After a failure, some of the blobs may be stored.
	return refs, cmp.Or(err, claimErr)
}
