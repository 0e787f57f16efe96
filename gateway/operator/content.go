package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/x/access"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// parallelBlobs is the number of a request's blobs that are handled at once. It hides the latency of an object store.
const parallelBlobs = 16

var contentServiceDecl = service{
	name: op.ContentServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewContentServiceHandler(a.contentService, opts)
	},
	procedures: map[string]procedure{
		op.ContentServiceFindBlobsProcedure: {roles: access.Submitters},
		op.ContentServicePutBlobsProcedure:  {roles: access.Submitters},
	},
	limits: fieldLimits{
		"shardy.operator.v1.FindBlobsRequest.sha256": MaxInputs,
		"shardy.operator.v1.PutBlobsRequest.data":    MaxInputs,
	},
}

// contentService finds and stores blobs in batches.
type contentService struct {
	content *contentStore
	uploads *uploader
}

func newContentService(c *components) *contentService {
	return &contentService{
		content: c.content,
		uploads: c.uploads,
	}
}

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
func (svc *contentService) FindBlobs(
	ctx context.Context, req *operatorv1.FindBlobsRequest,
) (*operatorv1.FindBlobsResponse, error) {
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
		_, err := svc.content.findBlob(ctx, req.Sha256[i])
		found[i] = err == nil
		if errors.Is(err, errBlob) {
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
func (svc *contentService) PutBlobs(
	ctx context.Context, req *operatorv1.PutBlobsRequest,
) (*operatorv1.PutBlobsResponse, error) {
	for i, data := range req.Data {
		if len(data) > MaxBlobBytes {
			return nil, invalidField(fmt.Sprintf("data[%d]", i), "must be at most 16 MiB")
		}
	}
	refs, err := svc.uploads.putBlobs(ctx, req.Pipeline, req.Data...)
	if err != nil {
		return nil, err
	}
	return &operatorv1.PutBlobsResponse{Refs: refs}, nil
}
