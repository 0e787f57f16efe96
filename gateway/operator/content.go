package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/access"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// parallelBlobs is the number of a request's blobs that are handled at once. It hides the latency of an object store.
const parallelBlobs = 16

// parallelJoins is the number of joins that hold their result in memory at once. A request of a few bytes can need
// MaxBlobBytes. The others wait, and Config.MaxRequests bounds their number.
const parallelJoins = 16

var blobJoinServiceDecl = service{
	name: op.BlobJoinServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewBlobJoinServiceHandler(a.contentService, opts)
	},
	procedures: map[string]procedure{op.BlobJoinServiceJoinBlobsProcedure: {roles: access.Submitters}},
	limits:     fieldLimits{"shardy.operator.v1.JoinBlobsRequest.parts": MaxInputs},
}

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
	joins   chan struct{} // has an element for each running join
}

func newContentService(c *components) *contentService {
	return &contentService{
		content: c.content,
		uploads: c.uploads,
		joins:   make(chan struct{}, parallelJoins),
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

// JoinBlobs stores the concatenation of stored blobs and new bytes.
func (svc *contentService) JoinBlobs(
	ctx context.Context, req *operatorv1.JoinBlobsRequest,
) (*operatorv1.JoinBlobsResponse, error) {
	offsets, err := partOffsets(req.Parts)
	if err != nil {
		return nil, err
	}
	select {
	case svc.joins <- struct{}{}:
		defer func() { <-svc.joins }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	joined := make([]byte, offsets[len(req.Parts)])
	err = eachBlob(ctx, len(req.Parts), func(ctx context.Context, i int) error {
		dst := joined[offsets[i]:offsets[i+1]]
		if ref := req.Parts[i].GetRef(); ref != nil {
			return svc.readPart(ctx, fmt.Sprintf("parts[%d].ref", i), ref, dst)
		}
		copy(dst, req.Parts[i].GetData())
		return nil
	})
	if err != nil {
		return nil, err
	}
	refs, err := svc.uploads.putBlobs(ctx, req.Pipeline, joined)
	if err != nil {
		return nil, err
	}
	return &operatorv1.JoinBlobsResponse{Ref: refs[0]}, nil
}

// partOffsets checks the parts of a join, and returns the offset of each, followed by the total size.
func partOffsets(parts []*operatorv1.BlobPart) ([]uint64, error) {
	offsets := make([]uint64, len(parts)+1)
	for i, part := range parts {
		size := uint64(len(part.GetData()))
		if ref := part.GetRef(); ref != nil {
			field := fmt.Sprintf("parts[%d]", i)
			if size > 0 {
				return nil, invalidField(field, "must have either ref or data, not both")
			}
			if err := checkRef(field+".ref", ref, MaxBlobBytes); err != nil {
				return nil, err
			}
			size = ref.Size
		}
		offsets[i+1] = offsets[i] + size
	}
	if total := offsets[len(parts)]; total > MaxBlobBytes {
		return nil, invalidField("parts", fmt.Sprintf("must have at most 16 MiB in total, got %d bytes", total))
	}
	return offsets, nil
}

// readPart copies a blob that the caller can find into dst, which has the reference's size. A damaged blob counts as
// unknown, so that the caller uploads it again.
func (svc *contentService) readPart(ctx context.Context, field string, ref *eventv1.BlobRef, dst []byte) error {
	stored, err := svc.content.findBlob(ctx, ref.Sha256)
	if err == nil { // If the sizes differ, only this read shows whether the stored copy is the wrong one.
		err = svc.content.sendContent(ctx, stored, func(data []byte) error {
			dst = dst[copy(dst, data):]
			return nil
		})
	}
	switch {
	case isLost(err) || errors.Is(err, errBlob):
		return fmt.Errorf("%s: %w", field, errBlob)
	case err == nil && stored.Size != ref.Size:
		return invalidField(field, "size does not match the size of the stored content")
	}
	return err
}
