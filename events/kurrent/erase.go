package kurrent

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// hashesPerMessage keeps a message of eraseMethod at 512 KiB.
const hashesPerMessage = 16 << 10

// EraseStaged makes the server erase blobs. That may take long, so CallTimeout does not apply.
func (l linkedLog) EraseStaged(ctx context.Context, sums [][32]byte) error {
	return l.erase(ctx, esdbv1.EraseStep_ERASE_STEP_UNSPECIFIED, 0, sums)
}

// RemoveStaged implements events.Purger.
func (l linkedLog) RemoveStaged(ctx context.Context, series uint64, sums [][32]byte) error {
	return l.erase(ctx, esdbv1.EraseStep_ERASE_STEP_REMOVE, series, sums)
}

// PurgeStaged implements events.Purger.
func (l linkedLog) PurgeStaged(ctx context.Context, series uint64) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	c, cancel := l.untilClosed(ctx)
	defer cancel()
	requests := []*esdbv1.EraseRequest{{Step: esdbv1.EraseStep_ERASE_STEP_PURGE, Series: series}}
	if err := l.callErase(c, slices.Values(requests)); err != nil {
		return l.callerError(ctx, err)
	}
	return nil
}

func (l linkedLog) erase(ctx context.Context, step esdbv1.EraseStep, series uint64, sums [][32]byte) error {
	if err := l.beginCall(ctx); err != nil {
		return err
	}
	defer l.calls.Done()
	if l.links.hasPendingBlobs() { // They could otherwise arrive after the erasure.
		if err := events.SyncStaged(ctx, l); err != nil {
			return err
		}
	}
	c, cancel := l.untilClosed(ctx)
	defer cancel()
	for some := range slices.Chunk(sums, linkwire.MaxErased) {
		if err := l.callErase(c, eraseRequests(step, series, logread.FenceOf(ctx), some)); err != nil {
			return l.callerError(ctx, err)
		}
	}
	return nil
}

// eraseRequests yields the messages of one call.
func eraseRequests(step esdbv1.EraseStep, series uint64, fence logread.Fence, sums [][32]byte) iter.Seq[*esdbv1.EraseRequest] {
	return func(yield func(*esdbv1.EraseRequest) bool) {
		for some := range slices.Chunk(sums, hashesPerMessage) {
			q := &esdbv1.EraseRequest{Step: step, Series: series, FenceStream: fence.Stream, FenceRevision: fence.Rev}
			q.Hashes = make([]byte, 0, 32*len(some))
			for _, sum := range some {
				q.Hashes = append(q.Hashes, sum[:]...)
			}
			if !yield(q) {
				return
			}
		}
	}
}

func (l linkedLog) callErase(ctx context.Context, requests iter.Seq[*esdbv1.EraseRequest]) error {
	connecting, cancel := l.callContext(ctx)
	defer cancel()
	cc, err := l.reads.conn(connecting)
	if err != nil {
		return err
	}
	call, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, eraseMethod)
	if err != nil {
		return translateError(err, nil, "")
	}
	for q := range requests {
		if call.SendMsg(q) != nil {
			break // RecvMsg returns the cause.
		}
	}
	_ = call.CloseSend() // It never fails.
	switch err := call.RecvMsg(new(esdbv1.EraseResponse)); status.Code(err) {
	case codes.Unimplemented:
		return fmt.Errorf("%w: the log server is too old to erase content up to 64 KiB; upgrade it", events.ErrUnsupported)
	case codes.FailedPrecondition:
		return errors.New("on the log server: " + status.Convert(err).Message())
	default:
		return translateError(err, call.Trailer(), "")
	}
}

// ForgetStaged implements events.Forgetter. A pending blob may have been staged after the erasure,
// and an append may depend on it, so it stays queued. It is made durable at once instead, after which
// no new link sends it again.
func (l linkedLog) ForgetStaged(sums [][32]byte) {
	l.links.mu.Lock()
	pending := len(l.links.blobs.at)
	for _, sum := range sums {
		delete(l.links.blobs.at, sum)
	}
	found := len(l.links.blobs.at) < pending
	l.links.mu.Unlock()
	if !found || l.beginCall(l.lifetime) != nil {
		return
	}
	go func() {
		defer l.calls.Done()
		_ = events.SyncStaged(l.lifetime, l) // After a failure, the next append does the same.
	}()
}
