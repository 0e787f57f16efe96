package kurrent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// unsettled are the blobs that may not be durable yet, in the order in which they were staged. A server that ends may
// lose them, so they are sent again at the beginning of every call until an append that came after them was written.
type pendingBlobs struct {
	queue []stagedBlob
	at    map[[32]byte][]byte // the same blobs
	bytes int
	last  uint64 // number of the last blob staged
}

type stagedBlob struct {
	number uint64
	sum    [32]byte
	data   []byte
}

// Bounds of what is unsettled. Beyond, a condition that always holds settles it.
const (
	maxPendingBlobBytes = 16 << 20
	blobOverhead        = 256
)

// message is the blob on its way to the server: a LinkRequest with one LinkBlob.
func (b *stagedBlob) message() []byte {
	const head = 1 // bytes of a tag
	size := 2*head + protowire.SizeBytes(len(b.sum)) + protowire.SizeBytes(len(b.data))
	m := make([]byte, 0, head+protowire.SizeBytes(size))
	m = protowire.AppendVarint(protowire.AppendTag(m, 2, protowire.BytesType), uint64(size))
	m = protowire.AppendBytes(protowire.AppendTag(m, 1, protowire.BytesType), b.sum[:])
	return protowire.AppendBytes(protowire.AppendTag(m, 2, protowire.BytesType), b.data)
}

// stage queues a blob before every append that begins later, and says whether there was room.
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
		u.at = make(map[[32]byte][]byte)
	}
	u.last++
	b := stagedBlob{number: u.last, sum: sum, data: append(make([]byte, 0, len(data)), data...)}
	u.queue = append(u.queue, b)
	u.at[sum] = b.data
	u.bytes += size
	if k := ls.current; k != nil && k.ctx.Err() == nil { // else the next call begins with it
		k.enqueue(0, b.message())
	}
	return true
}

// settle forgets the blobs up to a number: an append was written that the server began after it had them.
func (ls *logLinks) confirmBlobs(number uint64) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	u := &ls.blobs
	n := 0
	for ; n < len(u.queue) && u.queue[n].number <= number; n++ {
		delete(u.at, u.queue[n].sum)
		u.bytes -= len(u.queue[n].data) + blobOverhead
		u.queue[n] = stagedBlob{}
	}
	if u.queue = u.queue[n:]; len(u.queue) == 0 {
		u.queue = nil
	}
}

// owes says whether there are blobs that may not be durable.
func (ls *logLinks) hasPendingBlobs() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return len(ls.blobs.queue) > 0
}

// Stage takes a copy of a blob. It waits for the server only when much was staged since the last append.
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
		if _, err := l.appendAll(c, []events.Batch{{Stream: "blobs", Want: events.Any}}); err != nil {
			return l.callerError(ctx, err)
		}
	}
	return nil
}

// Staged returns what Stage kept, here or in another process.
func (l linkedLog) Staged(ctx context.Context, sum [32]byte) ([]byte, error) {
	if err := l.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	l.links.mu.Lock()
	data, ok := l.links.blobs.at[sum]
	l.links.mu.Unlock()
	if ok {
		return slices.Clone(data), nil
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

// fetch reads a blob from the server.
func (l linkedLog) fetch(ctx context.Context, sum [32]byte) ([]byte, error) {
	select {
	case l.readSlots <- struct{}{}:
		defer func() { <-l.readSlots }()
	case <-ctx.Done():
		return nil, unavailable("too many reads")
	}
	cc, err := l.reads.conn(ctx)
	if err != nil {
		return nil, err
	}
	var a esdbv1.StagedResponse
	if err := cc.Invoke(ctx, blobMethod, &esdbv1.StagedRequest{Sha256: sum[:]}, &a); err != nil {
		return nil, translateError(err, nil, "")
	}
	b := a.GetBlob()
	switch {
	case b == nil:
		return nil, fmt.Errorf("%w: no blob %x", events.ErrNotFound, sum)
	case sha256.Sum256(b.GetData()) != sum:
		return nil, fmt.Errorf("%w: blob %x is not what its name says", events.ErrCorrupt, sum)
	}
	return b.GetData(), nil
}
