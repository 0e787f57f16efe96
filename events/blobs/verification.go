package blobs

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"
)

const (
	// verificationLife is how long a successful verification serves further readers, and limits its own time.
	verificationLife = 30 * time.Minute
	// maxVerifications limits those that are remembered, and parallelVerifications those that read at once.
	maxVerifications      = 1024
	parallelVerifications = 8
)

// A verification is a read of a whole blob in the background.
type verification struct {
	began time.Time
	done  chan struct{}
	err   error // set before done is closed
}

// verifications runs and remembers those of a store. It is safe for concurrent use.
type verifications struct {
	store   *Store
	readers *semaphore.Weighted
	running sync.WaitGroup
	ctx     context.Context // ends the running ones
	stop    context.CancelFunc

	mu     sync.Mutex // makes looking up and adding a verification one step
	recent *lru.Cache[[32]byte, *verification]
}

func newVerifications(ctx context.Context, store *Store) *verifications {
	vs := &verifications{
		store:   store,
		readers: semaphore.NewWeighted(parallelVerifications),
		recent:  newCache[[32]byte, *verification](maxVerifications),
	}
	vs.ctx, vs.stop = context.WithCancel(context.WithoutCancel(ctx))
	return vs
}

func (vs *verifications) close() {
	vs.stop()
	vs.running.Wait()
}

// of returns a recent verification of a blob, which may have just begun.
func (vs *verifications) of(sum [32]byte) *verification {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if v, ok := vs.recent.Get(sum); ok && time.Since(v.began) < verificationLife {
		return v
	}
	v := &verification{began: time.Now(), done: make(chan struct{})}
	vs.recent.Add(sum, v)
	vs.running.Go(func() {
		defer close(v.done)
		v.err = vs.verify(sum)
		if v.err != nil { // The blob may be put again, or its store may recover.
			vs.recent.Remove(sum)
		}
	})
	return v
}

func (vs *verifications) verify(sum [32]byte) error {
	ctx, cancel := context.WithTimeout(vs.ctx, verificationLife)
	defer cancel()
	if err := vs.readers.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	defer vs.readers.Release(1)
	r, _, err := vs.store.Open(ctx, sum)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(io.Discard, r)
	return err
}

func (v *verification) wait(ctx context.Context) error {
	select {
	case <-v.done:
		return v.err
	case <-ctx.Done():
		return unavailable(ctx, ctx.Err())
	}
}
