package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const (
	// maxBlocksPerRequest is the number of blocks in a PutBlocks request.
	maxBlocksPerRequest = 16
	// joinTimePerBlock is added to uploadTimeout, so that a join succeeds in a store that copies 2 MiB per second.
	joinTimePerBlock = 500 * time.Millisecond
)

var blockServiceDecl = service{
	name: op.BlockServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewBlockServiceHandler(newBlockService(a.shared), opts)
	},
	procedures: map[string]procedure{
		op.BlockServiceFindBlocksProcedure: {roles: access.Submitters},
		op.BlockServicePutBlocksProcedure:  {roles: access.Submitters},
		op.BlockServiceJoinBlocksProcedure: {roles: access.Submitters},
	},
	limits: fieldLimits{"shardy.operator.v1.PutBlocksRequest.blocks": maxBlocksPerRequest},
	errors: []mapping{
		{err: errUploads, code: connect.CodeResourceExhausted, reason: "BUSY"},
		{err: blobs.ErrMismatch, code: connect.CodeInvalidArgument, reason: "CONTENT_MISMATCH"},
		{err: blocks.ErrInvalid, code: connect.CodeInvalidArgument, reason: "INVALID"},
	},
}

// A blockStore is a blob store that accepts content in blocks.
type blockStore interface {
	MissingBlocks(ctx context.Context, u blobs.Upload) ([]uint32, error)
	PutBlock(ctx context.Context, u blobs.Upload, index uint32, coded []byte) error
	JoinBlocks(ctx context.Context, u blobs.Upload) error
	ForgetUpload(ctx context.Context, u blobs.Upload) error
}

var _ blockStore = (*blobs.Store)(nil)

// blockService stores content that arrives in blocks.
type blockService struct {
	store    blockStore // nil if the blob store does not accept blocks
	rules    func() uint32
	policies *policyCache
	content  *contentStore
	uploads  *uploader
	open     *openUploads
}

func newBlockService(c *components) *blockService {
	store, _ := c.deps.Blobs.(blockStore)
	return &blockService{
		store:    store,
		rules:    c.deps.Rules,
		policies: c.policies,
		content:  c.content,
		uploads:  c.uploads,
		open:     newOpenUploads(),
	}
}

// uploadOf checks the content that a request announces, and returns the caller's upload of it. Clients with the same
// tenants share their uploads, and so do all admins and operators, who can read all content.
func (svc *blockService) uploadOf(ctx context.Context, content *eventv1.BlobRef) (blobs.Upload, error) {
	switch {
	case svc.store == nil:
		return blobs.Upload{}, fmt.Errorf("%w: the blob store does not accept blocks", events.ErrUnsupported)
	case svc.rules() < blocks.Rules:
		return blobs.Upload{}, fmt.Errorf("an upload in blocks: %w", host.ErrUpgrading)
	}
	if err := checkRef("content", content, blocks.MaxBytes); err != nil {
		return blobs.Upload{}, err
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return blobs.Upload{}, err
	}
	if limit := current.policy.GetMaxInputBytes(); content.Size > max(limit, MaxBlobBytes) {
		return blobs.Upload{}, aboveLimit("content.size", content.Size, "max_input_bytes", limit)
	}
	u := blobs.Upload{Scope: "api staff", Content: blobs.Ref{Sum: [32]byte(content.Sha256), Size: content.Size}}
	if c := callerOf(ctx); c.Is(access.Client) {
		u.Scope = "api client " + c.owner
	}
	return u, nil
}

// has reports whether FindBlobs finds an upload's content for the caller.
func (svc *blockService) has(ctx context.Context, u blobs.Upload) (bool, error) {
	stored, err := svc.content.findBlob(ctx, u.Content.Sum[:])
	if errors.Is(err, errBlob) {
		return false, nil
	}
	return err == nil && stored.Size == u.Content.Size, err
}

// admit reserves the space for content that is to be stored.
func (svc *blockService) admit(ctx context.Context, content *eventv1.BlobRef) (release func(), err error) {
	if err := svc.uploads.quotas.CheckDisk(); err != nil {
		return func() {}, err
	}
	return svc.uploads.admitUpload(ctx, []*eventv1.BlobRef{content})
}

// FindBlocks also refuses content that JoinBlocks would refuse, so that the client does not send it.
func (svc *blockService) FindBlocks(ctx context.Context, req *operatorv1.FindBlocksRequest) (*operatorv1.FindBlocksResponse, error) {
	u, err := svc.uploadOf(ctx, req.Content)
	if err != nil {
		return nil, err
	}
	if _, err := svc.uploads.beginUpload(ctx, req.Pipeline); err != nil {
		return nil, err
	}
	if has, err := svc.has(ctx, u); has || err != nil {
		return &operatorv1.FindBlocksResponse{}, err
	}
	release, err := svc.admit(ctx, req.Content)
	release()
	if err != nil {
		return nil, err
	}
	missing, err := svc.store.MissingBlocks(ctx, u)
	return &operatorv1.FindBlocksResponse{Missing: missing}, err
}

// PutBlocks stores blocks without decoding them.
func (svc *blockService) PutBlocks(ctx context.Context, req *operatorv1.PutBlocksRequest) (*operatorv1.PutBlocksResponse, error) {
	u, err := svc.uploadOf(ctx, req.Content)
	if err != nil {
		return nil, err
	}
	release, err := svc.admit(ctx, req.Content)
	defer release()
	if err != nil {
		return nil, err
	}
	leave, err := svc.open.enter(u, func(idle blobs.Upload) error { return svc.store.ForgetUpload(ctx, idle) })
	if err != nil {
		return nil, err
	}
	defer leave()
	err = eachBlob(ctx, len(req.Blocks), func(ctx context.Context, i int) error {
		return svc.store.PutBlock(ctx, u, req.Blocks[i].GetIndex(), req.Blocks[i].GetData())
	})
	return &operatorv1.PutBlocksResponse{}, err
}

// JoinBlocks stores the content and records its owner, even if the caller disconnects meanwhile.
func (svc *blockService) JoinBlocks(ctx context.Context, req *operatorv1.JoinBlocksRequest) (*operatorv1.JoinBlocksResponse, error) {
	u, err := svc.uploadOf(ctx, req.Content)
	if err != nil {
		return nil, err
	}
	owner, err := svc.uploads.beginUpload(ctx, req.Pipeline)
	if err != nil {
		return nil, err
	}
	defer svc.open.keep(u)()
	missing, err := svc.joinComplete(ctx, u, owner, req.Content)
	if errors.Is(err, blobs.ErrIncomplete) { // A block was damaged, or another call has finished the upload.
		missing, err = svc.joinComplete(ctx, u, owner, req.Content)
	}
	if errors.Is(err, blobs.ErrIncomplete) {
		err = fmt.Errorf("%w: %v", blobs.ErrUnavailable, err)
	}
	if err == nil && len(missing) == 0 || errors.Is(err, blobs.ErrMismatch) {
		svc.open.remove(u)
	}
	return &operatorv1.JoinBlocksResponse{Missing: missing}, err
}

// joinComplete returns the missing blocks, or else finishes the upload.
func (svc *blockService) joinComplete(
	ctx context.Context, u blobs.Upload, owner upload, content *eventv1.BlobRef,
) (missing []uint32, _ error) {
	has, err := svc.has(ctx, u)
	if err != nil {
		return nil, err
	}
	if !has {
		release, err := svc.admit(ctx, content)
		defer release()
		if err != nil {
			return nil, err
		}
		missing, err = svc.store.MissingBlocks(ctx, u)
		if len(missing) > 0 || err != nil {
			return missing, err
		}
	}
	timeout := uploadTimeout + time.Duration(blocks.Count(content.Size))*joinTimePerBlock
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // See uninterrupted.
	defer cancel()
	if !has {
		if err := svc.store.JoinBlocks(ctx, u); err != nil {
			return nil, err
		}
	}
	if content.Size <= events.MaxStagedBytes && svc.uploads.syncStaged != nil {
		if err := svc.uploads.syncStaged(ctx); err != nil {
			return nil, err
		}
	}
	if err := svc.uploads.claimUpload(ctx, owner, []*eventv1.BlobRef{content}); err != nil {
		return nil, err
	}
	// From now on, only the claim shows that the caller has the content, so that a deletion ends its access.
	return nil, svc.store.ForgetUpload(ctx, u)
}
