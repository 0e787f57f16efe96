package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

const (
	// maxBatchDelay is the longest that a blob waits for others to join its pack.
	maxBatchDelay = 50 * time.Millisecond
	// worthwhileBatch is the number of blobs from which a batch does not wait for more.
	worthwhileBatch = 64
	// maxBatches bounds the batches that are being filled or written.
	maxBatches = 8
	// batchTimeout limits the write of a batch, which no single caller's context governs.
	batchTimeout = time.Minute
	// announceTimeout limits the wait for the log to record a pack, and probeTimeout the wait for a log that has
	// failed to do so. Both are far below the time for which the gateway tries to store a result.
	announceTimeout = 5 * time.Second
	probeTimeout    = 500 * time.Millisecond
)

// A packer collects small blobs in batches, and writes each batch as one object. A batch is written when it is full or
// maxBatchDelay old, or when it is urgent and no other one is being written.
type packer struct {
	write  func(context.Context, []packedBlob) error
	ctx    context.Context // cancelled by close
	cancel context.CancelFunc
	writes sync.WaitGroup

	mu       sync.Mutex          // guards the fields below, and those of the open batch
	open     *batch              // the batch that is being filled, or nil
	writing  int                 // the number of batches that are being written
	finished chan struct{}       // closed and replaced when a write ends
	pending  map[[32]byte]*batch // by the blobs of the open batch and of those being written
}

type batch struct {
	blobs  []packedBlob
	bytes  int
	urgent bool
	timer  *time.Timer

	done chan struct{} // closed when err is set
	err  error
}

func newPacker(write func(context.Context, []packedBlob) error) *packer {
	p := &packer{write: write, finished: make(chan struct{}), pending: map[[32]byte]*batch{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// put returns when the blobs are durable. It does not retain their content.
func (p *packer) put(ctx context.Context, blobs []events.Blob, urgent bool) error {
	batches, err := p.add(ctx, blobs, urgent)
	for i := 0; i < len(batches) && err == nil; i++ {
		select {
		case <-batches[i].done:
			err = batches[i].err
		case <-ctx.Done():
			err = unavailable(ctx, ctx.Err())
		}
	}
	return err
}

// add returns the batches that hold the blobs.
func (p *packer) add(ctx context.Context, blobs []events.Blob, urgent bool) (batches []*batch, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, content := range blobs {
		if err := p.awaitCapacity(ctx); err != nil {
			return nil, err
		}
		b := p.pending[content.Sum()]
		if b == nil {
			b = p.addToOpen(content)
		}
		if b == p.open {
			b.urgent = b.urgent || urgent || len(b.blobs) >= worthwhileBatch
		}
		if len(batches) == 0 || batches[len(batches)-1] != b {
			batches = append(batches, b)
		}
	}
	p.startIfIdle()
	return batches, nil
}

// awaitCapacity waits until there is an open batch, or room for one. It releases p.mu meanwhile.
func (p *packer) awaitCapacity(ctx context.Context) error {
	for p.writing >= maxBatches && ctx.Err() == nil {
		finished := p.finished
		p.mu.Unlock()
		select {
		case <-finished:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	if p.ctx.Err() != nil {
		return fmt.Errorf("%w: it is closed", ErrUnavailable)
	}
	return unavailable(ctx, ctx.Err())
}

func (p *packer) addToOpen(content events.Blob) *batch {
	b := p.open
	if b == nil {
		b = &batch{done: make(chan struct{})}
		p.open, b.timer = b, time.AfterFunc(maxBatchDelay, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.open == b {
				p.start()
			}
		})
	}
	b.blobs, b.bytes = append(b.blobs, packedBlob{
		sum:  content.Sum(),
		data: bytes.Clone(content.Data()),
	}), b.bytes+len(content.Data())
	p.pending[content.Sum()] = b
	if len(b.blobs) >= maxPackBlobs || b.bytes >= maxPackBytes {
		p.start()
	}
	return b
}

func (p *packer) startIfIdle() {
	if p.open != nil && p.open.urgent && p.writing == 0 {
		p.start()
	}
}

// start writes the open batch. The caller holds p.mu.
func (p *packer) start() {
	b := p.open
	b.timer.Stop()
	p.open = nil
	p.writing++
	p.writes.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, batchTimeout)
		defer cancel()
		b.err = p.write(ctx, b.blobs)
		if b.err != nil && p.ctx.Err() != nil {
			b.err = fmt.Errorf("%w: it is closed", ErrUnavailable)
		}
		p.finish(b)
	})
}

func (p *packer) finish(b *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, content := range b.blobs {
		delete(p.pending, content.sum)
	}
	p.writing--
	close(b.done)
	close(p.finished)
	p.finished = make(chan struct{})
	p.startIfIdle()
}

// close fails the calls in flight, and waits for the writes to end.
func (p *packer) close() {
	p.mu.Lock()
	p.cancel()
	if p.open != nil {
		p.start()
	}
	p.mu.Unlock()
	p.writes.Wait()
}

// writeBatch stores a batch as a pack. It stores the blobs under their own keys, which needs no event in the log, if
// there is only one or the log is unavailable.
func (s *packStore) writeBatch(ctx context.Context, blobs []packedBlob) error {
	if len(blobs) == 1 || !s.logAnswers(ctx) {
		return s.loose.uploadEach(ctx, blobs)
	}
	id, data := newPackID(), encodePack(blobs)
	pack := newLoadedPack(blobs, int64(len(data)), time.Now(), s.epoch.Load())
	if err := s.backend.writeContent(ctx, id.key(), sourceOf(data)); err != nil {
		return fmt.Errorf("put blob: %w", err)
	}
	s.cache.Add(id, pack)
	limited, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	switch err := s.index.add(limited, id, blobs); {
	case errors.Is(err, events.ErrUnavailable), err != nil && limited.Err() != nil:
		s.logFailed.Store(true)
		return s.unpack(ctx, id, blobs)
	case err != nil:
		return fmt.Errorf("put blob: %w", err)
	}
	for _, b := range blobs {
		s.inPacks.Add(b.sum, id)
	}
	return nil
}

// logAnswers reports whether a new pack is likely to be announced. It reads the log only after a failure.
func (s *packStore) logAnswers(ctx context.Context) bool {
	if !s.logFailed.Load() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := s.index.catchUp(ctx); errors.Is(err, events.ErrUnavailable) || ctx.Err() != nil {
		return false
	}
	s.logFailed.Store(false)
	return true
}

// unpack replaces a pack whose announcement has failed by one object for each blob. The announcement may have been
// written nevertheless, and another process may rely on it, so the pack is removed last.
func (s *packStore) unpack(ctx context.Context, id packID, blobs []packedBlob) error {
	defer s.cache.Remove(id)
	if err := s.loose.uploadEach(ctx, blobs); err != nil {
		return err
	}
	_ = s.backend.bucket.Delete(ctx, id.key()) // The blobs are durable, and a pack that remains is only a spare copy.
	return nil
}
