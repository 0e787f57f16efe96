package kurrent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// A cluster member reads the input of every task that another member has accepted. A call costs far
// more than a small blob, so concurrent reads share calls.
const (
	maxFetchCalls = 4  // concurrent shared calls
	maxFetchBlobs = 64 // blobs per call; the server's limit
)

// errFetchAlone means that a shared call did not return a blob for a reason that may not concern it.
var errFetchAlone = errors.New("the blob needs a call of its own")

// fetchQueue holds the reads of staged blobs that wait for a shared call.
type fetchQueue struct {
	mu      sync.Mutex // guards the following fields
	waiting []*blobFetch
	calls   int // the number of goroutines in runFetches
}

type blobFetch struct {
	sum  [32]byte
	done chan struct{} // closed when data or err is set
	data []byte
	err  error
}

// fetch reads a blob from the server.
func (l linkedLog) fetch(ctx context.Context, sum [32]byte) ([]byte, error) {
	f, q := &blobFetch{sum: sum, done: make(chan struct{})}, &l.fetches
	q.mu.Lock()
	if q.waiting = append(q.waiting, f); q.calls < maxFetchCalls && len(q.waiting) > q.calls*maxFetchBlobs {
		q.calls++
		l.batches.work.Go(l.runFetches)
	}
	q.mu.Unlock()
	select {
	case <-f.done:
	case <-ctx.Done():
		return nil, unavailable("timed out waiting for a blob")
	}
	if errors.Is(f.err, errFetchAlone) {
		l.fetchAll(ctx, f)
	}
	return f.data, f.err
}

// runFetches makes shared calls until no read is waiting.
func (l linkedLog) runFetches() {
	q := &l.fetches
	for {
		runtime.Gosched() // Let goroutines that are about to read join this call.
		q.mu.Lock()
		batch := q.waiting[:min(len(q.waiting), maxFetchBlobs)]
		if q.waiting = q.waiting[len(batch):]; len(batch) == 0 {
			q.waiting, q.calls = nil, q.calls-1
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		ctx, cancel := l.callContext(context.Background())
		l.fetchAll(ctx, batch...)
		cancel()
		for _, f := range batch {
			close(f.done)
		}
	}
}

// fetchAll reads blobs in one call, and stores the outcomes in them.
func (l linkedLog) fetchAll(ctx context.Context, batch ...*blobFetch) {
	q := &esdbv1.StagedRequest{Sha256: batch[0].sum[:]}
	for _, f := range batch[1:] {
		q.More = append(q.More, f.sum[:])
	}
	a, err := l.callStaged(ctx, q)
	if err != nil && len(batch) > 1 && !errors.Is(err, events.ErrUnavailable) {
		err = errFetchAlone
	}
	answers := append([]*esdbv1.StagedResponse{a}, a.GetMore()...)
	for i, f := range batch {
		switch {
		case err != nil:
			f.err = err
		case i >= len(answers): // Older servers read only the first blob.
			f.err = errFetchAlone
		default:
			f.data, f.err = checkBlob(answers[i].GetBlob(), f.sum)
		}
	}
}

func (l linkedLog) callStaged(ctx context.Context, q *esdbv1.StagedRequest) (*esdbv1.StagedResponse, error) {
	select {
	case l.readSlots <- struct{}{}:
		defer func() { <-l.readSlots }()
	case <-ctx.Done():
		return nil, unavailable("too many concurrent reads")
	}
	cc, err := l.reads.conn(ctx)
	if err != nil {
		return nil, err
	}
	a := new(esdbv1.StagedResponse)
	return a, translateError(cc.Invoke(ctx, blobMethod, q, a), nil, "")
}

func checkBlob(b *esdbv1.LinkBlob, sum [32]byte) ([]byte, error) {
	switch {
	case b == nil:
		return nil, fmt.Errorf("%w: no blob %x", events.ErrNotFound, sum)
	case sha256.Sum256(b.GetData()) != sum:
		return nil, fmt.Errorf("%w: the content of blob %x does not match its hash", events.ErrCorrupt, sum)
	}
	return b.GetData(), nil
}
