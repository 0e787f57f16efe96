package workcmd

import (
	"cmp"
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

// maxSeen is the number of hashes that an uploader remembers in order to skip equal chunks.
const maxSeen = 1 << 16

// Upload stores the chunks on the orchestrator and returns their references in order.
func Upload(ctx context.Context, a *core.App, api *core.Client, p *Chunks, probe bool) ([]*eventv1.BlobRef, error) {
	u := newUploader(a, api, p, probe)
	defer u.close()
	group := u.begin(ctx)
	refs := make([]*eventv1.BlobRef, 0, p.Count())
	for size, read := range p.all() {
		ref, err := group.start(size, read)
		if err != nil {
			return nil, cmp.Or(group.wait(), err)
		}
		refs = append(refs, ref)
	}
	return refs, group.wait()
}

// An uploader stores chunks on the orchestrator concurrently, and skips those that it has stored.
type uploader struct {
	outageMu sync.Mutex // guards outage
	outage   core.Outage

	api      *core.Client
	progress *uploadProgress
	memory   *semaphore.Weighted // each upload in flight holds a share of maxUploadMemory

	mu         sync.Mutex // guards the fields below
	seen       map[[32]byte]bool
	probesLeft int // number of further negative probes after which probing stops; see maxProbeMisses
}

// newUploader returns an uploader for the given chunks. An earlier run may have uploaded some of
// them, so if probe is set, or the input is large or a pipe, it first asks whether a chunk exists.
func newUploader(a *core.App, api *core.Client, p *Chunks, probe bool) *uploader {
	u := &uploader{api: api, seen: make(map[[32]byte]bool), progress: newUploadProgress(a), memory: semaphore.NewWeighted(maxUploadMemory)}
	for i := range p.Count() {
		u.progress.total += uint64(p.Size(i))
	}
	if probe || p.pipe != nil || u.progress.total > MaxInput {
		u.probesLeft = maxProbeMisses
	}
	return u
}

// close waits for the uploads in flight. No upload can start afterwards.
func (u *uploader) close() {
	_ = u.memory.Acquire(context.Background(), maxUploadMemory) // Only a cancelled context makes it fail.
	u.progress.finish()
}

// An uploads is a group of uploads that succeed or fail together. A nil group is empty.
type uploads struct {
	uploader *uploader
	group    *errgroup.Group
	ctx      context.Context // cancelled when an upload fails
}

func (u *uploader) begin(ctx context.Context) *uploads {
	g := &uploads{uploader: u}
	g.group, g.ctx = errgroup.WithContext(ctx)
	return g
}

// start begins the upload of a chunk once the limits on memory and concurrency allow it. The
// reference is valid after wait has succeeded.
func (g *uploads) start(size int, read func() ([]byte, error)) (*eventv1.BlobRef, error) {
	u, held := g.uploader, min(max(int64(size), maxUploadMemory/core.ParallelUploads), maxUploadMemory)
	if u.memory.Acquire(g.ctx, held) != nil {
		return nil, context.Cause(g.ctx)
	}
	ref := new(eventv1.BlobRef)
	g.group.Go(func() error {
		defer u.memory.Release(held)
		data, err := read()
		if err != nil {
			return err
		}
		sum := sha256.Sum256(data)
		ref.Sha256, ref.Size = sum[:], uint64(len(data))
		return u.put(g.ctx, sum, data)
	})
	return ref, nil
}

func (g *uploads) wait() error {
	if g == nil {
		return nil
	}
	return g.group.Wait()
}

// retry repeats an idempotent call while the orchestrator is unavailable.
func (u *uploader) retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		u.outageMu.Lock() // The other uploads wait during the backoff.
		if err == nil {
			u.outage.Reset(u.progress.app)
		}
		retry := err != nil && ctx.Err() == nil && core.IsConnectionError(err) && u.outage.Wait(ctx, u.progress.app, "the upload is not complete, ", err)
		u.outageMu.Unlock()
		if !retry {
			return err
		}
	}
}

// put uploads a chunk, unless this upload has already stored an identical one or a probe shows
// that the orchestrator has it.
func (u *uploader) put(ctx context.Context, sum [32]byte, data []byte) error {
	u.mu.Lock()
	known, probe := u.seen[sum], u.probesLeft > 0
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
		err := u.retry(ctx, func() error {
			_, err := u.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: data})
			return err
		})
		if err != nil {
			return err
		}
	}
	u.mu.Lock()
	if len(u.seen) == maxSeen {
		clear(u.seen)
	}
	u.seen[sum] = true // Only now, because a part may name the chunk as soon as put has returned.
	u.mu.Unlock()
	u.progress.add(uint64(len(data)), known)
	return nil
}
