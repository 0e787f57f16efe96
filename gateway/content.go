package gateway

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// contentStore is the gateway's access to the blob store, with a cache of inputs. It is safe for concurrent use.
type contentStore struct {
	ctx     context.Context // ends all calls of the store
	blobs   Blobs
	timeout time.Duration // Config.CommandTimeout
	pool    *crew.Pool

	inputs         *inputCache
	smallBlobQueue *crew.Queue                     // reads and stores small blobs
	sharedDeadline atomic.Pointer[context.Context] // see sharedContext
}

// renewSharedDeadline replaces the context that sharedContext returns. Gateway.sweep calls it every
// CommandTimeout, so the deadline stays roughly between one and two CommandTimeouts in the future.
func (c *contentStore) renewSharedDeadline() {
	ctx, cancel := context.WithTimeout(c.ctx, 2*c.timeout)
	context.AfterFunc(ctx, cancel)
	c.sharedDeadline.Store(&ctx)
}

// sharedContext returns a context with a deadline for calls that are made for every task. Sharing
// it avoids a timer per call.
func (c *contentStore) sharedContext() context.Context { return *c.sharedDeadline.Load() }

// runBlobJob runs a function that reads or stores a blob of the given size. Small blobs share a
// queue, because they are stored in the event log, which handles them in microseconds. Each large
// blob gets its own goroutine.
func (c *contentStore) runBlobJob(size uint64, job crew.Job) {
	if size > events.MaxStagedBytes {
		c.pool.Go(job.Run)
		return
	}
	c.smallBlobQueue.Go(job)
}

// packer returns the blob store if it writes small blobs in batches, and otherwise nil.
func (c *contentStore) packer() packedBlobs {
	if store, ok := c.blobs.(packedBlobs); ok && store.Packs() {
		return store
	}
	return nil
}

// blobSize returns the size of a blob in bytes, or 0 if the store cannot tell.
func (c *contentStore) blobSize(sum [32]byte) uint64 {
	store, ok := c.blobs.(sizedBlobs)
	if !ok {
		return 0
	}
	size, err := store.Size(c.sharedContext(), sum)
	if err != nil {
		return 0
	}
	return uint64(size)
}

// fetchAttempts is the number of times that readBlob tries to read a blob.
const fetchAttempts = 4

// readBlob returns a blob from the input cache or the store. It retries, so that a brief outage of
// the store does not cost a job its attempts.
func (c *contentStore) readBlob(sum [32]byte) ([]byte, error) {
	if data, ok := c.inputs.get(sum); ok {
		return data, nil
	}
	var data []byte
	err := c.retry(c.ctx, func() (err error) {
		data, err = c.readAndCache(sum)
		return err
	})
	return data, err
}

// streams reports whether inputs can be sent without being in memory.
func (c *contentStore) streams() bool {
	_, ok := c.blobs.(streamedBlobs)
	return ok
}

// findBlob is like readBlob, but only checks that the store has the blob. It needs streams.
func (c *contentStore) findBlob(sum [32]byte) error {
	return c.retry(c.ctx, func() error {
		_, err := c.blobs.(streamedBlobs).Size(c.sharedContext(), sum)
		return err
	})
}

// retry calls read up to fetchAttempts times.
func (c *contentStore) retry(ctx context.Context, read func() error) error {
	for attempt := 0; ; attempt++ {
		err := read()
		if err == nil || attempt+1 >= fetchAttempts || ctx.Err() != nil {
			return err
		}
		pause := 50 * time.Millisecond << attempt
		if errors.Is(err, events.ErrNotFound) {
			// A missing blob fails the task, and a shared store may take time to show one that another
			// member has just written.
			pause = time.Second
		}
		if ctxtime.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

// readAndCache reads a blob from the store into the input cache. The replicas of a job are delivered
// at the same time, so concurrent calls share one read.
func (c *contentStore) readAndCache(sum [32]byte) ([]byte, error) {
	data, err, _ := c.inputs.reads.Do(string(sum[:]), func() (any, error) {
		data, err := c.blobs.Get(c.sharedContext(), sum)
		if err == nil {
			c.inputs.put(sum, data)
		}
		return data, err
	})
	return data.([]byte), err
}
