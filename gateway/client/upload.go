package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"iter"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// parallelUploads is the number of batches that are processed concurrently, and the number of chunks
	// that are sent concurrently.
	parallelUploads = 8
	// maxUploadMemory limits the total size of the batches in flight, in bytes. It does not count their
	// encoded copies or the connections' buffers.
	maxUploadMemory = 16 << 20
	// A batch is read, hashed and looked up together. It ends at one of these limits.
	batchBytes  = maxUploadMemory / parallelUploads
	batchChunks = 1024

	// An inline chunk is cheap to send, while a miss can cost the orchestrator a request to an object store.
	// It is therefore looked up only if it has minLookupBytes, and not after maxInlineMisses consecutive misses.
	minLookupBytes  = 1 << 10
	maxInlineMisses = 256
	// maxProbeMisses is the number of consecutive misses after which the upload stops asking an orchestrator
	// that needs a call for each chunk.
	maxProbeMisses = 2 * parallelUploads
	// maxSeen is the number of hashes that an uploader remembers in order to skip equal chunks.
	maxSeen = 1 << 16
)

// A Progress function is told of each further piece of an input that the orchestrator has. skipped
// reports that the bytes did not need to be sent. It may be called from several goroutines at once.
type Progress func(bytes uint64, skipped bool)

// Upload stores the chunks as blobs, for example as the shared data of a job, and returns their
// references in order. progress may be nil.
func (c *Client) Upload(ctx context.Context, chunks iter.Seq[Chunk], progress Progress) ([]*eventv1.BlobRef, error) {
	group := newUploader(c, progress).begin(c.histories.begin(ctx))
	var inputs []*operatorv1.ChunkInput
	for chunk := range chunks {
		in, err := group.add(chunk, false)
		if err != nil {
			return nil, cmp.Or(group.wait(), err)
		}
		inputs = append(inputs, in)
	}
	err := group.flush()
	if err = cmp.Or(group.wait(), err); err != nil {
		return nil, err
	}
	refs := make([]*eventv1.BlobRef, len(inputs))
	for i, in := range inputs {
		refs[i] = in.Ref
	}
	return refs, nil
}

// An uploader stores chunks on the orchestrator concurrently, and skips those that are there.
type uploader struct {
	client   *Client
	progress Progress
	pipeline string              // for whose input the chunks are, once it exists; it is set while no upload runs
	memory   *semaphore.Weighted // each batch in flight holds a share of maxUploadMemory
	senders  *semaphore.Weighted // each chunk that is being sent holds one of parallelUploads

	outageMu sync.Mutex // guards outage
	outage   outage

	mu           sync.Mutex        // guards the fields below
	seen         map[[32]byte]bool // chunks that the orchestrator is known to have
	probing      bool              // the orchestrator has no FindBlobs
	probeMisses  int               // see maxProbeMisses
	inlineMisses int               // see maxInlineMisses
}

func newUploader(c *Client, progress Progress) *uploader {
	if progress == nil {
		progress = func(uint64, bool) {}
	}
	return &uploader{
		client: c, progress: progress, seen: map[[32]byte]bool{},
		memory: semaphore.NewWeighted(maxUploadMemory), senders: semaphore.NewWeighted(parallelUploads),
	}
}

// close waits for the uploads in flight. No upload can start afterwards.
func (u *uploader) close() {
	_ = u.memory.Acquire(context.Background(), maxUploadMemory) // Only a cancelled context makes it fail.
}

// An uploads is a group of uploads that succeed or fail together. A nil group is empty.
type uploads struct {
	uploader *uploader
	group    *errgroup.Group
	ctx      context.Context // cancelled when an upload fails

	batch []*item // the chunks that were added since the last flush
	bytes int     // their total size
}

// An item is a chunk in a batch.
type item struct {
	chunk  Chunk
	inline bool                   // if the orchestrator lacks the chunk, input carries its content
	input  *operatorv1.ChunkInput // the result

	data   []byte
	sum    [32]byte
	stored bool
}

func (u *uploader) begin(ctx context.Context) *uploads {
	g := &uploads{uploader: u}
	g.group, g.ctx = errgroup.WithContext(ctx)
	return g
}

// add adds a chunk to the group. The result is valid after flush and wait have succeeded.
func (g *uploads) add(chunk Chunk, inline bool) (*operatorv1.ChunkInput, error) {
	in := &operatorv1.ChunkInput{Origin: cleanOrigin(chunk.Origin)}
	g.batch, g.bytes = append(g.batch, &item{chunk: chunk, inline: inline, input: in}), g.bytes+chunk.Size
	if g.bytes < batchBytes && len(g.batch) < batchChunks {
		return in, nil
	}
	return in, g.flush()
}

// flush starts the current batch once the limits on memory and concurrency allow it.
func (g *uploads) flush() error {
	u, batch, held := g.uploader, g.batch, int64(min(max(g.bytes, batchBytes), maxUploadMemory))
	if len(batch) == 0 {
		return nil
	}
	g.batch, g.bytes = nil, 0
	if u.memory.Acquire(g.ctx, held) != nil {
		return context.Cause(g.ctx)
	}
	g.group.Go(func() error {
		defer u.memory.Release(held)
		return u.store(g.ctx, batch)
	})
	return nil
}

func (g *uploads) wait() error {
	if g == nil {
		return nil
	}
	return g.group.Wait()
}

// store reads a batch, sends the chunks that the orchestrator lacks, and completes the inputs.
func (u *uploader) store(ctx context.Context, all []*item) error {
	batch := all[:0]
	for _, it := range all {
		data, large, err := it.chunk.load()
		if large != nil {
			it.input.Ref, err = u.storeLarge(ctx, *large)
		} else {
			it.data = data
			it.sum = sha256.Sum256(data)
			batch = append(batch, it)
		}
		if err != nil {
			return err
		}
	}
	if err := u.lookUp(ctx, batch); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	sending := map[[32]byte]bool{}
	for _, it := range batch {
		if it.inline && !it.stored {
			it.input.Data = it.data
			continue
		}
		it.input.Ref = &eventv1.BlobRef{Sha256: bytes.Clone(it.sum[:]), Size: uint64(len(it.data))} // A slice of it would retain the data.
		if it.stored || sending[it.sum] {
			u.progress(it.input.Ref.Size, true)
			continue
		}
		sending[it.sum] = true
		group.Go(func() error { return u.send(ctx, it) })
	}
	return group.Wait()
}

// lookUp marks the items that the orchestrator has.
func (u *uploader) lookUp(ctx context.Context, batch []*item) error {
	asked := u.unknown(batch)
	if len(asked) == 0 {
		return nil
	}
	req := new(operatorv1.FindBlobsRequest)
	for _, it := range asked {
		req.Sha256 = append(req.Sha256, it.sum[:])
	}
	var res *operatorv1.FindBlobsResponse
	err := u.retry(ctx, func(ctx context.Context) (err error) {
		res, err = u.client.FindBlobs(ctx, req)
		return err
	})
	if err != nil && (ctx.Err() != nil || isConnectionError(err) || Reason(err) == reasonRestored) {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	// An earlier release does not know the call. If the refusal has another cause, the upload reports it.
	if len(res.GetFound()) != len(asked) {
		u.probing = true
		return nil
	}
	for i, it := range asked {
		switch it.stored = res.Found[i]; {
		case it.inline && it.stored:
			u.inlineMisses = 0
		case it.inline:
			u.inlineMisses++
		}
	}
	return nil
}

// unknown marks the items that this uploader has stored, and returns the others that are worth a lookup.
func (u *uploader) unknown(batch []*item) (ask []*item) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, it := range batch {
		it.stored = u.seen[it.sum]
		if !it.stored && !u.probing && (!it.inline || len(it.data) >= minLookupBytes && u.inlineMisses < maxInlineMisses) {
			ask = append(ask, it)
		}
	}
	return ask
}

// send uploads a chunk, unless it turns out that the orchestrator has it.
func (u *uploader) send(ctx context.Context, it *item) error {
	if u.senders.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	defer u.senders.Release(1)
	known, err := u.probe(ctx, it.sum)
	if err != nil {
		return err
	}
	if !known {
		err := u.retry(ctx, func(ctx context.Context) error {
			_, err := u.client.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: it.data, Pipeline: u.pipeline})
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
	u.seen[it.sum] = true // Only now, because another part may name the chunk as soon as it is seen.
	u.mu.Unlock()
	u.progress(uint64(len(it.data)), known)
	return nil
}

// probe reports whether another batch has stored a chunk in the meantime, or whether an orchestrator
// without FindBlobs has it.
func (u *uploader) probe(ctx context.Context, sum [32]byte) (bool, error) {
	u.mu.Lock()
	known, ask := u.seen[sum], u.probing && u.probeMisses < maxProbeMisses
	u.mu.Unlock()
	if known || !ask {
		return known, nil
	}
	// The upload that follows is retried, so a probe does not spend time on further addresses during an outage.
	observe := u.observer()
	ctx = withOwnRetries(ctx, func(err error) bool { return observe(err) && !isTransient(err) })
	res, err := u.client.PutBlob(ctx, &operatorv1.PutBlobRequest{Sha256: sum[:]})
	if isOverload(err) { // The probe has waited for as long as the upload would.
		return false, err
	}
	// A still older orchestrator does not understand the probe and stores an empty blob instead.
	known = err == nil && bytes.Equal(res.GetRef().GetSha256(), sum[:])
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.probeMisses++; known {
		u.probeMisses = 0
	}
	return known, nil
}

const uploadStatus = "the upload is not complete, "

// observer counts the failures of an attempt that begins now towards the uploader's outage.
func (u *uploader) observer() failureObserver {
	began := time.Now()
	return func(err error) bool {
		if !isTransient(err) {
			return true
		}
		u.outageMu.Lock()
		defer u.outageMu.Unlock()
		return u.outage.addressFailed(u.client, u.client.transferRetries(err), uploadStatus, began, err)
	}
}

// retry repeats an idempotent call while the orchestrator is unavailable.
func (u *uploader) retry(ctx context.Context, call func(context.Context) error) error {
	for {
		err := call(withOwnRetries(ctx, u.observer()))
		if again, err := u.awaitRetry(ctx, err); !again {
			return err
		}
	}
}

// awaitRetry waits until a call that has returned err should be repeated. Otherwise it returns the call's error.
func (u *uploader) awaitRetry(ctx context.Context, err error) (again bool, _ error) {
	u.outageMu.Lock()
	defer u.outageMu.Unlock()
	if endsOutage(err) {
		u.outage.reset(u.client)
	}
	var pause time.Duration
	if ctx.Err() == nil {
		pause, again = u.outage.backOff(u.client, u.client.transferRetries(err), uploadStatus, err)
	}
	if again { // The pauses of concurrent uploads must not add up.
		u.outageMu.Unlock()
		_ = ctxtime.Sleep(ctx, pause)
		u.outageMu.Lock()
	}
	if again && ctx.Err() != nil {
		again, err = false, interruptedRetry(ctx, err)
	}
	if !again {
		u.outage.abandon(u.client)
	}
	return again, err
}
