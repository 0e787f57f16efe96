package operator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// partBytes is the maximum size of the data in one message of a download.
const partBytes = 256 << 10

// A contentStore is the blob store as callers see it: it lets a client find, and refer to, only the content of
// its own tenants.
type contentStore struct {
	blobs   Blobs
	deleter *deleter.Deleter // may be nil
	owners  *ownership.Registry

	maxShared uint64 // see Config.MaxSharedBytes

	validKeys *lru.Cache[[32]byte, uint64] // sizes of valid verification keys, by hash
}

func newContentStore(c *components) *contentStore {
	return &contentStore{
		blobs:     c.deps.Blobs,
		deleter:   c.deps.Deleter,
		owners:    c.owners,
		maxShared: c.cfg.MaxSharedBytes,
		validKeys: newLRU[[32]byte, uint64](maxValidKeys),
	}
}

// checkContent returns an error if the referenced blob does not belong to the tenant, is not in the
// store, or has a different size.
func (cs *contentStore) checkContent(
	ctx context.Context, tenant, field string, ref *eventv1.BlobRef, limit uint64,
) error {
	if err := checkRef(field, ref, limit); err != nil {
		return err
	}
	if err := cs.checkOwner(ctx, tenant, ref.Sha256, errBlob); err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	size, err := cs.renew(ctx, [32]byte(ref.Sha256))
	if err == nil && uint64(size) != ref.Size { // The stored copy may be the wrong one, which only a read shows.
		stored := &eventv1.BlobRef{Sha256: ref.Sha256, Size: uint64(size)}
		err = cs.sendContent(ctx, stored, func([]byte) error { return nil })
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
func (cs *contentStore) storeBlob(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	ctx, cancel := uninterrupted(ctx) // An interrupted call may have stored the data without saying so.
	defer cancel()
	ref, err := cs.blobs.Put(ctx, data)
	if err != nil {
		return nil, err
	}
	notePayload(ctx, ref.Sum, len(data))
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: uint64(len(data))}, nil
}

// packer is a blob store that can write many small blobs as one object.
type packer interface {
	Packs() bool
	PutAll(ctx context.Context, content []events.Blob) error
}

var _ packer = (*blobs.Store)(nil)

// packs reports whether packTogether stores the data.
func (cs *contentStore) packs(data []byte) bool {
	store, ok := cs.blobs.(packer)
	return ok && store.Packs() && len(data) > 0 && len(data) <= events.MaxStagedBytes
}

// packTogether stores the small ones among the blobs of a request in one step, if the store packs them.
// The later storeBlob for each of them then finds it stored.
func packTogether[T any](ctx context.Context, cs *contentStore, items []T, data func(T) []byte) error {
	var small []events.Blob
	for _, item := range items {
		if d := data(item); cs.packs(d) {
			small = append(small, events.NewBlob(d))
		}
	}
	if len(small) == 0 {
		return nil
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	if err := cs.blobs.(packer).PutAll(ctx, small); err != nil {
		return err
	}
	for _, b := range small {
		notePayload(ctx, b.Sum(), len(b.Data()))
	}
	return nil
}

// findBlob looks up a blob by its hash, so that the caller can skip uploading it again. A client
// finds only blobs that were uploaded with its own set of tenants. The request names no tenant, and
// only those blobs are certain to be usable by each of them.
func (cs *contentStore) findBlob(ctx context.Context, name []byte) (*eventv1.BlobRef, error) {
	if len(name) != 32 {
		return nil, invalidField("sha256", "must be 32 bytes long")
	}
	if c := callerOf(ctx); c.Is(access.Client) {
		claimed, err := cs.owners.Claimed(ctx, c.owner, [32]byte(name))
		if !claimed {
			return nil, cmp.Or(err, errBlob)
		}
	}
	size, err := cs.renew(ctx, [32]byte(name))
	if err == nil && size <= events.MaxStagedBytes {
		err = cs.putAgain(ctx, [32]byte(name))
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
func (cs *contentStore) sendContent(ctx context.Context, ref *eventv1.BlobRef, send func(part []byte) error) error {
	return cs.sendContentFrom(ctx, ref, 0, send)
}

// sendContentFrom is like sendContent, but skips offset bytes, which must not exceed the size.
func (cs *contentStore) sendContentFrom(ctx context.Context, ref *eventv1.BlobRef, offset uint64, send func(part []byte) error) error {
	if len(ref.GetSha256()) != 32 {
		return fmt.Errorf("%w: an event has no valid content hash", events.ErrMalformed)
	}
	content, _, err := openAt(ctx, cs.blobs, [32]byte(ref.Sha256), int64(offset))
	if err != nil {
		return openError(ref.Sha256, err)
	}
	defer content.Close()
	buf := make([]byte, min(partBytes, ref.Size))
	for left := ref.Size - offset; ; {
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

// generation returns a number that changes whenever a deletion may have made a cache stale. It is 0
// if nothing was ever deleted.
func (cs *contentStore) generation() uint64 {
	if cs.deleter == nil {
		return 0
	}
	return cs.deleter.Generation()
}

// checkShared checks that the tenant's shared data is in the store, and that trials and the referee have memory for it.
func (cs *contentStore) checkShared(ctx context.Context, tenant string, shared []*eventv1.BlobRef) error {
	for _, b := range shared {
		if err := cs.checkContent(ctx, tenant, "shared", b, job.MaxSharedBytes); err != nil {
			return err
		}
	}
	if size := totalSize(shared); size > cs.maxShared {
		return invalidField("shared", fmt.Sprintf("must have at most %d bytes in total here, got %d; see serve --max-shared", cs.maxShared, size))
	}
	return nil
}

// mayReadModule reports whether a client may download an admitted module that is not public.
func (cs *contentStore) mayReadModule(ctx context.Context, c *caller, sum [32]byte) bool {
	ctx = withCaller(ctx, c)
	for _, tenant := range c.Tenants {
		if cs.checkOwner(ctx, tenant, sum[:], errModule) == nil {
			return true
		}
	}
	return false
}

// readParts yields the contents of blobs in order, in parts.
func (cs *contentStore) readParts(ctx context.Context, refs []*eventv1.BlobRef) iter.Seq2[[]byte, error] {
	stopped := errors.New("the reader has stopped")
	return func(yield func([]byte, error) bool) {
		for _, ref := range refs {
			err := cs.sendContent(ctx, ref, func(part []byte) error {
				if !yield(part, nil) {
					return stopped
				}
				return nil
			})
			if err != nil {
				if !errors.Is(err, stopped) {
					yield(nil, err)
				}
				return
			}
		}
	}
}

// readWhole returns the content of a blob.
func (cs *contentStore) readWhole(ctx context.Context, ref *eventv1.BlobRef) ([]byte, error) {
	whole := bytes.NewBuffer(make([]byte, 0, min(ref.Size, link.MaxRuntime)))
	err := cs.sendContent(ctx, ref, func(part []byte) error {
		_, err := whole.Write(part)
		return err
	})
	return whole.Bytes(), err
}
