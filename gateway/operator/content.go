package operator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// parallelBlobs is the number of a request's blobs that are handled at once. It hides the latency of an object store.
const parallelBlobs = 16

// eachBlob calls do concurrently for the indices below n, until one call fails.
func eachBlob(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(n, parallelBlobs) {
		group.Go(func() (err error) {
			for i := first; i < n && err == nil; i += parallelBlobs {
				if err = context.Cause(ctx); err == nil {
					err = do(ctx, i)
				}
			}
			return err
		})
	}
	return group.Wait()
}

// FindBlobs reports which blobs need no upload, and protects those from a sweep.
func (a *API) FindBlobs(ctx context.Context, req *operatorv1.FindBlobsRequest) (*operatorv1.FindBlobsResponse, error) {
	first := make(map[[32]byte]int, len(req.Sha256)) // A repeated hash is looked up once.
	for i, sum := range req.Sha256 {
		if len(sum) != sha256.Size {
			return nil, invalidField(fmt.Sprintf("sha256[%d]", i), "must be 32 bytes long")
		}
		if _, ok := first[[32]byte(sum)]; !ok {
			first[[32]byte(sum)] = i
		}
	}
	found := make([]bool, len(req.Sha256))
	err := eachBlob(ctx, len(found), func(ctx context.Context, i int) error {
		if first[[32]byte(req.Sha256[i])] != i {
			return nil
		}
		_, err := a.findBlob(ctx, req.Sha256[i])
		if found[i] = err == nil; errors.Is(err, errBlob) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, sum := range req.Sha256 {
		found[i] = found[first[[32]byte(sum)]]
	}
	return &operatorv1.FindBlobsResponse{Found: found}, nil
}

// PutBlobs stores several blobs.
func (a *API) PutBlobs(ctx context.Context, req *operatorv1.PutBlobsRequest) (*operatorv1.PutBlobsResponse, error) {
	for i, data := range req.Data {
		if len(data) > MaxBlobBytes {
			return nil, invalidField(fmt.Sprintf("data[%d]", i), "must be at most 16 MiB")
		}
	}
	refs, err := a.putBlobs(ctx, req.Pipeline, req.Data...)
	if err != nil {
		return nil, err
	}
	return &operatorv1.PutBlobsResponse{Refs: refs}, nil
}

// putBlobs stores the caller's uploads durably, and records their owner. pipeline may be empty.
func (a *API) putBlobs(ctx context.Context, pipeline string, data ...[]byte) ([]*eventv1.BlobRef, error) {
	refs := make([]*eventv1.BlobRef, len(data))
	u, err := a.beginUpload(ctx, pipeline)
	if err != nil {
		return refs, err
	}
	release, err := a.admitUpload(ctx, nil, data...)
	defer release()
	if err != nil {
		return refs, err
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	if err := packTogether(ctx, a, data, func(d []byte) []byte { return d }); err != nil {
		return refs, err
	}
	err = eachBlob(ctx, len(data), func(ctx context.Context, i int) (err error) {
		refs[i], err = a.storeBlob(ctx, data[i])
		return err
	})
	staged := slices.ContainsFunc(data, func(d []byte) bool { return len(d) <= events.MaxStagedBytes })
	if staged && a.deps.SyncStaged != nil {
		if err := a.deps.SyncStaged(ctx); err != nil {
			return refs, err
		}
	}
	claimErr := a.claimUpload(ctx, u, refs) // After a failure, some of the blobs may be stored.
	return refs, cmp.Or(err, claimErr)
}
