package kurrent

import (
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// pendingBlobs holds the staged blobs that may not be durable yet, in the order in which they were
// staged. A server that stops may lose them, so each new logLink sends them again first. A blob is
// forgotten once an append that followed it has succeeded.
type pendingBlobs struct {
	queue []stagedBlob
	at    map[[32]byte]stagedBlob // the blobs in queue, by hash, except those that were forgotten
	bytes int
	last  uint64 // the sequence number of the last staged blob
}

type stagedBlob struct {
	number uint64
	sum    [32]byte
	data   []byte
}

// These constants limit the memory of pending blobs. At the limit, Stage makes them durable.
const (
	maxPendingBlobBytes = 16 << 20
	blobOverhead        = 256
)

// message encodes the blob as a LinkRequest with one LinkBlob.
func (b *stagedBlob) message() []byte { return linkwire.Blob{Sum: b.sum[:], Data: b.data}.Message() }

// stage queues a blob ahead of all later appends. It reports false if the limit on pending blobs
// does not allow that.
func (ls *logLinks) stage(sum [32]byte, data []byte) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	u := &ls.blobs
	if _, ok := u.at[sum]; ok {
		return true
	}
	size := len(data) + blobOverhead
	if u.bytes > 0 && u.bytes+size > maxPendingBlobBytes {
		return false
	}
	if u.at == nil {
		u.at = make(map[[32]byte]stagedBlob)
	}
	u.last++
	b := stagedBlob{number: u.last, sum: sum, data: append(make([]byte, 0, len(data)), data...)}
	u.queue = append(u.queue, b)
	u.at[sum] = b
	u.bytes += size
	// Without a live link, the next link sends the blob when it opens.
	if k := ls.current; k != nil && k.ctx.Err() == nil {
		k.enqueue(0, b.message())
	}
	return true
}

// confirmBlobs forgets the blobs up to the given number. It is called after an append that followed
// those blobs has succeeded.
func (ls *logLinks) confirmBlobs(number uint64) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	u := &ls.blobs
	n := 0
	for ; n < len(u.queue) && u.queue[n].number <= number; n++ {
		if b := &u.queue[n]; u.at[b.sum].number == b.number {
			delete(u.at, b.sum)
		}
		u.bytes -= len(u.queue[n].data) + blobOverhead
		u.queue[n] = stagedBlob{}
	}
	if u.queue = u.queue[n:]; len(u.queue) == 0 {
		u.queue = nil
	}
}

// hasPendingBlobs reports whether some staged blobs may not be durable yet.
func (ls *logLinks) hasPendingBlobs() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return len(ls.blobs.queue) > 0
}

// Stage copies a blob and queues it for the server. It waits for the server only if 16 MiB of blobs
// are not yet known to be durable.
func (l linkedLog) Stage(ctx context.Context, content events.Blob) error {
	if err := events.CheckStaged(content); err != nil {
		return err
	}
	sum, data := content.Sum(), content.Data()
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	if l.links.stage(sum, data) {
		return nil
	}
	c, cancel := l.callContext(ctx)
	defer cancel()
	for !l.links.stage(sum, data) {
		if err := events.SyncStaged(c, l); err != nil {
			return l.callerError(ctx, err)
		}
	}
	return nil
}

// Staged returns a blob that this or another process has staged.
func (l linkedLog) Staged(ctx context.Context, sum [32]byte) ([]byte, error) {
	if err := l.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	l.links.mu.Lock()
	b, ok := l.links.blobs.at[sum]
	l.links.mu.Unlock()
	if ok {
		return slices.Clone(b.data), nil
	}
	c, cancel := l.callContext(ctx)
	defer cancel()
	data, err := l.fetch(c, sum)
	var dialErr *unreachableError
	if errors.Is(err, events.ErrUnavailable) && !errors.As(err, &dialErr) && c.Err() == nil {
		data, err = l.fetch(c, sum)
	}
	return data, l.callerError(ctx, err)
}
