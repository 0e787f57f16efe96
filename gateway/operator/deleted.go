package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxStoredModules is the number of modules that are cached as being in the store.
const maxStoredModules = 1024

// generation returns a number that changes whenever a deletion may have made a cache stale. It is 0
// if nothing was ever deleted.
func (a *API) generation() uint64 {
	if a.deps.Deleter == nil {
		return 0
	}
	return a.deps.Deleter.Generation()
}

// moduleStored reports whether the bytes of an admitted module, or of its source, are still in the store.
func (a *API) moduleStored(ctx context.Context, name []byte) (bool, error) {
	if checked, _ := a.storedModules.Get([32]byte(name)); checked == a.generation() {
		return true, nil
	}
	return a.lookUpInStore(ctx, name)
}

// lookUpInStore is like moduleStored, but always looks in the store, because content can also be lost or damaged.
func (a *API) lookUpInStore(ctx context.Context, name []byte) (bool, error) {
	generation := a.generation()
	_, err := a.renew(ctx, [32]byte(name))
	if errors.Is(err, blobs.ErrNotFound) {
		return false, nil
	}
	if err == nil {
		a.storedModules.Add([32]byte(name), generation)
	}
	return err == nil, err
}

// admissionStands reports whether the content of an admission is still in the store.
func (a *API) admissionStands(ctx context.Context, m *eventv1.ModuleAdmitted) (bool, error) {
	stored, err := a.lookUpInStore(ctx, m.Name)
	if !stored || m.Source == nil {
		return stored, err
	}
	return a.lookUpInStore(ctx, m.Source.Sha256)
}

// moduleErased reports whether a deletion has removed a module. It does not wait for one that is in progress.
func (a *API) moduleErased(ctx context.Context, name []byte) bool {
	if a.generation() == 0 || len(name) != 32 {
		return false
	}
	content, _, err := a.deps.Blobs.Open(ctx, [32]byte(name))
	if err == nil {
		content.Close()
	}
	return errors.Is(err, blobs.ErrNotFound)
}

// orDeleted returns the error of a download, or actors.ErrDeleted if the job or the pipeline was
// deleted while it was being read.
func (a *API) orDeleted(ctx context.Context, at actors.Address, err error) error {
	if !errors.Is(err, events.ErrCorrupt) && !isLost(err) {
		return err
	}
	deleted, _ := a.readDeleted(ctx, at) // If this read fails, the download's own error stands.
	return cmp.Or(actors.Deleted(deleted), err)
}

// readDeleted returns the deletion of a job or a pipeline, or nil if it still has its content.
func (a *API) readDeleted(ctx context.Context, at actors.Address) (deleted *eventv1.ContentDeleted, err error) {
	// Only a discard can follow the deletion.
	err = a.readFacts(ctx, at.Stream(), events.Span{Back: true, Limit: 2}, func(f events.Fact, _ events.Record) bool {
		deleted, _ = f.(*eventv1.ContentDeleted)
		return deleted == nil
	})
	return deleted, err
}

// checkOutputHeld returns actors.ErrDeleted if a job was deleted, unless a pipeline that reuses its
// verdict still holds the output. That pipeline has the same tenant, and its results name this job.
func (a *API) checkOutputHeld(ctx context.Context, v *jobView) error {
	if v.job.Deleted != nil && v.job.Verdict != nil {
		for _, id := range slices.Backward(v.reusedBy) {
			if deleted, err := a.readDeleted(ctx, actors.PipelineAddress(id)); deleted == nil {
				return err
			}
		}
	}
	return actors.Deleted(v.job.Deleted)
}
