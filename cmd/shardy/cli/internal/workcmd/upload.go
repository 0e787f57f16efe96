package workcmd

import (
	"context"
	"crypto/sha256"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// uploadBytes is how much of them is in memory, a chunk's encoding and what the connection has of it apart.
	maxUploadMemory = MaxInput
	// strangers is after how many chunks in a row that were not there it is no use to ask for more.
	maxProbeMisses = 2 * core.ParallelUploads
)

// upload stores the chunks, each distinct one once, and returns their names in order. A run before may have sent some: of a
// large input, or when again says so, it asks first.
func Upload(ctx context.Context, a *core.App, api *core.Client, p *Chunks, probe bool) ([]*eventv1.BlobRef, error) {
	u := &uploader{api: api, seen: make(map[[32]byte]bool), progress: newUploadProgress(a)}
	for i := range p.Count() {
		u.progress.total += uint64(p.Size(i))
	}
	if probe || p.pipe != nil || u.progress.total > MaxInput {
		u.probesLeft = maxProbeMisses
	}
	refs := make([]*eventv1.BlobRef, 0, p.Count())
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(core.ParallelUploads)
	memory := semaphore.NewWeighted(maxUploadMemory)
	for size, read := range p.all() {
		held := min(int64(size), maxUploadMemory)
		if memory.Acquire(groupCtx, held) != nil {
			break
		}
		ref := new(eventv1.BlobRef)
		refs = append(refs, ref)
		group.Go(func() error {
			defer memory.Release(held)
			data, err := read()
			if err != nil {
				return err
			}
			sum := sha256.Sum256(data)
			ref.Sha256, ref.Size = sum[:], uint64(len(data))
			return u.put(groupCtx, sum, data)
		})
	}
	err := group.Wait()
	u.progress.finish()
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	return refs, nil
}

// send gives content to the orchestrator, which may be away for a while.
func (u *uploader) send(ctx context.Context, data []byte) error {
	for {
		_, err := u.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: data})
		u.outageMu.Lock() // the others wait meanwhile
		if err == nil {
			u.outage.Reset(u.progress.app)
		}
		retry := err != nil && ctx.Err() == nil && core.IsConnectionError(err) && u.outage.Wait(ctx, u.progress.app, "this input has not been submitted yet, ", err)
		u.outageMu.Unlock()
		if !retry {
			return err
		}
	}
}

type uploader struct {
	outageMu sync.Mutex // of outage
	outage   core.Outage

	api      *core.Client
	progress *uploadProgress

	mu         sync.Mutex // of what follows
	seen       map[[32]byte]bool
	probesLeft int // how many more may be missing until nobody asks any more
}

// put sends a chunk unless it is there.
func (u *uploader) put(ctx context.Context, sum [32]byte, data []byte) error {
	u.mu.Lock()
	known, probe := u.seen[sum], u.probesLeft > 0
	u.seen[sum] = true
	u.mu.Unlock()
	if !known && probe {
		res, err := u.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Sha256: sum[:]})
		known = err == nil && string(res.GetRef().GetSha256()) == string(sum[:]) // an older orchestrator has stored an empty blob
		u.mu.Lock()
		if u.probesLeft--; known {
			u.probesLeft = maxProbeMisses
		}
		u.mu.Unlock()
	}
	if !known {
		if err := u.send(ctx, data); err != nil {
			return err
		}
	}
	u.progress.add(uint64(len(data)), known)
	return nil
}
