package operator

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// partBytes is the maximum size of the data in one message of a download.
const partBytes = 256 << 10

// checkContent returns an error if the referenced blob does not belong to the tenant, is not in the
// store, or has a different size.
func (a *API) checkContent(ctx context.Context, tenant, field string, ref *eventv1.BlobRef, limit uint64) error {
	if err := checkRef(field, ref, limit); err != nil {
		return err
	}
	if err := a.checkOwner(ctx, tenant, ref.Sha256, errBlob); err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	size, err := a.renew(ctx, [32]byte(ref.Sha256))
	if err == nil && uint64(size) != ref.Size { // The stored copy may be the wrong one, which only a read shows.
		stored := &eventv1.BlobRef{Sha256: ref.Sha256, Size: uint64(size)}
		err = a.sendContent(ctx, stored, func([]byte) error { return nil })
	}
	if isLost(err) {
		return fmt.Errorf("%s: %w", field, errBlob)
	}
	if err != nil {
		return err
	}
	if uint64(size) != ref.Size {
		return invalidField(field, "size does not match the size of the stored content")
	}
	return nil
}

// storeBlob stores data and returns a reference to it.
func (a *API) storeBlob(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	ref, err := a.deps.Blobs.Put(ctx, data)
	if err != nil {
		return nil, err
	}
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: uint64(len(data))}, nil
}

// packer is a blob store that can write many small blobs as one object.
type packer interface {
	Packs() bool
	PutAll(ctx context.Context, content []events.Blob) error
}

var _ packer = (*blobs.Store)(nil)

// packTogether stores the small ones among the blobs of a request in one step, if the store packs them.
// The later storeBlob for each of them then finds it stored.
func packTogether[T any](ctx context.Context, a *API, items []T, data func(T) []byte) error {
	store, ok := a.deps.Blobs.(packer)
	if !ok || !store.Packs() {
		return nil
	}
	var small []events.Blob
	for _, item := range items {
		if d := data(item); len(d) > 0 && len(d) <= events.MaxStagedBytes {
			small = append(small, events.NewBlob(d))
		}
	}
	return store.PutAll(ctx, small)
}

// PutBlob stores a blob or, given only a hash, checks that the blob is already stored.
func (a *API) PutBlob(ctx context.Context, req *operatorv1.PutBlobRequest) (*operatorv1.PutBlobResponse, error) {
	switch {
	case len(req.Data) > MaxBlobBytes:
		return nil, invalidField("data", "must be at most 16 MiB")
	case len(req.Sha256) > 0 && len(req.Data) > 0:
		return nil, invalidField("sha256", "set either data or sha256, not both")
	case len(req.Sha256) > 0:
		ref, err := a.findBlob(ctx, req.Sha256)
		return &operatorv1.PutBlobResponse{Ref: ref}, err
	}
	refs, err := a.putBlobs(ctx, req.Pipeline, req.Data)
	return &operatorv1.PutBlobResponse{Ref: refs[0]}, err
}

// findBlob looks up a blob by its hash, so that the caller can skip uploading it again. A client
// finds only blobs that were uploaded with its own set of tenants. The request names no tenant, and
// only those blobs are certain to be usable by each of them.
func (a *API) findBlob(ctx context.Context, name []byte) (*eventv1.BlobRef, error) {
	if len(name) != 32 {
		return nil, invalidField("sha256", "must be 32 bytes long")
	}
	if c := callerOf(ctx); c.role == Client {
		claimed, err := a.owners.Claimed(ctx, c.owner, [32]byte(name))
		if !claimed {
			return nil, cmp.Or(err, errBlob)
		}
	}
	size, err := a.renew(ctx, [32]byte(name))
	if err == nil && size <= events.MaxStagedBytes {
		err = a.putAgain(ctx, [32]byte(name))
	}
	if isLost(err) {
		return nil, errBlob
	}
	if err != nil {
		return nil, err
	}
	return &eventv1.BlobRef{Sha256: name, Size: uint64(size)}, nil
}

// sendContent streams a blob in parts. The log refers to the blob, so a missing blob is reported as
// data loss. The last part is sent only after the store has verified the hash, because a client that
// has all of a blob can resume its download after it and would never see the error.
func (a *API) sendContent(ctx context.Context, ref *eventv1.BlobRef, send func(part []byte) error) error {
	if len(ref.GetSha256()) != 32 {
		return fmt.Errorf("%w: an event has no valid content hash", events.ErrMalformed)
	}
	content, _, err := a.deps.Blobs.Open(ctx, [32]byte(ref.Sha256))
	if err != nil {
		return openError(ref.Sha256, err)
	}
	defer content.Close()
	buf := make([]byte, min(partBytes, ref.Size))
	for left := ref.Size; ; {
		part := buf[:min(partBytes, left)]
		left -= uint64(len(part))
		_, err := io.ReadFull(content, part)
		if err == nil && left == 0 {
			err = readEnd(content)
		}
		if err != nil {
			return readError(ref.Sha256, err)
		}
		if err := send(part); err != nil || left == 0 {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// readEnd reads the end of a blob, at which the store verifies its hash.
func readEnd(content io.Reader) error {
	extra, err := io.Copy(io.Discard, content)
	if err == nil && extra > 0 {
		return fmt.Errorf("%w: it is %d bytes longer than the log says", blobs.ErrCorrupt, extra)
	}
	return err
}
