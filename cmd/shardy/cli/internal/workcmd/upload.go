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
	// maxUploadMemory limits the total size of the chunks in flight, in bytes. It does not count
	// their encoded copies or the connections' buffers.
	maxUploadMemory = MaxInput
	// maxProbeMisses limits the probes, which ask the orchestrator whether it already has a chunk.
	// After this many consecutive negative answers, the upload stops asking.
	maxProbeMisses = 2 * core.ParallelUploads
)

// Upload stores the chunks on the orchestrator, sending each distinct chunk once, and returns their
// references in order. An earlier run may have uploaded some of them, so if probe is set, or the
// input is large or a pipe, Upload first asks whether a chunk exists.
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

// send uploads one blob. It retries while the orchestrator is unavailable.
func (u *uploader) send(ctx context.Context, data []byte) error {
	for {
		_, err := u.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: data})
		u.outageMu.Lock() // The other uploads wait during the backoff.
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

// uploader holds the state that the concurrent uploads of one [Upload] call share.
type uploader struct {
	outageMu sync.Mutex // guards outage
	outage   core.Outage

	api      *core.Client
	progress *uploadProgress

	mu         sync.Mutex // guards the fields below
	seen       map[[32]byte]bool
	probesLeft int // number of further negative probes after which probing stops; see maxProbeMisses
}

// put uploads a chunk, unless this upload has already handled an identical one or a probe shows
// that the orchestrator has it.
func (u *uploader) put(ctx context.Context, sum [32]byte, data []byte) error {
	u.mu.Lock()
	known, probe := u.seen[sum], u.probesLeft > 0
	u.seen[sum] = true
	u.mu.Unlock()
	if !known && probe {
		res, err := u.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Sha256: sum[:]})
		// An older orchestrator does not understand the probe and stores an empty blob instead.
		known = err == nil && string(res.GetRef().GetSha256()) == string(sum[:])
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
